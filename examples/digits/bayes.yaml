sweep: digits-bayes
task: four settings of a small network, each point chosen by the results before it
script: train.py
files: [digits.csv.gz]
python: none                  # use the system's Python; upload no environment
space:
  lr:       {log_uniform: [0.0001, 3.0]}
  momentum: {uniform: [0, 0.99]}
  decay:    {log_uniform: [0.00001, 1.0]}
  scale:    {log_uniform: [0.01, 30]}
  hidden:   16
  epochs:   9
search: {bayes: 24, seed: 7}
objective: {maximize: accuracy}
concurrency: 2
