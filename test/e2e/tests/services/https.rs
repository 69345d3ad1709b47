//! Tests the certificates of routes.

use prism_test_kit::{every_test, long, needs};

use super::{AS_ROOT, run_as};

every_test!(needs(root, curl, openssl));

/// `issue NAME SAN` writes a certificate that `ca.pem` has signed. `secure CA PATH [FLAGS]` requests the route.
const HELPERS: &str = r#"certificate() {
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=$1 -keyout $1.key -out $1.pem "${@:2}"
}
issue() { certificate $1 -CA ca.pem -CAkey ca.key -addext subjectAltName=$2 -addext basicConstraints=CA:FALSE; }
secure() { curl_fetch --cacert $1 https://web.test:8443$2 "${@:3}"; }
certificate ca
echo '127.0.0.1 localhost web.test' > hosts; mount --bind hosts /etc/hosts
# serve_with_acme PEBBLE LIFETIME_SECONDS
serve_with_acme() {
    issue pebble IP:127.0.0.1
    echo '{"pebble": {"listenAddress": "127.0.0.1:14000", "managementListenAddress": "127.0.0.1:15000",
        "certificate": "pebble.pem", "privateKey": "pebble.key", "httpPort": 8880, "tlsPort": 8443,
        "certificateValidityPeriod": '$2'}}' > pebble.json
    PEBBLE_VA_NOSLEEP=1 "$1" -config pebble.json &> pebble.log & pebble=$!
    soon curl_fetch --cacert ca.pem https://127.0.0.1:15000/roots/0 -o issuer.pem
    acme=(--acme-directory https://127.0.0.1:14000/dir --acme-ca ca.pem)
    start_server "${acme[@]}"; web v1 'routes: [{host: web.test, port: 8000, tls: auto}]'
    soon has routes.0.certificate.state ready; soon says v1 secure issuer.pem /
}
"#;

#[test]
fn a_route_serves_the_users_certificate_and_passes_the_clients_address() {
    let lines = r#"start_server; issue web DNS:web.test
prismctl secret set cert < web.pem; prismctl secret set key < web.key
web v1 'routes: [{host: web.test, port: 8000, tls: {cert: cert, key: key}}]'; soon secure ca.pem /
for protocol in --http1.1 --http2; do
    same "$(secure ca.pem /client $protocol --interface 127.0.0.7 -H 'X-Forwarded-For: 127.0.0.9')" '127.0.0.7 https'
done
same "$(curl_fetch -L --cacert ca.pem web.test:8880/client)" '127.0.0.1 https'"#;
    run_as(AS_ROOT, &[HELPERS, lines].concat());
}

#[test]
#[needs(pebble)]
fn a_certificate_comes_from_acme_and_survives_a_reboot() {
    let lines = r#"serve_with_acme pebble 7776000
kill $pebble; power_off s1; serve s1 "${acme[@]}"; soon says v1 secure issuer.pem /"#;
    run_as(AS_ROOT, &[HELPERS, lines].concat());
}

#[test]
#[long]
#[needs(pebble_ari)]
fn a_certificate_is_renewed_by_an_authority_with_ari() {
    const PEBBLE: &str = "/opt/prism-test/pebble/usr/bin/pebble";
    let lines = r#"serial() { openssl s_client -connect web.test:8443 < /dev/null | openssl x509 -noout -serial; }
old=$(serial); soon lacks "$old" serial; says v1 secure issuer.pem /
grep 'GET .*renewalInfo' pebble.log; lacks 'could not get renewal information' cat s1.log"#;
    run_as(
        AS_ROOT,
        &format!("{HELPERS}serve_with_acme {PEBBLE} 30\n{lines}"),
    );
}
