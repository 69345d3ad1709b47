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
