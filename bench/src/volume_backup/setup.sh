# Starts the service and creates both repositories.
prismctl volume create data --size 3Gi --node source
prismctl workload apply - << END
workload: writer
python: none
files: [writer.py]
command: [python3, -S, writer.py]
resources: {memory: 256Mi}
volumes: [{name: data, at: /data}]
health: {command: test -e /tmp/ready, start_interval: 100ms, start_period: 1m, interval: 1h}
update: {min_healthy: 100ms}
END

echo 'a passphrase for the benchmark' > passphrase
restic init
prismctl repository add main "$PWD/prism-repository" --passphrase-file passphrase
# A namespace's first backup does the work of `restic init`.
prismctl volume create empty --size 1Mi --node source
prismctl volume backup empty
