job: borrowed
array: 4
command: [echo, "task {index}"]
constraints: {site: borrowed}
pools: [local]
