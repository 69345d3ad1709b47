//! Every call counts once, also when its report is late.

use std::sync::Arc;

use proptest::prelude::*;

use super::*;

const NO_METERS: &[(u32, &[Id])] = &[(0, &[]), (1, &[]), (2, &[])];

fn model_keys(w: &World) -> Vec<String> {
    let keys = w.store.keys().map(|key| String::from_utf8_lossy(key));
    let kinds = keys.filter_map(|key| Some(key.strip_prefix("model")?.split('/').next()?.into()));
    kinds.collect()
}

fn remove_job(w: &mut World, id: JobId) {
    for n in 0..NODES {
        w.finish(id, n, n, success());
    }
    w.ok(JobCommand::Remove { id });
}

proptest! {
    #[test]
    fn repeated_and_reordered_reports_count_once_across_leaders(
        totals in prop::collection::vec(0..50u64, 1..8),
    ) {
        let (mut leader, job, [mut meter, ..]) = Leader::with_job(tokens(10));
        for total in &totals {
            meter.snapshot.spent.output_tokens = *total;
            leader.w.ok(meter.record());
            leader.w.check();
            leader.fail_over();
        }
        let highest = *totals.iter().max().unwrap();
        prop_assert_eq!(total_tokens(&leader.w), highest);
        prop_assert_eq!(leader.w.state.model_spend(job.0).tokens(), highest);
    }
}

#[test]
fn a_node_cannot_report_the_work_or_meter_of_another() {
    let (mut w, mut spec) = (cluster(), array(2));
    add_api(&mut spec.attached.0, tokens(10));
    let job = w.submit(1, spec);
    w.place(job, 0, [0]);
    w.place(job, 1, [1]);
    for (number, node, tokens) in [(1, 0, 5), (1, 1, 70), (2, 2, 900)] {
        let mut meter = Meter::new(number, node, job.0);
        meter.spend(tokens);
        w.ok(meter.record());
    }
    assert_eq!(total_tokens(&w), 5);
}

#[test]
fn a_first_report_counts_after_its_job_is_removed() {
    let (Leader { mut w, .. }, job, [mut meter, ..]) = Leader::with_job(tokens(10));
    remove_job(&mut w, job);
    meter.spend(7);
    meter.snapshot.is_final = true;
    assert!(!w.state.is_meter_recorded(meter.node, &meter.snapshot));
    w.ok(meter.record());
    assert!(w.state.is_meter_recorded(meter.node, &meter.snapshot));
    assert_eq!(total_tokens(&w), 7);
    w.check();
}

#[test]
fn a_first_report_counts_after_its_sandbox_is_removed() {
    let (mut w, id, mut spec) = (cluster(), sandbox_id(1), sandbox_spec(None));
    add_api(&mut spec.attached.0, tokens(10));
    let spec = Arc::new(spec);
    w.ok(InstanceCommand::CreateSandbox { id, spec });
    w.run_instance(id);
    w.ok(InstanceCommand::DeleteSandbox { id });
    w.report_phase(id, w.instance(id).generation, InstancePhase::Gone);
    w.advance(DAY);
    assert!(w.state.instance(id).is_none());
    let mut meter = Meter::new(1, 0, id.0);
    meter.spend(7);
    w.ok(meter.record());
    assert_eq!(total_tokens(&w), 7);
}

#[test]
fn removed_work_counts_once_until_its_node_has_no_meter_of_it() {
    let (Leader { mut w, .. }, job, [mut meter, ..]) = Leader::with_job(tokens(10));
    remove_job(&mut w, job);
    w.advance(100 * DAY);
    compact(&mut w, &NO_METERS[1..]);
    let awaited = w.state.nodes_of_removed_model_work(w.now);
    assert_eq!(awaited, [meter.node].into());
    meter.spend(7);
    meter.snapshot.is_final = true;
    for metered in [&[job.0][..], &[job.0], &[], &[]] {
        compact(&mut w, &[(0, metered)]);
        w.ok(meter.record());
        assert_eq!(total_tokens(&w), 7);
        w.advance(3 * DAY);
    }
    assert_eq!(model_keys(&w), ["usage"]);
    w.check();
}

