//! The recipients of a type's schedule.

use super::*;

pub(super) fn daily(key: Option<&str>) -> TypeSchedule {
    TypeSchedule {
        cron: "@daily".into(),
        time_zone: "UTC".into(),
        key: key.map(Text::from),
        next_due: None,
        last_due: None,
        cursor: None,
        error: None,
    }
}

fn scheduled(key: Option<&str>) -> World {
    let mut w = deployed();
    w.settle(deploy_with("v1", |new| new.schedule = Some(daily(key))));
    w
}

pub(super) fn fire(day: u64, may_create: bool) -> C {
    C::Type(AgentTypeCommand::Fire(vec![ScheduleFiring {
        namespace: namespace(),
        name: chat(),
        due: TimeMs(day * Millis::DAY.0),
        next: None,
        may_create,
    }]))
}

#[test]
fn without_a_key_each_due_time_gets_an_agent() {
    let mut w = scheduled(None);
    w.settle(fire(0, true));
    w.settle(fire(1, true));
    let names = w
        .table
        .agents_in(&namespace(), None)
        .map(|it| it.name.as_str());
    assert_eq!(
        Vec::from_iter(names),
        ["chat/1970-01-01T00:00:00Z", "chat/1970-01-02T00:00:00Z"]
    );
}

#[test]
fn a_full_quota_is_reported() {
    let mut w = scheduled(Some("nightly"));
    w.settle(fire(0, false));
    assert_eq!(w.table.agent_count(), 0);
    assert!(w.chat().schedule.as_ref().unwrap().error.is_some());
}

#[test]
fn a_broadcast_reaches_every_agent_once_until_it_is_read() {
    let mut w = scheduled(Some("*"));
    for key in 0..BATCH_CHANGES {
        w.message(&key.to_string());
    }
    w.settle(fire(0, true));
    w.settle(fire(1, true));
    assert!(w.table.agents().all(|agent| agent.counts.messages == 2));
    assert!(w.largest_commit <= BATCH_CHANGES + 2);
}
