//! Tests of `advertise`.

use std::net::SocketAddr;

use prism_daemon::internals::choose;

fn at(text: &str) -> SocketAddr {
    text.parse().unwrap()
}

fn chosen(told: Option<&str>, listens: &str, peers: &[SocketAddr]) -> String {
    choose(told, at(listens), peers, None).unwrap().0
}

#[test]
fn what_is_told_counts_first_then_where_it_listens_then_the_way_to_the_others() {
    assert_eq!(
        chosen(Some("10.1.2.3"), "0.0.0.0:4200", &[]),
        "10.1.2.3:4200"
    );
    assert_eq!(chosen(Some("fd00::1"), "[::]:4200", &[]), "[fd00::1]:4200");
    assert_eq!(chosen(Some("n1.lan:99"), "0.0.0.0:4200", &[]), "n1.lan:99");
    assert_eq!(chosen(Some("n1.lan"), "0.0.0.0:4200", &[]), "n1.lan:4200");
    assert_eq!(
        chosen(Some("10.1.2.3:7"), "0.0.0.0:4200", &[]),
        "10.1.2.3:7"
    );
    assert_eq!(chosen(None, "127.0.0.1:4200", &[]), "127.0.0.1:4200");
    assert_eq!(chosen(None, "[::1]:4200", &[]), "[::1]:4200");
    let peers = [at("127.0.0.1:5000")];
    assert_eq!(chosen(None, "0.0.0.0:4200", &peers), "127.0.0.1:4200");
    assert_eq!(chosen(None, "[::]:4200", &peers), "127.0.0.1:4200");
    for every in ["0.0.0.0", "::", "0.0.0.0:4200", "[::]:4200"] {
        assert!(choose(Some(every), at("0.0.0.0:4200"), &[], None).is_err());
    }
    let (address, why) = choose(None, at("0.0.0.0:4200"), &[], None).unwrap();
    assert!(
        !address.starts_with("0.0.0.0") && address.ends_with(":4200"),
        "{address} {why}"
    );
}
