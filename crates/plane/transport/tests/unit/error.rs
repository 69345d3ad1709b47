//! Tests of the `error` module.

use prism_transport::WireError;

#[test]
fn versions_that_do_not_meet_are_told() {
    let why = WireError::Version {
        theirs_min: 9,
        theirs_max: 9,
        ours_min: 7,
        ours_max: 8,
    };
    let said = why.to_string();
    assert!(
        said.starts_with("the other end speaks v9, but this node needs v7–v8"),
        "{said}"
    );
}
