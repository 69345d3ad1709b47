# Starts a server and the microVM workload `web`. Runs in the network of attachments/world.sh.
start_server; load_busybox
mkdir site; echo v1 > site/index.html; touch site/healthy; echo open-sesame | prismctl secret set key
cat > web.yaml <<'END'
workload: web
kind: microvm
image: busybox
command: echo started | tee -a /site/starts; exec httpd -f -p 8000 -h /site
resources: {cpu: 1, memory: 128Mi}
publish: ["8080:8000"]
network: ["good.test:80"]
volumes: ["site:/site"]
secrets: [key, {name: key, file: /run/key}]
health: {http: /healthy, port: 8000, interval: 1s, timeout: 20s, start_interval: 200ms, start_period: 1m}
update: {min_healthy: 100ms}
END
wl apply web.yaml
serves() { same "$(fetch 127.0.0.1:8080)" "$1"; }
