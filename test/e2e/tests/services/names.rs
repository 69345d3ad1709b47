//! Tests who can resolve and reach a workload.

use prism_test_kit::{long, needs};

use super::{AS_ROOT, run_as, run_as_both};

#[test]
fn a_workload_is_reached_by_name_route_and_published_port_over_tcp_and_udp() {
    run_as_both(
        r#"start_server; start_client; web v1 "replicas: 2, publish: ['8080:8000', '8080:8000/udp'], routes: [{host: web.test, port: 8000}]"
client_gets web:8000 v1; client_gets web.default.prism.internal:8000 v1; client_gets web-1:8000/slot 1
says "^$(get address) " in_client getent ahostsv4 web
same "$(for _ in {1..30}; do fetch 127.0.0.1:8080/slot; done | sort -u | xargs)" '0 1'
same "$(fetch -H 'Host: web.test' 127.0.0.1:8880)" v1
same "$(in_client python3 client.py udp web 8000)" v1; same "$(python3 client.py udp 127.0.0.1 8080)" v1"#,
    );
}

#[test]
fn jobs_and_sandboxes_reach_only_the_services_that_they_list() {
    run_as_both(
        r#"start_server; start_client; web v1 'ports: 8000'
reached='./http-request -f web:8000'
blocked="! getent ahostsv4 web && ./http-request -m 5 $(get address):8000 2>&1 | grep ^http-request:"
job() { echo "--- {job: probe, python: none, files: [http-request], services: $1, command: '$2', resources: {cpu: 100m}}" | prismctl job submit - --wait; }
job web "$reached"; job client "$blocked"; job none "$blocked"
sb create --name box --service web; sb cp http-request box:http-request; inside "$reached"
sb create --name closed; sb cp http-request closed:http-request; sb exec closed -- sh -c "$blocked""#,
    );
}

#[test]
fn another_namespace_is_unreachable_until_the_workload_allows_it() {
    run_as(
        AS_ROOT,
        r#"start_server; start_client; prismctl namespace create other; web v1 'ports: 8000' --namespace other
for name in web web.other.prism.internal; do ends 2 in_client getent ahostsv4 $name; done
fails 'http-request: (' in_client ./http-request -m 5 "$(PRISM_NAMESPACE=other get address):8000"
web v1 'ports: 8000, allow_namespaces: default' --namespace other
soon client_gets web.other.prism.internal:8000 v1"#,
    );
}

#[test]
#[long]
#[needs(root)]
fn dockers_resolver_address_answers_with_and_without_a_relay() {
    run_as(
        AS_ROOT,
        r#"start_server; start_client 'network: [internet]'; web v1 'ports: [8000]'
for name in client web; do same "$(wl exec $name -- python3 client.py dns 127.0.0.11 web)" "$(get address)"; done
same "$(in_client python3 client.py dns 127.0.0.11 host.docker.internal)" 192.0.0.3"#,
    );
}

#[test]
#[long]
#[needs(root, iproute2)]
fn only_the_proxys_ports_are_open_at_the_nodes_public_address() {
    run_as(
        AS_ROOT,
        r#"for address in 192.0.2.1 10.81.0.1; do ip addr add $address dev lo; done
export PRISM_HTTP_LISTEN=0.0.0.0:8880
start_server; start_client 'network: [internet]'
web v1 "publish: ['0.0.0.0:8080:8000'], routes: [{host: web.test, port: 8000}]"
soon in_client ./http-request -f -m 5 192.0.2.1:8080
same "$(in_client ./http-request -f -H 'Host: web.test' 192.0.2.1:8880)" v1
timeout 120 python3 -m http.server 8081 > other.log 2>&1 & other=$!
for blocked in 192.0.2.1:8081 10.81.0.1:8080; do soon fetch $blocked; ends 7 in_client ./http-request $blocked; done
kill $other"#,
    );
}
