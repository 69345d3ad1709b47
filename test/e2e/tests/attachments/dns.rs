//! Tests the resolver that a run sees.

use super::{AS_ROOT, on_machine_as};

const HOSTS: &str = "seq -f '192.0.2.%g many.test' 50 > hosts; mount --bind hosts /etc/hosts";

#[test]
fn a_large_answer_arrives_whole_with_edns_or_tcp() {
    let client = include_str!("dns_client.py");
    on_machine_as(
        AS_ROOT,
        &format!("{HOSTS}\ncat > client.py <<'END'\n{client}END"),
        r#"same "$(prismctl run --network many.test client.py | xargs)" '30 truncated 50 whole 50 whole 50 whole'"#,
    );
}
