//! Tests of the `project` module.

use prism_spec::Manifest;

#[test]
fn rejects_a_manifest_that_escapes_its_directory() {
    for entries in [
        r#"{"path":"../a"}"#,
        r#"{"path":"/a"}"#,
        r#"{"path":"a","link":"/etc"},{"path":"a.b"},{"path":"a/b"}"#,
        r#"{"path":"a/b"},{"path":"a","link":"/etc"}"#,
        r#"{"path":"a","sha256":"../../key"}"#,
    ] {
        assert!(
            Manifest::parse(format!(r#"{{"entries":[{entries}]}}"#).as_bytes()).is_err(),
            "{entries}"
        );
    }
    assert!(Manifest::parse(br#"{"entries":[{"path":"a"},{"path":"a/b","link":"/etc"}]}"#).is_ok());
}
