pipeline: digits
python: none                  # top-level fields apply to every stage
resources: {cpu: 500m, memory: 128Mi}
stages:
  - job: prepare
    script: prepare.py
    files: [digits.csv.gz]
    outputs: [train.json, validation.json, test.json]

  - sweep: train
    script: train.py
    files: [model.py]
    inputs: [{job: prepare, at: data}]
    space: {lr: [0.001, 0.01, 0.1], epochs: [2, 6]}
    objective: {maximize: accuracy}
    outputs: [weights.json]

  - job: evaluate
    script: evaluate.py
    files: [model.py]
    inputs:
      - {job: prepare, at: data}
      - {sweep: train, best: true, at: best}
    outputs: [report.json]
