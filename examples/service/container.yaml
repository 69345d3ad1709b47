workload: web
kind: container
image: busybox:1.37
command: |
  echo "$GREETING" > /tmp/index.html
  exec httpd -f -v -p 8000 -h /tmp
env: {GREETING: hello from Prism}
resources: {memory: 64Mi}
publish: ["8080:8000"]
health: {http: /, port: 8000, interval: 5s}
