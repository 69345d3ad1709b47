//! Tests of the `fit` module.

use prism_state::has_image;

#[test]
fn an_image_matches_its_short_and_qualified_names() {
    let images = ["debian:latest".to_owned(), "python:3".to_owned()].into();
    for (name, expected) in [
        ("debian", true),
        ("debian:latest", true),
        ("docker.io/library/debian", true),
        ("python:3", true),
        ("python", false),
        ("debian:13", false),
    ] {
        assert_eq!(has_image(&images, name), expected, "{name}");
    }
}
