# Runs in new network, mount and PID namespaces. $1 is the prefix that Podman is installed in.
set -euxo pipefail
ip link set lo up
for dir in /run /var/lib /var/cache /dev/shm /etc/docker; do mount -t tmpfs tmpfs $dir; done
mkdir /run/test; cd /run/test
unset PRISM_API PRISM_TOKEN PRISM_CONTEXT
export HOME=$PWD XDG_CONFIG_HOME=$PWD/.config PATH=$PATH:/usr/sbin:$1/bin PRISM_PRESSURE_THRESHOLD=1 PRISM_DOCKER_DRIVER=true
registry=127.0.0.1:5000 host=unix://$PWD/podman.sock podman=$1/bin/podman
remote() { "$podman" --url "$host" "$@"; }
await() { for _ in {1..200}; do "$@" &> /dev/null && return; sleep 0.3; done; "$@"; }

# Podman's compatible API pulls only over TLS.
certificate=/etc/docker/certs.d/$registry/ca.crt
mkdir -p "${certificate%/*}" .config/containers root
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key -out $certificate -subj /CN=registry \
    -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE
echo "{version: 0.1, storage: {inmemory: {}}, http: {addr: '$registry', tls: {certificate: '$certificate', key: key}}}" > registry.yml
docker-registry serve registry.yml &> registry.log &

cp "$1/etc/containers/policy.json" .config/containers
cat > containers.conf <<END
[containers]
init_path = "$(command -v docker-init)"
default_ulimits = []
[network]
firewall_driver = "none"
END
CONTAINERS_CONF_OVERRIDE=$PWD/containers.conf "$podman" --root "$PWD/engine" system service --time=0 "$host" &
await remote version; await curl -f --cacert $certificate https://$registry/v2/
prismd dev --docker-host="$host" --data-dir=data --api=127.0.0.1:0 &
server=$!
trap 'kill -INT $server; wait $server; remote rm --all --force --time 0' EXIT
await prismctl info

cp "$(command -v busybox)" root
build() { echo "$1" > root/version; tar -C root -cf root.tar .; remote import -q root.tar $registry/app:latest; }
publish() { build "$1"; remote push -q $registry/app; remote rmi $registry/app; }
deploys() {
    echo "--- {workload: web, kind: docker, image: '$registry/app', grace: 1s, command: [/busybox, sleep, '600']}" | prismctl workload apply -
    [ "$(prismctl workload exec web -- /busybox cat /version)" = "$1" ]
}
publish one; deploys one
publish two; deploys two
build three; deploys three
prismctl workload rm web
is_empty() { [ -z "$(remote ps -aq)" ]; }
await is_empty
