//! Steps that start on a ticket.

use prism_protocol::HostCall;
use prism_types::Millis;
use serde_json::{Value, json};

use crate::fixture::TestRun;

/// A run with a ticket.
struct TicketRun {
    run: TestRun,
}

impl TicketRun {
    async fn start() -> Self {
        Self::with_life(Millis::DAY).await
    }

    async fn with_life(life: Millis) -> Self {
        let run = TestRun::start(None).await;
        run.leader.0.send_modify(|it| it.supports_turns = true);
        // With a secret, this call makes the host read the data format again.
        run.begin("recorded", None).await;
        run.finish("recorded").await;
        let it = Self { run };
        it.renew("first", life).await;
        it
    }

    /// Requests a step that may be retried. Returns whether the host asked the leader.
    async fn begin(&self, name: &str, options: Value) -> bool {
        let (mut body, before) = (json!({"name": name, "on_crash": "retry"}), self.calls());
        for (option, value) in options.as_object().unwrap() {
            body[option] = value.clone();
        }
        let step = self.run.call("step", body).await;
        assert_eq!(step["name"], name, "{step}");
        self.calls() > before
    }

    fn calls(&self) -> usize {
        self.run.leader.0.borrow().calls.len()
    }

    fn is_recorded(&self, name: &str) -> bool {
        self.run.leader.0.borrow().steps.contains_key(name)
    }

    /// Finishes a step whose commit grants a ticket with this life.
    async fn renew(&self, name: &str, life: Millis) {
        (self.run.leader.0).send_modify(|it| it.ticket_life = Some(life));
        self.begin(name, json!({})).await;
        self.run.finish(name).await;
    }
}

#[tokio::test]
async fn each_step_costs_one_call_to_the_leader() {
    for steps in [20, 200] {
        let it = TicketRun::start().await;
        let before = it.calls();
        for name in (0..steps).map(|number| format!("step{number}")) {
            it.begin(&name, json!({})).await;
            it.run.finish(&name).await;
            assert!(it.is_recorded(&name));
        }
        assert_eq!(it.calls() - before, steps);
    }
}

#[tokio::test]
async fn the_leader_decides_about_other_steps() {
    for (name, options) in [
        ("new", json!({"on_crash": "park"})),
        ("new", json!({"max_attempts": 1})),
        ("new", json!({"writes": true})),
        ("new", json!({"patch": true})),
        ("new", json!({"stash": 1})),
        ("recorded", json!({})),
        ("first", json!({})),
        ("first/nested", json!({})),
    ] {
        let it = TicketRun::start().await;
        assert!(it.begin(name, options.clone()).await, "{name} {options}");
        assert_eq!(it.run.leader.0.borrow().ticket, None);
    }
}

#[tokio::test]
async fn another_call_returns_the_ticket() {
    let it = TicketRun::start().await;
    it.run.call("stash", json!({"number": 1, "state": 0})).await;
    assert_eq!(it.run.leader.0.borrow().ticket, None);
    assert!(it.begin("next", json!({})).await);
}

#[tokio::test]
async fn a_step_of_a_cancelled_fiber_gets_no_ticket() {
    let it = TicketRun::start().await;
    it.run.call("cancel_steps", json!({"fiber": "f"})).await;
    it.begin("second", json!({})).await;
    it.run.finish("second").await;
    assert!(it.begin("f/late", json!({})).await);
}

#[tokio::test]
async fn an_unused_ticket_is_returned() {
    let it = TicketRun::with_life(Millis(1)).await;
    it.run.leader.until(|it| it.ticket.is_none()).await;
    assert!(it.begin("late", json!({})).await);
}

#[tokio::test]
async fn a_long_step_is_recorded_as_running() {
    let it = TicketRun::with_life(Millis(1)).await;
    // On a slow machine, a ticket can expire before its step.
    for life in (5..16).map(|power| 1 << power) {
        it.renew(&format!("quick{life}"), Millis(life)).await;
        let name = format!("slow{life}");
        let asked_leader = it.begin(&name, json!({})).await;
        it.run.leader.until(|it| it.steps.contains_key(&name)).await;
        it.run.finish(&name).await;
        if !asked_leader {
            return;
        }
    }
    panic!("no step started on a ticket");
}

#[tokio::test]
async fn the_begin_precedes_a_cancellation() {
    let it = TicketRun::start().await;
    assert!(!it.begin("loser", json!({})).await);
    let cancel = json!({"steps": ["loser"]});
    it.run.call("cancel_steps", cancel).await;
    let step = it.run.call("wait", json!({"steps": ["loser"]})).await;
    assert_eq!(step["state"], "CANCELLED");
}

#[tokio::test]
async fn a_ticketed_step_times_out() {
    let it = TicketRun::start().await;
    it.begin("limited", json!({"timeout": "1h"})).await;
    it.run.finish("limited").await;
    assert!(!it.begin("stuck", json!({"timeout": "1ms"})).await);
    let timed_out = HostCall::TimedOut {
        step: "stuck".into(),
    };
    (it.run.leader.until(|it| it.calls.contains(&timed_out))).await;
    assert!(it.is_recorded("stuck"));
}

#[tokio::test]
async fn a_model_call_is_attributed_to_a_ticketed_step() {
    let it = TicketRun::start().await;
    let context = || it.run.host.call_context(it.run.config.instance);
    let outside = context().parent_span;
    assert!(!it.begin("ask", json!({})).await);
    assert_eq!(context().step.as_deref(), Some("ask"));
    assert_ne!(context().parent_span, outside);
}

#[tokio::test]
async fn the_begin_is_recorded_when_the_process_crashes() {
    let it = TicketRun::start().await;
    assert!(!it.begin("fatal", json!({})).await);
    (it.run.host.exited(it.run.config.instance, false, None)).await;
    assert!(it.is_recorded("fatal"));
}

#[tokio::test]
async fn the_next_daemon_records_the_begin() {
    let it = TicketRun::start().await;
    assert!(!it.begin("open", json!({})).await);
    it.run.restart_daemon().await;
    // Calls wait until the host has adopted the run.
    it.run.call("start", "{}").await;
    assert!(it.is_recorded("open"));
    it.run.write("saved");
    it.run.finish("open").await;
    assert_eq!(it.run.recover().await, "saved");
}

#[tokio::test]
async fn servers_with_an_older_format_are_not_asked_for_tickets() {
    let run = TestRun::start(None).await;
    let step = json!({"name": "a", "on_crash": "retry"});
    run.call("step", step).await;
    run.finish("a").await;
    assert_eq!(run.leader.0.borrow().ticket, None);
}
