//! Tests of the `raw` module.

use prism_api::Op;
use prism_client::RawRequest;

#[test]
fn a_raw_request_maps_to_its_route() {
    let request = RawRequest::new(Op::ExecOutput)
        .at("../x")
        .at("e 1")
        .query("follow", true);
    assert_eq!(
        request.call().target.as_str(),
        "/api/v1/sandboxes/..%2Fx/execs/e%201/output?follow=true"
    );
    assert!(
        RawRequest::new(Op::TokenRevoke)
            .at("t")
            .call()
            .key
            .is_some()
    );
    let call = RawRequest::new(Op::JobSubmit).key("k").call();
    assert_eq!(call.key.as_deref(), Some("k"));
}
