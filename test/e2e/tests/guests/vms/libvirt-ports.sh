start_server; "$tiny" serve images/serve
image=$(image_url serve) memory=192Mi disk=32Mi
tiny_vm 'publish: ["8080:8080", "8007:7/udp"], health: {tcp: 8080}'
greeting() { timeout 10 cat < /dev/tcp/127.0.0.1/8080; }
udp_echo() { { printf ping >&0; timeout 5 head -c 4; } <> /dev/udp/127.0.0.1/8007; }
serves() { soon says hello greeting; soon says ping udp_echo; }
serves
crash s1; serves; serve s1; healthy s1 s1; soon logs; serves; has instances.0.restarts 0

kill -9 "$(detached_processes prism-vm)"; soon has instances.0.restarts 1; serves
remove_vm; lacks . detached_processes prism-vm; lacks '<host' virsh net-dumpxml default
