//! Tests sandbox network access against a web server, a malicious DNS server and a mock metadata service.

use prism_test_kit::{every_test, long};

every_test!(needs(root, curl, iproute2, openssl));

pub(super) fn with_mock_network(script: &str) {
    super::on_machine(include_str!("world.sh"), script);
}

#[test]
#[long]
fn a_sandbox_reaches_only_allowed_hosts() {
    with_mock_network(
        r#"server --allow-plain
all='good.test good.test:81 https://good.test twin.test other.test six.test 11.0.0.2 lan.test 10.0.0.2 metadata.test 169.254.169.254
    [::ffff:a9fe:a9fe] [fd00:ec2::254] node.test loop.test good.test/to/other.test good.test/to/169.254.169.254'
try="set -f; for url in $(echo $all); do if curl -gfksLm 30 -o /dev/null \$url; then echo \$url; fi; done"
same "$(sh -c "$try" | xargs)" "$(echo $all)"
reached() { sb create --name box --network $1 >&2; inside "$try" | xargs; sb rm box >&2; }
same "$(reached none)" ""
same "$(reached internet)" 'good.test good.test:81 https://good.test twin.test other.test six.test 11.0.0.2 good.test/to/other.test'
same "$(reached good.test:80,six.test,metadata.test,lan.test,node.test,loop.test)" 'good.test six.test'
same "$(reached 10.0.0.0/8:80,lan.test)" 'lan.test 10.0.0.2'"#,
    );
}

#[test]
#[long]
fn another_host_name_at_an_allowed_address_is_blocked() {
    with_mock_network(
        r#": > served; : > resolved
get() { prismctl run --network good.test -- curl -fksS "$@"; }
fails twin.test get -H 'Host: twin.test' good.test
fails twin.test get --connect-to ::good.test: https://twin.test
fails twin.test get good.test --next -f -H 'Host: twin.test' good.test
fails leak.test get leak.test
ends 1 grep -e twin -e leak served resolved
same "$(prismctl run --network good.test -- 'curl -ks https://good.test/large good.test/large | wc -c')" 60000000"#,
    );
}

#[test]
#[long]
fn outbound_udp_and_published_ports_work() {
    with_mock_network(
        r#"echo 'import socket; s = socket.socket(type=2); s.sendto(b"a", ("11.0.0.2", 7)); print(s.recv(9))' > echo.py
same "$(prismctl run --time-limit 1m --network 11.0.0.2:7 echo.py)" "b'a'"
prismctl run --publish 8080 --file echo.py -- python3 -m http.server 8080 &
soon curl -f 127.0.0.1:8080/echo.py
/usr/bin/python3 -m http.server --bind ::1 8081 & soon curl -g '[::1]:8081'
prismctl run --network host.prism.internal:8081 -- curl -sS host.docker.internal:8081
ends 7 curl -s 11.0.0.1:8080
fails 'in use' prismctl run --publish 8080 -- true"#,
    );
}

#[test]
fn a_credential_is_injected_for_its_host_and_hidden_from_the_task() {
    with_mock_network(
        r#"echo open-sesame | prismctl secret set key; : > served
job 'network: internet' 'secrets: [{name: key, host: good.test, env: KEY}]' \
    'command: env -i curl -fsS https://good.test/unsized http://good.test https://twin.test && env | rev' > said
same "$(xargs < served)" 'good.test Bearer open-sesame good.test None twin.test None'
ends 1 grep emases said"#,
    );
}

#[test]
#[long]
fn a_workload_reports_a_busy_published_port_until_it_is_free() {
    with_mock_network(
        r#"server --allow-plain
apply() { echo "--- {workload: $1, command: exec sleep 600, resources: {memory: 32Mi}, grace: 1s, publish: ['8080']}" | prismctl workload apply -; }
is_busy() { prismctl workload get web -o json | grep 'in use'; }
/usr/bin/python3 -m http.server -b 127.0.0.1 8080 &> /dev/null & soon curl -f 127.0.0.1:8080
fails 'in use' apply web; is_busy
kill $!; soon ends 1 is_busy; : < /dev/tcp/127.0.0.1/8080; prismctl workload rm web"#,
    );
}
