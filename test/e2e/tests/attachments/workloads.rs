//! Tests the `process` workload of `examples/service`.

use prism_e2e::TestEnv;

#[test]
fn the_example_is_healed_updated_rolled_back_and_removed() {
    // The ordinary account may be unable to read the checkout.
    let prepare = format!(
        "mkdir examples; cp -r '{}' examples",
        TestEnv::repo("examples/service")
    );
    let lines = concat!(
        "repo=$PWD kind=process\n",
        "healthy() { says HEALTHY prismctl node ls; }; server --allow-plain\n",
        include_str!("../workloads/example.sh"),
        "lacks panicked cat ~/first.log"
    );
    super::on_machine(&prepare, &crate::workloads::script(lines));
}
