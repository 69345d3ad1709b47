# Deploys the copy of examples/stack in ./stack with HTTPS, using a token that has no rights.
start_server
for image in $(stack/build-images.sh); do prismctl image load "$image" --timeout 2m; done
for name in red blue; do
    prismctl namespace create $name; prismctl namespace grant $name --host "*.$name.test"
done
prismctl token create ci --namespace red > ci.key
team() { PRISM_TOKEN=$(cat ci.key) prismctl "$@"; }
# deploy KEYS adds KEYS to the service web.
deploy() {
    echo "services: {web: {$1}}" > stack/team.yaml
    team stack up -f stack/compose.yaml -f stack/team.yaml
}
route() { echo "x-prism: {routes: [{host: $1, port: 8080, tls: {cert: cert, key: key}}]}"; }
site() { curl_fetch --cacert cert.pem --resolve book.red.test:8443:127.0.0.1 https://book.red.test:8443/; }

openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=book -keyout key.pem -out cert.pem \
    -addext subjectAltName=DNS:book.red.test -addext basicConstraints=CA:FALSE
team secret set cert < cert.pem; team secret set key < key.pem

fails 'namespace grant' deploy "$(route book.red.test)"
prismctl namespace grant red --port 8080
deploy "$(route book.red.test)"; soon says hello site
team workload exec guestbook-web -- true

mkdir private
fails 'allow host-paths' deploy "volumes: ['$PWD/private:/host']"
fails 'allow unsandboxed' team job submit --isolation none -- true
fails 'granted to another namespace' deploy "$(route book.blue.test)"
fails 'in namespace red uses port 8080' prismctl namespace revoke red --port 8080
says hello site
