//! Tests allocated ports, the report of blocked traffic, and applying the output of `workload get`.

use super::{AS_ROOT, run_as};

#[test]
fn an_allocated_port_skips_those_in_use_on_the_host() {
    run_as(
        AS_ROOT,
        r#"occupy() { python3 -m http.server --bind 127.0.0.1 "$1" > /dev/null 2>&1 & others+=($!); soon fetch "127.0.0.1:$1"; }
occupy 30000; start_server; occupy 30001
web v1 "publish: ['0:8000']"
same "$(fetch 127.0.0.1:30002)" v1
kill "${others[@]}""#,
    );
}

#[test]
fn a_blocked_host_is_named_with_the_field_that_allows_it() {
    run_as(
        AS_ROOT,
        r#"start_server
note='to api.example.test was blocked; to allow it, add api.example.test to `network`'
lookup='./http-request api.example.test'
fails "$note" workload crashing "command: '$lookup', health: {tcp: 8080}"
startup=$lookup web v1 "network: [other.example.test]" 2> warnings
says "$note" cat warnings
wl logs web > /dev/null 2> notes; says "$note" cat notes
says "$note" prismctl explain crashing"#,
    );
}

#[test]
fn the_output_of_get_can_be_applied_again() {
    run_as(
        AS_ROOT,
        r#"start_server
mkdir site; printf 'FROM host\nCOPY . /site\n' > site/Dockerfile
echo value | prismctl secret set key
cat > web.yaml <<'END'
workload: web
build: site
command: [python3, -m, http.server, "8000"]
resources: {memory: 512Mi}
env: {A: "3.10", B: "no", C: "null", D: "", E: "1e3"}
secrets: [key]
volumes: [{name: data, at: /data, size: 100Mi, keep: true}]
publish: ["0:8000"]
routes: [{host: web.test, port: 8000}]
grace: 1s
END
wl apply web.yaml --revision-id first
for format in yaml json; do
    wl get web -o $format > got.$format
    says unchanged wl plan got.$format
    prismctl apply got.$format 2> notes; says 'only its `spec` applies' cat notes
    has version 1
done
sed -i 's/^    B: "no"/    B: "yes"/' got.yaml
wl apply got.yaml
same "$(wl exec web -- sh -c 'echo "$A $B $C [$D] $E"')" '3.10 yes null [] 1e3'"#,
    );
}
