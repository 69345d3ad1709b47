# Each of two services serves its own volume, and reads the other's by name.
start_server
mkdir shop; cp http-request shop; printf 'FROM host\nCOPY http-request /\n' > shop/Dockerfile
cat > shop/compose.yaml << 'END'
x-base: &base {build: ., command: python3 -m http.server -d /data 8000, init: true, x-prism: {update: {min_healthy: 100ms}}}
services:
  left: {<<: *base, volumes: ['left:/data']}
  right: {<<: *base, volumes: ['right:/data']}
volumes: {left: {}, right: {}}
# Without internet access, the test does not need /dev/net/tun.
networks: {default: {internal: true}}
END
stack() { (cd shop && prismctl stack "$@" < /dev/null); }
# reads CLIENT SERVER
reads() { soon says "^from $2\$" stack exec "$1" /http-request -f "$2:8000/note"; }

stack up
for service in left right; do stack exec $service sh -c "echo from $service > /data/note"; done
reads left right; reads right left

stack down; lacks shop wl ls
stack up; reads left right; reads right left
stack down --volumes; soon lacks shop prismctl volume ls
