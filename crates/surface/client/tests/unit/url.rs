//! Tests of the `url` module.

use prism_client::internals::Target;

#[test]
fn a_namespace_is_added_only_to_name_lookups_without_one() {
    let scoped = |path: &str| Target::new(path).in_namespace("lab").as_str().to_owned();
    assert_eq!(
        scoped("/api/v1/jobs/x/logs"),
        "/api/v1/jobs/x/logs?namespace=lab"
    );
    for other in ["/api/v1/jobs", "/api/v1/nodes/x", "/api/v1/tokens/x"] {
        assert_eq!(scoped(other), other);
    }
    let explicit = Target::new("/api/v1/sandboxes")
        .push("b")
        .query("namespace", "z");
    assert_eq!(
        explicit.in_namespace("lab").as_str(),
        "/api/v1/sandboxes/b?namespace=z"
    );
}

#[test]
fn segments_and_query_values_are_percent_encoded() {
    let target = Target::new("/api/v1/jobs")
        .push("../tokens?x=1")
        .push("..")
        .query("path", "a b&c=d/ä");
    assert_eq!(
        target.as_str(),
        "/api/v1/jobs/..%2Ftokens%3Fx%3D1/%2E%2E?path=a%20b%26c%3Dd%2F%C3%A4"
    );
}

#[test]
fn a_name_of_dots_keeps_its_length() {
    for (name, path) in [(".", "/a/%2E"), ("..", "/a/%2E%2E"), ("...", "/a/...")] {
        assert_eq!(Target::new("/a").push(name).as_str(), path);
    }
}
