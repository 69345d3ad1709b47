# The work of the Snakefile. The benchmark replaces PAIRS and PARTS with numbers.
pipeline: bench
python: none
stages:
  - job: generate
    array: PARTS
    command: seq {index} 7 10000 > part
    outputs: [part]

  - job: merge
    array: PAIRS
    inputs: [{job: generate, at: parts}]
    command: sort -r parts/{index}/part parts/$(({index} + 1))/part | sha256sum > pair
    outputs: [pair]

  - job: gather
    inputs: [{job: merge, at: pairs}]
    command: cat $(seq -f pairs/%g/pair 0 $((PAIRS - 1))) > report
    outputs: [report]