#[test]
fn a_first_report_counts_after_its_instance_has_left_the_node() {
    let (mut w, mut spec) = (cluster(), process_spec("x"));
    add_api(&mut spec.attached, tokens(10));
    w.ok(apply_workload(1, 1, spec));
    let replica = w.add_instance(1, 0);
    w.run_instance(replica);
    w.set_node_state(0, NodeState::Offline);
    w.ok(ClusterCommand::RemoveNode { id: node_id(0) });
    assert_eq!(w.instance(replica).node, None);
    for (node, tokens) in [(0, 7), (0, 7), (1, 900)] {
        let mut meter = Meter::new(node.into(), node, replica.0);
        meter.spend(tokens);
        w.ok(meter.record());
        w.advance(2 * DAY);
        compact(&mut w, &[]);
    }
    assert_eq!(total_tokens(&w), 7);
    w.check();
}

#[test]
fn a_mark_is_kept_while_a_repeated_report_would_count_again() {
    let (Leader { mut w, .. }, _, [mut meter, ..]) = Leader::with_job(tokens(10));
    meter.spend(7);
    meter.snapshot.is_final = true;
    for _ in 0..2 {
        w.ok(meter.record());
        w.advance(3 * DAY);
        compact(&mut w, NO_METERS);
    }
    assert_eq!(total_tokens(&w), 7);
}

#[test]
fn only_usage_remains_of_removed_work() {
    let (Leader { mut w, .. }, job, [mut meter, ..]) = Leader::with_job(tokens(10));
    meter.spend(7);
    w.ok(meter.record());
    let (work, budget) = (job.0, tokens(20));
    w.ok(ModelCommand::SetBudget { work, budget });
    remove_job(&mut w, job);
    w.advance(DAY / 2);
    compact(&mut w, NO_METERS);
    meter.spend(1);
    w.ok(meter.record());
    assert_eq!(model_keys(&w), ["marks", "usage"]);
    w.advance(2 * DAY);
    compact(&mut w, NO_METERS);
    w.ok(meter.record());
    assert_eq!(
        (model_keys(&w), total_tokens(&w)),
        (vec!["usage".into()], 8)
    );
    w.check();
}

#[test]
fn merging_rows_keeps_the_month_total() {
    let (Leader { mut w, .. }, _, mut meters) = Leader::with_job(tokens(10));
    let holder = AllowanceHolder::Namespace(name("default"));
    w.ok(allowance(holder.clone(), tokens(100)));
    for meter in &mut meters {
        meter.spend(7);
        w.ok(meter.record());
        w.advance(DAY);
    }
    for _ in 0..2 {
        w.ok(ModelCommand::Compact { max_rows: 0 });
    }
    assert_eq!(w.state.model_usage_rows().count(), 1);
    let record = w.state.allowance(&holder).unwrap();
    assert_eq!(w.state.allowance_model_spend(record).tokens(), 21);
    w.check();
}

#[test]
fn a_workloads_budget_and_an_allowance_renew_each_month() {
    let (mut leader, mut spec) = (Leader::new(), process_spec("x"));
    add_api(&mut spec.attached, tokens(10));
    leader.w.ok(apply_workload(1, 1, spec));
    let holder = AllowanceHolder::Account(UsageAccount::Unknown);
    leader.w.ok(allowance(holder, tokens(10)));
    let replica = leader.w.add_instance(1, 0);
    leader.w.run_instance(replica);
    let mut meter = Meter::new(1, 0, replica.0);
    meter.spend(10);
    refused(leader.call(&mut meter, 1), RefusalCause::BudgetSpent);
    leader.commit();
    assert_eq!(leader.w.state.model_spend(workload_id(1).0).tokens(), 10);
    leader.w.advance(31 * DAY);
    assert_eq!(leader.call(&mut meter, 1), Admission::Granted);
}

#[test]
fn a_restore_keeps_totals_budgets_and_prices() {
    let (Leader { mut w, .. }, job, [mut meter, ..]) = Leader::with_job(tokens(10));
    meter.spend(7);
    meter.snapshot.is_final = true;
    w.ok(meter.record());
    let (work, budget) = (job.0, tokens(20));
    w.ok(ModelCommand::SetBudget { work, budget });
    w.ok(ModelCommand::SetPrice("a/b".into(), Some(Box::default())));
    let mut target = World::default();
    target.ok(ClusterCommand::Init { cluster: Id(2) });
    let new = crate::restore::restored(&w, &target).0;
    assert_eq!(new.state.model_spend(work).tokens(), 7);
    assert_eq!(new.state.model_budget(work), budget);
    assert_eq!(new.state.price_overrides(), w.state.price_overrides());
    assert_eq!(total_tokens(&new), 7);
}
