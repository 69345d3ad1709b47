# Runs examples/agents/chat on a server and two workers. The argument is the checkout.
cp -r "$1"/examples/agents/chat/* .
short_timeouts; start_server; prismctl node cordon s1
worker s1 w1; worker s1 w2; prismctl node cordon w2
prismctl agent deploy chat.yaml
python3 services.py > orders &
PRISM_API=$(context api) PRISM_TOKEN=$(context token) python3 web.py 2> web.log &
soon http-request -f http://127.0.0.1:8398
WORKER_PID=${pid[w1]} PRISM_BROWSER_TIMEOUT_MS=90000 /opt/prism-test/node/bin/node "$1/test/dashboard/chat-example.js"
lacks 'pt_[[:alnum:]]{20}' cat s1.log web.log
