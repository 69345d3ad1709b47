//! Replays that the node answers from pages of recorded steps.

use prism_agents::Digest;
use prism_api::agent::{AgentCall, AgentReply};
use prism_protocol::{HostCall, HostReply, HostRequest, RecordedStep};
use prism_types::{Reason, Rejection};
use serde_json::{Value, json};

use crate::fixture::{TestRun, response};

/// The fake leader's finished steps. Each has its number as its name and result, and no input.
#[derive(Default)]
pub struct RecordedJournal {
    steps: usize,
    features: &'static [&'static str],
    /// The steps that were reported or requested, in order.
    seen: Vec<usize>,
    /// Whether the last request could report steps.
    has_report: bool,
}

fn recorded(name: &str) -> RecordedStep {
    let view = json!({
        "name": name, "kind": "local", "state": "COMPLETED", "attempt": 1,
        "effect_key": name, "started": 0, "result": name.parse::<u64>().unwrap(),
    });
    RecordedStep {
        input: Digest::of(b"[null,null]").short(),
        stash: 0,
        view: serde_json::from_str(&view.to_string()).unwrap(),
    }
}

impl RecordedJournal {
    pub fn answer(&mut self, request: &HostRequest) -> Option<HostReply> {
        let replayed = request.replayed.iter().flatten();
        self.seen
            .extend(replayed.map(|name| name.parse::<usize>().unwrap()));
        self.has_report = request.replayed.is_some();
        let call = match &request.call {
            HostCall::Prefetch { steps } => {
                let page = steps.iter().map(|name| Some(recorded(name)));
                return Some(HostReply::Prefetched(page.collect()));
            }
            HostCall::Program(call) if self.steps > 0 => call,
            _ => return None,
        };
        Some(HostReply::Program(Box::new(match &**call {
            AgentCall::Start(_) => self.start_reply(),
            AgentCall::Step(step) => {
                self.seen.push(step.name.parse().ok()?);
                AgentReply::Step(recorded(&step.name).view)
            }
            _ => return None,
        })))
    }

    fn start_reply(&self) -> AgentReply {
        let history = (0..self.steps).map(
            |n| json!({"name": n.to_string(), "sequence": n, "cancelled": false, "skippable": false}),
        );
        let start = json!({
            "name": "a", "namespace": "default", "fence": 1, "input": null, "cancelled": false, "stashes": {},
            "open_steps": [], "features": self.features, "history": Vec::from_iter(history),
        });
        AgentReply::Start(serde_json::from_str(&start.to_string()).unwrap())
    }
}

impl TestRun {
    async fn restarted(steps: usize, features: &'static [&'static str]) -> Self {
        let run = Self::start(None).await;
        run.leader.0.send_modify(|journal| {
            (journal.recording.steps, journal.recording.features) = (steps, features);
        });
        run.call("start", "").await;
        run.leader.set_outage(None);
        run
    }

    async fn replay(&self, numbers: std::ops::Range<usize>) {
        for number in numbers {
            let step = self.call("step", json!({"name": number.to_string()})).await;
            assert_eq!(step["result"], number, "{step}");
        }
    }

    fn has_seen(&self, numbers: std::ops::Range<usize>) -> bool {
        let journal = self.leader.0.borrow();
        journal.recording.seen.iter().copied().eq(numbers)
    }

    fn replay_calls(&self) -> usize {
        let journal = self.leader.0.borrow();
        let calls = journal.calls.iter();
        calls
            .filter(|call| matches!(call, HostCall::Prefetch { .. } | HostCall::Program(_)))
            .count()
    }
}

#[tokio::test]
async fn a_replay_needs_two_calls_for_each_page() {
    for (steps, calls) in [(30, 2), (300, 2), (600, 4)] {
        let run = TestRun::restarted(steps, &["turns"]).await;
        run.replay(0..steps).await;
        assert_eq!(run.replay_calls(), calls, "{steps} steps");
        assert!(run.has_seen(0..steps));
    }
}

#[tokio::test]
async fn older_servers_answer_every_step() {
    let run = TestRun::restarted(10, &[]).await;
    run.replay(0..10).await;
    assert_eq!(run.replay_calls(), 10);
    assert!(!run.leader.0.borrow().recording.has_report);
}

#[tokio::test]
async fn a_call_that_may_diverge_reports_the_replay_and_ends_the_cache() {
    let calls: [(&str, Value); 3] = [
        ("step", json!({"name": "new"})),
        ("stash", json!({"number": 1, "state": 0})),
        ("cancel_steps", json!({"steps": ["7"]})),
    ];
    for (call, body) in calls {
        let run = TestRun::restarted(10, &["turns"]).await;
        run.replay(0..3).await;
        run.call(call, body).await;
        assert!(run.has_seen(0..3), "{call}");
        let before = run.replay_calls();
        run.replay(3..5).await;
        assert_eq!(run.replay_calls(), before + 2, "{call}");
    }
}

#[tokio::test]
async fn another_input_goes_to_the_leader() {
    let run = TestRun::restarted(10, &["turns"]).await;
    run.replay(0..3).await;
    let refusal = Rejection::new(Reason::InputChanged, "changed");
    run.leader.set_outage(Some(Err(refusal)));
    let reply = run.call("step", json!({"name": "3", "input": 1})).await;
    assert_eq!(reply["reason"], "input_changed");
}

#[tokio::test]
async fn a_report_is_repeated_until_the_leader_answers() {
    let run = TestRun::restarted(10, &["turns"]).await;
    run.replay(0..3).await;
    let election = Rejection::retryable(Reason::NotLeader, "election");
    run.leader.set_outage(Some(Err(election)));
    let pending = run.send("step", json!({"name": "new"})).await;
    run.leader.until(|journal| journal.calls.len() > 1).await;
    run.leader.set_outage(None);
    response(pending).await;
    assert!(run.has_seen(0..3));
}

#[tokio::test]
async fn the_next_daemon_shows_that_it_has_no_report() {
    let run = TestRun::restarted(10, &["turns"]).await;
    run.replay(0..3).await;
    run.restart_daemon().await;
    run.replay(3..4).await;
    assert!(!run.leader.0.borrow().recording.has_report);
}
