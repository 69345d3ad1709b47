start_server; "$tiny" serve images/serve
image=$(image_url serve) memory=192Mi disk=32Mi
mkdir site docs; touch {site,docs}/in
# Without cloud-init, a guest with volumes never becomes ready.
tiny_vm 'volumes: ["site:/site", "docs:/docs:ro"]' --detach
copies() { echo "$1" > site/in; soon says "$1" cat site/out; }
copies first; soon says 'Read-only file system' logs; same "$(ls docs)" in
crash s1; copies second; serve s1; healthy s1 s1; soon logs; copies third; has instances.0.restarts 0
remove_vm; lacks . detached_processes prism-vm
