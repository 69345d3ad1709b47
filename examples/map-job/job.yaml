job: word-lengths
map: lines.txt                # one task per line, passed in PRISM_MAP_ITEM
command: [python3, count.py]  # the line is also available here as {item}
files: [count.py]
image: host
python: none                  # use the system's Python; upload no environment
resources: {cpu: 250m, memory: 64Mi}
retries: 2
timeout: 1m
