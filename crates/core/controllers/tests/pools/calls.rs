//! Which provider calls are due.

use prism_controllers::{ProviderCall, ProviderSchedule};
use prism_types::Millis;

use super::{name, with_pool};

fn list() -> ProviderCall {
    ProviderCall::List { pool: name("p") }
}

#[test]
fn an_empty_pool_is_listed_at_takeover_and_then_rarely() {
    let (cluster, mut schedule) = (with_pool("max: 1"), ProviderSchedule::default());
    assert_eq!(schedule.due(&cluster.state, cluster.now).calls, [list()]);
    schedule.finished(&list(), cluster.now);
    let due = schedule.due(&cluster.state, cluster.now);
    assert_eq!(
        (due.calls, due.wake_at),
        (vec![], Some(cluster.now.after(Millis(600_000))))
    );
}

#[test]
fn a_running_call_is_not_started_again() {
    let (mut cluster, mut schedule) = (with_pool("max: 1"), ProviderSchedule::default());
    cluster.submit("pools: p");
    assert_eq!(schedule.due(&cluster.state, cluster.now).calls.len(), 2);
    assert_eq!(schedule.due(&cluster.state, cluster.now).calls, []);
}

#[test]
fn a_new_leader_never_repeats_a_request() {
    let mut cluster = with_pool("max: 1");
    cluster.submit("pools: p");
    cluster.launch();
    assert_eq!(
        ProviderSchedule::default()
            .due(&cluster.state, cluster.now)
            .calls,
        [list()]
    );
}

#[test]
fn a_removal_is_repeated_until_it_is_confirmed() {
    let (mut cluster, mut schedule) = (with_pool("max: 1"), ProviderSchedule::default());
    cluster.list(&[&name("stray")]);
    let remove = ProviderCall::Remove {
        pool: name("p"),
        machine: name("stray"),
    };
    for _ in 0..3 {
        assert!(
            schedule
                .due(&cluster.state, cluster.now)
                .calls
                .contains(&remove)
        );
        schedule.finished(&remove, cluster.now);
        cluster.pass(60_000);
    }
}

#[test]
fn a_call_is_not_repeated_before_the_providers_delay() {
    let (cluster, mut schedule) = (with_pool("max: 1"), ProviderSchedule::default());
    schedule.finished_with_delay(&list(), cluster.now, Millis(900_000));
    let due = schedule.due(&cluster.state, cluster.now);
    assert_eq!(due.wake_at, Some(cluster.now.after(Millis(900_000))));
}
