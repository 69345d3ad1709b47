//! Tests whether a microVM's CPU offers hardware virtualisation.

use prism_test_kit::every_test;

use super::{microvm_script, start_server, with_busybox};

every_test!(long);

#[test]
fn a_microvm_sees_no_vmx_or_svm() {
    with_busybox(
        "create_box; guest box 'grep -qw fpu /proc/cpuinfo; ! grep -wE \"vmx|svm\" /proc/cpuinfo'",
    );
}

#[test]
fn an_operator_can_allow_nested_virtualization() {
    let server = start_server(&["--allow-nested-virtualization"]);
    server.bash(&microvm_script(
        "load_busybox; create_box; guest box 'grep -qwE \"vmx|svm\" /proc/cpuinfo'",
    ));
}
