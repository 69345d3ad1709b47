sweep: digits-learning-rate
task: best learning rate and width for a small network on the UCI handwritten digits
script: train.py              # the last JSON line it prints is the result of the beam (trial)
files: [digits.csv.gz]
image: host
python: none                  # use the system's Python; upload no environment
space:
  lr:     {log_uniform: [0.001, 1.0]}
  hidden: {choice: [16, 32, 64]}
search: {random: 24, seed: 7}     # or: grid
objective: {maximize: accuracy}
early_stop: {halving: {metric: accuracy, rounds: 3}}
resources: {cpu: 500m, memory: 256Mi}
retries: 2
timeout: 5m
