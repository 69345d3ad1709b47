//! Tests of `images`.

use prism_gateway::internals::{ApiError, load_error};
use prism_types::FailureCause;

#[test]
fn a_load_that_some_nodes_refuse_names_both_kinds() {
    let missing = ApiError::not_found("/x.tar: cannot open it; nothing was loaded")
        .with_cause(FailureCause::ImageUnreadable);
    let told = load_error(&["s1".into()], vec![("w1".into(), missing)]).unwrap();
    let said = told.rejection.message;
    assert!(said.contains("loaded on s1, but not on w1"), "{said}");
    assert!(
        said.ends_with("w1 reported: /x.tar: cannot open it"),
        "{said}"
    );
}

#[test]
fn a_file_that_no_node_has_is_said_to_be_looked_for_on_the_nodes() {
    let missing = ApiError::not_found("/x.tar: cannot open it; nothing was loaded")
        .with_cause(FailureCause::ImageUnreadable);
    let told = load_error(&[], vec![("s1".into(), missing)]).unwrap();
    let said = told.rejection.message;
    assert!(said.contains("docker cp); s1 reported: /x.tar"), "{said}");
}
