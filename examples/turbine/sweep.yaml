sweep: turbine
project: .                 # upload this directory, except for paths in .gitignore
python: .venv              # or a conda, uv or pyenv environment; default: the active one
volumes: [{path: data, at: data, read_only: true}]
command: python train.py --lr {lr} --depth {depth} --out out
space: {lr: [0.01, 0.05, 0.2], depth: [2, 4]}
repeat: 3                  # run each point with three seeds
objective: {maximize: accuracy}
outputs: [out]
resources: {memory: 1500Mi}
