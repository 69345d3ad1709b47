# Gives the providers' host names to a mock in another network namespace, which has no route out either.
mount -t tmpfs none /run
hosts='api.openai.com api.anthropic.com generativelanguage.googleapis.com'
{ cat /etc/hosts; echo "11.0.0.2 $hosts"; } > hosts; mount --bind hosts /etc/hosts
ip netns add world; ip link add out type veth peer name in netns world
ip addr add 11.0.0.1/24 dev out; ip link set out up
ip -n world addr add 11.0.0.2/24 dev in; ip -n world link set in up
certificate() { openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj "/CN=$1" -keyout "$1.key" -out "$1.pem" "${@:2}" 2> /dev/null; }
certificate root
certificate web -CA root.pem -CAkey root.key -addext "subjectAltName=DNS:${hosts// /,DNS:}" -addext basicConstraints=CA:FALSE
export SSL_CERT_FILE=$PWD/root.pem
ip netns exec world "$frameworks/bin/python" mock.py 443 web.pem web.key > providers.log 2>&1 &
soon grep -q Listening providers.log
