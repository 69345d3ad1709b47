//! Tests which faults a run injects.

use prism_chaos::FaultPlan;
use prism_chaos::StoreBackend::{Etcd, Raft};

#[test]
fn the_sample_needs_no_bucket_and_moves_no_clock() {
    let plan = FaultPlan::new(Raft, 1);
    assert!(plan.is_sample && !plan.needs_bucket() && !plan.moves_clocks());
}

#[test]
fn every_fault_of_a_long_run_can_be_selected_by_name() {
    for store in [Raft, Etcd] {
        let plan = FaultPlan::new(store, 10);
        assert!(plan.needs_bucket() && plan.moves_clocks());
        let selected = FaultPlan::select(store, &plan.names().join(","));
        assert_eq!(selected.unwrap(), plan);
    }
}

#[test]
fn a_selection_has_only_the_named_faults() {
    let plan = FaultPlan::select(Raft, "bucket_down,db_revert_disk").unwrap();
    assert_eq!(plan.names(), ["bucket_down", "db_revert_disk"]);
    assert!(!plan.is_sample && plan.needs_bucket() && !plan.moves_clocks());
}

#[test]
fn unknown_names_and_faults_of_the_other_store_are_refused() {
    for names in ["", "clock", "clock_jump,", "kill_etcd"] {
        assert!(FaultPlan::select(Raft, names).is_err(), "{names}");
    }
}

#[test]
fn a_run_that_checks_resource_use_moves_no_clock() {
    assert!(!FaultPlan::new(Raft, 30).moves_clocks());
}
