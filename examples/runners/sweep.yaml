sweep: lowest-point
task: find the lowest value of Himmelblau's function within 1600 evaluations
runners:                      # each gets the same task, and has its own output and status
  sgd:           {script: sgd.py}
  random-search: {script: random_search.py}
  grid:          {command: [python3, grid.py], files: [grid.py]}
image: host
python: none                  # use the system's Python; upload no environment
objective: {minimize: best}
aggregate: {command: [python3, summarise.py], files: [summarise.py]}
resources: {cpu: 250m, memory: 64Mi}
retries: 2
timeout: 1m
