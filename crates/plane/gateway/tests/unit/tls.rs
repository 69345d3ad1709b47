//! Tests of `tls`.

use prism_gateway::internals::HINT;

#[test]
fn the_hint_is_as_long_as_it_says() {
    let text = String::from_utf8(HINT.to_vec()).unwrap();
    let (head, body) = text.split_once("\r\n\r\n").unwrap();
    assert!(
        head.contains(&format!("content-length: {}", body.len())),
        "{}",
        body.len()
    );
}
