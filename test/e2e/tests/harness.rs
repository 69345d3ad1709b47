//! Tests that namespaced scripts work for an ordinary caller, and the programs of `test/e2e/tools`.

use prism_e2e::TestEnv;
use prism_test_kit::{every_test, needs};

use crate::attachments::{AS_USER, on_machine_as};

every_test!(also_as_user);

#[test]
#[needs(namespaces)]
fn an_ordinary_accounts_script_has_its_mounts_and_no_capabilities() {
    on_machine_as(
        AS_USER,
        "mkdir mounted; mount -t tmpfs none mounted",
        r#"[ $UID != 0 ]; mountpoint mounted
same "$(grep -cE '^Cap(Prm|Eff|Amb):\s0+$' /proc/self/status)" 3
fails 'Connection refused' http-request 127.0.0.1:1"#,
    );
}

/// The scripts are embedded, because the account may be unable to read the checkout.
#[test]
#[needs(namespaces)]
fn an_ordinary_caller_runs_an_agent() {
    let file = |name: &str, text: &str| format!("cat > {name} <<'END'\n{text}END\n");
    let files = [
        file("client.sh", include_str!("agents/shell/client.sh")),
        file("ledger.sh", include_str!("agents/shell/ledger.sh")),
    ];
    let script = concat!(
        include_str!("operations/machines.sh"),
        include_str!("agents/shell/helpers.sh"),
        include_str!("agents/shell/kill.sh"),
        "shut_down"
    );
    on_machine_as(AS_USER, &files.concat(), script);
}

#[test]
fn field_fails_on_missing_data() {
    TestEnv::new().bash(
        r#"json='{"items": [{"name": "é", "size": null}, {"name": "b", "size": 2}]}'
same "$(field items.0.name <<< "$json")" é; same "$(field '[len(items), items[0].size]' <<< "$json")" '[2,null]'
same "$(field 'item.name for item in items' <<< "$json")" $'é\nb'
for query in other items.2 'items[0].other'; do ends 1 field "$query" <<< "$json"; done
ends 1 field it"#,
    );
}

#[test]
fn http_request_reports_refused_cut_and_late_responses() {
    TestEnv::new().bash(
        r#"python3 -c '
import socket, sys
server = socket.socket(socket.AF_UNIX); server.bind("socket"); server.listen(); print(flush=True)
for response in sys.argv[1:]:
    with server.accept()[0] as peer: peer.recv(9999); peer.sendall(b"HTTP/1.1 " + response.replace("|", "\r\n").encode())
server.accept()[0].makefile().read()' '200|Transfer-Encoding: chunked||1|a|1|b|0||' \
    '404||' '200|Transfer-Encoding: chunked||1|a|' '200|Content-Length: 2||a' > ready &
soon test -s ready; get() { http-request -f --unix-socket socket http://mock/ "$@"; }
body=$(get); same "$body" ab; ends 22 get; ends 18 get; ends 18 get; ends 28 get -m 0.1"#,
    );
}
