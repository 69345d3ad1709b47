//! Tests of the `paths` module.

use prism_spec::internals::clean;

#[test]
fn paths_are_normalised_and_confined_to_the_directory() {
    assert_eq!(clean("./a//b/./c.py").unwrap(), "a/b/c.py");
    for bad in [
        "",
        ".",
        "./",
        "/",
        "/etc/passwd",
        "..",
        "../x",
        "a/../../x",
        "a/.",
        "a\nb",
        "a\\b",
        &"x".repeat(300),
        &"x/".repeat(700),
    ] {
        assert!(clean(bad).is_err(), "{bad:?}");
    }
}
