sweep: turbine
project: .                 # the folder, without what .gitignore names
python: .venv              # or a conda, uv or pyenv environment; the active one if not said
volumes: [{path: data, at: data, read_only: true}]
command: python train.py --lr {lr} --depth {depth} --out out
space: {lr: [0.01, 0.05, 0.2], depth: [2, 4]}
repeat: 3                  # mean and spread over seeds
objective: {maximize: accuracy}
outputs: [out]
resources: {memory: 1500Mi}
