//! Budgets, prices and allowances that users set.

use super::*;

fn set_price(model: &str) -> ModelCommand {
    ModelCommand::SetPrice(model.to_owned(), Some(Box::default()))
}

#[test]
fn a_changed_budget_applies_until_the_specs_budget_changes() {
    let (mut w, work) = (cluster(), workload_id(1).0);
    let apply = |program: &str, limit| {
        let mut spec = process_spec(program);
        add_api(&mut spec.attached, tokens(limit));
        apply_workload(1, 1, spec)
    };
    w.ok(apply("x", 10));
    let budget = tokens(99);
    w.ok(ModelCommand::SetBudget { work, budget });
    w.ok(apply("y", 10));
    assert_eq!(w.state.model_budget(work), budget);
    w.ok(apply("y", 5));
    assert_eq!(w.state.model_budget(work), tokens(5));
    w.ok(apply("y", 10));
    assert_eq!(w.state.model_budget(work), tokens(10));
    w.check();
}

#[test]
fn a_changed_budget_survives_a_deploy_that_is_rolled_back() {
    let (mut w, workload) = (cluster(), workload_id(1));
    let apply = |w: &mut World, limit| {
        let mut spec = process_spec("x");
        add_api(&mut spec.attached, tokens(limit));
        w.ok(apply_workload(1, 1, spec));
    };
    let advance = |w: &mut World, step| {
        let revision = w.state.workload(workload).unwrap().revision;
        w.ok(WorkloadCommand::AdvanceRollout {
            workload,
            revision,
            step,
        });
    };
    apply(&mut w, 10);
    advance(&mut w, RolloutStep::Complete);
    let (work, budget) = (workload.0, tokens(1));
    w.ok(ModelCommand::SetBudget { work, budget });
    apply(&mut w, 20);
    let failure = RolloutFailure {
        revision: 2,
        reason: WorkloadReason::Unhealthy,
        message: String::new(),
        instance: None,
    };
    advance(&mut w, RolloutStep::Fail(failure));
    advance(&mut w, RolloutStep::Complete);
    assert_eq!(w.state.model_budget(work), budget);
}

#[test]
fn a_sweep_repeats_why_a_beam_has_no_cost() {
    let (mut w, mut spec) = (cluster(), sweep(1, false, false));
    add_api(&mut spec.attached.0, tokens(10));
    if let prism_spec::Work::Sweep(work) = &mut spec.work {
        work.objective.as_mut().unwrap().metric = "model_usd".into();
    }
    let (job, mut report) = (w.submit(1, spec), success());
    w.place(job, 0, [0]);
    report.add_detail("it has no model_usd, because the budget is used up");
    let results = vec![result(w.task_ref(job, 0), report, Some(r#"{"v":1}"#))];
    let node = node_id(0);
    w.ok(JobCommand::Finished { node, results });
    let message = &w.job(job).record().message;
    assert!(message.contains("the budget is used up"), "{message}");
}

#[test]
fn only_existing_work_has_a_budget() {
    let (work, budget) = (Id(1), tokens(1));
    let rejection = cluster().err(ModelCommand::SetBudget { work, budget });
    assert_eq!(rejection.reason, Reason::NotFound);
}

#[test]
fn prices_are_limited_in_name_and_number() {
    let mut w = cluster();
    for bad in ["", "a b", "a*b", "a\n", &"é".repeat(101)] {
        assert_eq!(w.err(set_price(bad)).reason, Reason::Invalid, "{bad:?}");
    }
    for n in 0..256 {
        w.ok(set_price(&format!("org/m{n}*")));
    }
    assert_eq!(w.err(set_price("more")).reason, Reason::LimitReached);
    w.ok(ModelCommand::SetPrice("org/m0*".into(), None));
    w.ok(set_price("more"));
    w.check();
}

#[test]
fn model_settings_wait_for_data_format_5() {
    let mut w = cluster();
    let mut meta = w.state.meta().clone();
    meta.data_format = DataFormat::Volumes;
    w.state.apply(&[ClusterChange::Meta(meta).into()]);
    let holder = AllowanceHolder::Namespace(name("default"));
    for command in [
        Command::from(set_price("m")),
        allowance(holder, tokens(1)).into(),
    ] {
        assert_eq!(w.err(command).reason, Reason::WrongState);
    }
}

#[test]
fn an_allowance_without_model_limits_is_stored_as_released() {
    let mut w = cluster();
    let limits = AllowanceLimits {
        cpu_hours: Some(1.0),
        ..AllowanceLimits::default()
    };
    let holder = AllowanceHolder::Namespace(name("default"));
    w.ok(AllowanceCommand::Set(holder, Box::new(limits)));
    let stored = &w.store[b"allowances/namespace:default".as_slice()];
    assert!(!String::from_utf8_lossy(stored).contains("models"));
    w.check();
}

#[test]
fn a_types_allowance_has_only_model_limits_and_goes_with_its_namespace() {
    let mut w = cluster();
    let holder = AllowanceHolder::AgentType(name("team"), name("chat"));
    let set = allowance(holder.clone(), tokens(1));
    assert_eq!(w.err(set.clone()).reason, Reason::NotFound);
    w.ok(namespace("team", Quota::default()));
    let limits = AllowanceLimits {
        cpu_hours: Some(1.0),
        ..AllowanceLimits::default()
    };
    let rejection = w.err(AllowanceCommand::Set(holder, Box::new(limits)));
    assert_eq!(rejection.reason, Reason::Invalid);
    w.ok(set);
    w.check();
    w.ok(AccessCommand::RemoveNamespace { name: name("team") });
    assert!(!w.state.has_allowances());
}

#[test]
fn a_spent_model_allowance_holds_back_no_work() {
    let (Leader { mut w, .. }, job, _) = Leader::with_job(ModelBudget::default());
    let holder = AllowanceHolder::Namespace(name("default"));
    w.ok(allowance(holder.clone(), tokens(0)));
    let record = w.state.allowance(&holder).unwrap();
    assert!(w.state.is_model_allowance_spent(record));
    assert!(!AllowanceCheck::new(&w.state).holds_job(w.job(job)));
}
