workload: web
command: |
  echo "$GREETING" > /tmp/index.html
  exec python3 -u -m http.server 8000 --directory /tmp
env: {GREETING: hello from Prism}
resources: {memory: 64Mi}
publish: ["8080:8000"]
health: {http: /, port: 8000, interval: 5s}
