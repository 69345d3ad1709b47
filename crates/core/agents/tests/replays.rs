//! Tests which replays count as diverged.

use crate::world::*;

const OLD: &str = "mail:aaaaaaaaaaaa";
const NEW: &str = "mail:bbbbbbbbbbbb";

/// An agent behind the leader's checks.
struct Checked {
    w: World,
    a: AgentId,
    tracker: ReplayTracker,
}

/// As in the SDK, the input is the digest in the name.
fn request_with(name: &str, edit: impl FnOnce(&mut BeginStep)) -> P {
    begin_with(name, A::Local, |step| {
        step.input = Digest::of(name.rsplit(':').next().unwrap_or(name).as_bytes());
        step.replay.rule = ReplayRule::Required;
        edit(step);
    })
}

fn request(name: &str) -> P {
    request_with(name, |_| {})
}

fn recorded_as(rule: ReplayRule, names: &[&str]) -> Checked {
    let (mut w, a) = running();
    for name in names {
        w.call(a, request_with(name, |step| step.replay.rule = rule));
        w.call(a, finish(name));
    }
    let tracker = ReplayTracker::new(&w.table, w.agent(a), true);
    Checked { w, a, tracker }
}

fn recorded(names: &[&str]) -> Checked {
    recorded_as(ReplayRule::Required, names)
}

impl Checked {
    fn with_new_leader(mut self) -> Self {
        self.tracker = ReplayTracker::new(&self.w.table, self.w.agent(self.a), true);
        self
    }

    fn restarted(mut self) -> Self {
        if self.w.agent(self.a).run.is_some() {
            self.w.end(self.a, RunEnd::Lost);
        }
        self.w.start(self.a);
        self.with_new_leader()
    }

    fn upgraded(mut self) -> Self {
        let program = Digest::of(&self.w.agent(self.a).fence.to_be_bytes());
        let upgrade = Upgrade {
            interrupts_turn: false,
            request: program,
            program,
            grace: GRACE,
            methods: None,
        };
        self.w.run(C::Upgrade(self.a, Box::new(upgrade)));
        self.restarted()
    }

    fn call(&mut self, mut call: P) -> CommandReply {
        if !self.tracker.admit(&mut call) {
            let verdict = self
                .tracker
                .check_divergence(&self.w.table, &call, self.w.now);
            if let ReplayVerdict::Report(update) = &verdict {
                self.w.call(self.a, P::Replay(update.clone()));
            }
            if verdict != ReplayVerdict::Proceed {
                return CommandReply::Held;
            }
        }
        self.w
            .call(self.a, P::Replay(ReplayUpdate::Stage(self.tracker.stage())));
        self.w.call(self.a, call)
    }

    fn holds(&mut self, call: P) -> bool {
        self.call(call) == CommandReply::Held
    }

    #[track_caller]
    fn runs(&mut self, names: &[&str]) {
        for name in names {
            assert!(!self.holds(request(name)), "{name} is held");
            self.call(finish(name));
        }
    }

    fn parks(&mut self, call: P) -> bool {
        self.call(call.clone());
        self.w.advance(Millis(5_000));
        self.call(call);
        self.w.state(self.a) == AgentState::Parked
    }

    fn patched(&mut self, name: &str) -> bool {
        self.call(request_with(name, |step| step.replay.patch = Some(true)));
        json(self.w.table.step(self.a, name).expect("recorded")) == true
    }
}

#[test]
fn the_same_program_parks_on_any_other_path() {
    for call in [request("other"), stash("", 1), complete()] {
        let mut run = recorded(&["a", "b"]).restarted();
        run.runs(&["a"]);
        assert!(run.parks(call));
        let agent = run.w.agent(run.a);
        let divergence = agent.cause().unwrap().divergence.unwrap();
        assert_eq!((&*divergence.recorded.name, agent.counts.steps), ("b", 2));
    }
}

#[test]
fn a_new_step_waits_for_parallel_branches_whose_replay_commits_nothing() {
    let mut run = recorded(&["a", "b", "c"]).restarted();
    for name in ["c", "a", "b"] {
        assert!(run.holds(request("new")));
        run.w.advance(Millis(4_000));
        run.call(request(name));
        assert!(run.w.changes.is_empty());
    }
    run.runs(&["new"]);
}

#[test]
fn a_computing_program_gets_more_time() {
    let mut run = recorded(&["a"]).restarted();
    for turn in 1..10 {
        run.call(P::ReportCpu(Millis(100 * turn)));
        assert!(run.holds(request("new")));
        run.w.advance(Millis(5_000));
    }
    run.runs(&["a", "new"]);
}

#[test]
fn a_branch_that_was_slow_gets_more_time() {
    let mut run = recorded(&["a"]);
    run.w.advance(Millis(20_000));
    run.runs(&["slow"]);
    run = run.restarted();
    run.runs(&["a"]);
    assert!(!run.parks(request("new")));
}

#[test]
fn an_upgrade_can_add_remove_and_reorder_steps() {
    let mut run = recorded(&["a", "removed", "b"]).upgraded();
    run.runs(&["added", "b", "a", "next"]);
    run = run.restarted();
    run.runs(&["added", "b", "a", "next"]);
    assert!(!run.holds(stash("", 1)) && !run.holds(complete()));
}

#[test]
fn an_upgrade_cannot_repeat_a_step_under_another_name() {
    for (old, new) in [
        (OLD, NEW),
        (
            "chat:aaaaaaaaaaaa#2/model:11111111",
            "chat:bbbbbbbbbbbb/model:22222222",
        ),
        ("old/mail:11111111", "new/mail:11111111"),
    ] {
        let mut run = recorded(&[old, "last"]).upgraded();
        run.runs(&["last"]);
        assert!(run.parks(request(new)), "{new}");
    }
}

#[test]
fn a_renamed_function_differs_from_an_added_one() {
    for (other, renamed) in [("mail", false), ("fetch", true)] {
        let call = request_with("post:aaaaaaaaaaaa", |step| {
            step.replay.defined = Some(vec!["post".into(), other.into()])
        });
        assert_eq!(recorded(&[OLD]).upgraded().parks(call), renamed);
    }
}

fn request_defining(name: &str, labels: &[&str]) -> P {
    let labels = labels.iter().map(|&label| label.into()).collect();
    request_with(name, |step| step.replay.defined = Some(labels))
}

#[test]
fn a_function_that_was_renamed_with_its_parameters_parks() {
    for (other, renamed) in [("mail", false), ("fetch", true)] {
        let call = request_defining("post:bbbbbbbbbbbb", &["post", "last", other]);
        assert_eq!(recorded(&[OLD, "last"]).upgraded().parks(call), renamed);
    }
}

#[test]
fn a_removed_function_conflicts_until_the_fiber_has_caught_up() {
    let mut run = recorded(&["f/removed", "f/kept", "last"]).upgraded();
    let call = request_defining("f/new", &["new", "kept", "last"]);
    run.runs(&["last"]);
    assert!(run.holds(call.clone()));
    run.runs(&["f/kept"]);
    assert!(!run.holds(call));
}

#[test]
fn an_added_receive_or_stash_cannot_disturb_old_turns() {
    let receives = |name: &str| request_with(name, |step| step.action = receive(None));
    for call in [receives("added"), stash("", 1)] {
        let mut run = recorded(&["a"]);
        run.call(receives("next"));
        assert!(run.upgraded().parks(call));
    }
}

const TURNS: [&str; 5] = ["read", "mail", "read#2", "mail#2", "read#3"];

#[test]
fn a_replacement_parks_in_the_second_old_turn_even_after_a_resume() {
    let mut run = recorded(&TURNS).upgraded();
    for _ in 0..2 {
        run.runs(&["read", "post", "read#2"]);
        assert!(run.parks(request("post#2")));
        run.w.run(resume(run.a, None));
        run = run.restarted();
    }
}

#[test]
fn an_action_that_replaces_a_step_parks() {
    let action = |name: &str| request_with(name, |step| step.action = A::Subscribe("t".into()));
    let mut run = recorded(&TURNS).upgraded();
    run.runs(&["read"]);
    assert!(!run.holds(action("subscribe")));
    run.runs(&["read#2"]);
    assert!(run.parks(action("subscribe#2")));
}

#[test]
fn a_replacement_is_found_when_each_turn_has_a_fiber() {
    let mut run = recorded(&["t/mail", "read", "t#2/mail", "read#2"]).upgraded();
    run.runs(&["t/post", "read"]);
    assert!(run.parks(request("t#2/post")));
}

#[test]
fn an_accepted_replacement_runs() {
    let mut run = recorded(&TURNS).upgraded();
    run.runs(&["read", "post", "read#2"]);
    assert!(run.parks(request("post#2")));
    run.w.run(accept(run.a));
    run.restarted().runs(&["read", "post", "read#2", "post#2"]);
}

#[test]
fn a_step_added_to_reordered_turns_runs_with_one_warning() {
    let mut run = recorded(&TURNS).upgraded();
    run.runs(&["log", "mail", "read"]);
    run.runs(&["log#2", "mail#2", "read#2"]);
    let agent = run.w.agent(run.a);
    assert_eq!(agent.warnings().len(), 1);
    assert!(agent.warnings()[0].contains("\"log\""));
}

#[test]
fn a_step_added_before_both_swapped_steps_parks_like_a_replacement() {
    let mut run = recorded(&TURNS).upgraded();
    run.runs(&["log", "mail"]);
    assert!(run.parks(request("log#2")));
}

#[test]
fn parallel_branches_can_each_add_a_step() {
    let mut run = recorded(&["t/mail", "t#2/read", "t#2/mail"]).upgraded();
    run.runs(&["t/log", "t#2/read", "t#2/log"]);
    let mut run = recorded(&TURNS).upgraded();
    run.runs(&["read"]);
    assert!(!run.holds(request("log")));
    run.runs(&["read#2", "log#2"]);
}

#[test]
fn markers_and_new_turns_cause_no_warning() {
    let mut run = recorded(&TURNS).upgraded();
    assert!(!run.patched("kind"));
    run.runs(&["read", "read#2", "read#3", "post"]);
    assert!(run.w.agent(run.a).warnings().is_empty());
}

#[test]
fn a_plain_resume_checks_again() {
    let mut run = recorded(&[OLD]).upgraded();
    for _ in 0..2 {
        assert!(run.parks(request(NEW)));
        run.w.run(resume(run.a, None));
        run = run.upgraded();
    }
    run.runs(&[OLD, NEW]);
}

fn accept(id: AgentId) -> C {
    C::Resume(
        id,
        Box::new(Resume {
            accept_divergence: true,
            ..Resume::default()
        }),
    )
}

#[test]
fn accepting_waives_only_the_abandoned_steps_even_in_an_archive() {
    let mut run = recorded(&["pay:11111111", OLD]).upgraded();
    assert_eq!(run.w.rejects(accept(run.a)).reason, Reason::WrongState);
    assert!(run.parks(request(NEW)));
    run.w.end(run.a, RunEnd::Lost);
    run.w.archive(run.a);
    run.w.run(accept(run.a));
    run = run.restarted();
    run.runs(&["pay:11111111", NEW]);
    run = run.upgraded();
    run.runs(&[NEW, "mail:cccccccccccc"]);
    assert!(run.parks(request("pay:22222222")));
}

#[test]
fn a_new_leader_restarts_only_an_unfinished_replay() {
    for (before, restarts) in [(0, false), (1, true), (2, false)] {
        let names = ["a", "b"];
        let mut run = recorded(&names).restarted();
        run.runs(&names[..before]);
        run = run.with_new_leader();
        run.runs(&names[before..]);
        assert!(!run.parks(request("new")));
        assert_eq!(run.w.must_stop(run.a), restarts);
    }
}

#[test]
fn skippable_nested_and_kept_steps_are_not_required() {
    recorded_as(ReplayRule::Skippable, &[OLD])
        .restarted()
        .runs(&[NEW]);
    recorded(&["a/inner", "a"]).restarted().runs(&["a", "new"]);
    let mut run = recorded(&["f/kept"]);
    let mut stash = new_stash("", 1);
    stash.keep.push("f/kept".into());
    run.call(P::Stash(stash));
    run.restarted().runs(&["new"]);
}

#[test]
fn cancelled_steps_and_fibers_are_not_required() {
    let mut run = recorded(&["a", "f/b"]);
    run.call(P::CancelSteps(Box::new(CancelSteps {
        steps: vec!["a".into()],
        fiber: Some("f".into()),
        usage: Usage::default(),
        directory: None,
    })));
    run.restarted().runs(&["new"]);
}

#[test]
fn a_replay_cannot_cancel_a_step_whose_outcome_was_used() {
    let cancel = |name: &str| {
        P::CancelSteps(Box::new(CancelSteps {
            steps: vec![name.into()],
            fiber: None,
            usage: Usage::default(),
            directory: None,
        }))
    };
    let mut run = recorded(&["a", "b"]).restarted();
    assert!(!run.holds(cancel("unused")));
    assert!(run.parks(cancel("a")));
    assert!(!run.w.table.step(run.a, "a").unwrap().is_withdrawn());
}

#[test]
fn cleanup_is_no_divergence() {
    let mut run = recorded(&["a"]).restarted();
    run.w.run(C::Cancel(run.a));
    assert!(!run.holds(request_with("undo", |step| step.cleanup = true)));
}

#[test]
fn a_fixed_step_need_not_repeat_its_failure_or_its_handler() {
    let mut run = recorded(&[]);
    run.call(request(OLD));
    run.call(finish_with(OLD, |step| {
        (step.outcome, step.retry) = (failure(), false)
    }));
    run.runs(&["report:11111111"]);
    run.call(P::Fail {
        message: "failed".into(),
        step: Some(OLD.into()),
    });
    run.w.run(resume(run.a, None));
    run.upgraded().runs(&[NEW, "report:22222222"]);
}

#[test]
fn a_released_journal_is_checked_only_after_an_upgrade() {
    let released = || recorded_as(ReplayRule::Undeclared, &[OLD, "last"]);
    released().restarted().runs(&[NEW]);
    assert!(released().upgraded().parks(request(NEW)));
    released().upgraded().runs(&["last", NEW]);
    let skippable = request_with(NEW, |step| step.replay.rule = ReplayRule::Skippable);
    assert!(!released().upgraded().holds(skippable));
}

#[test]
fn a_patch_is_false_in_old_history_and_keeps_its_value() {
    let mut run = recorded(&[OLD]);
    for _ in 0..2 {
        run = run.upgraded();
        assert!(!run.patched("kind"));
        run.runs(&[OLD]);
        assert!(run.patched("kind#2"));
        run.runs(&[NEW]);
    }
}

#[test]
fn an_abandoned_receive_gives_its_message_back() {
    let receives = |name: &str| {
        request_with(name, |step| {
            step.action = receive(None);
            step.options.may_set_aside = true;
        })
    };
    for archived in [false, true] {
        let mut run = recorded(&[]);
        run.call(receives("old"));
        run.w.run(send("a", "7"));
        run = run.upgraded();
        assert!(run.parks(receives("new")));
        run.w.end(run.a, RunEnd::Lost);
        if archived {
            run.w.archive(run.a);
        }
        run.w.run(accept(run.a));
        run = run.restarted();
        run.call(receives("new"));
        assert_eq!(json(run.w.table.step(run.a, "new").unwrap())["body"], 7);
    }
}

/// A loop that has handled two messages and waits for a third, after an upgrade.
fn upgraded_loop() -> Checked {
    let mut c = recorded(&["setup"]);
    for (at, step) in ["mail:1", "mail:2"].into_iter().enumerate() {
        c.w.run(send("a", "1"));
        c.call(loop_receive(at));
        c.runs(&[step]);
    }
    c.call(loop_receive(2));
    c.upgraded()
}

fn skip_added(id: AgentId) -> C {
    let skip = Resume {
        skip_added: true,
        ..Resume::default()
    };
    C::Resume(id, Box::new(skip))
}

fn loop_receive(number: usize) -> P {
    let name = format!("receive#{number}");
    begin_with(&name, receive(None), |it| {
        it.replay.rule = ReplayRule::Required
    })
}

#[test]
fn a_step_added_between_recorded_receives_parks_before_it_runs() {
    let mut c = upgraded_loop();
    c.runs(&["setup", "added-setup"]);
    c.call(loop_receive(0));
    c.runs(&["mail:1"]);
    assert!(c.parks(request("sms#1")));
    assert_eq!(&*c.w.agent(c.a).added_step().unwrap().name, "sms#1");
    assert!(c.w.table.step(c.a, "sms#1").is_none());
}

#[test]
fn a_skipped_step_runs_only_for_new_messages() {
    let mut c = upgraded_loop();
    c.call(loop_receive(0));
    assert!(c.parks(request("sms#0")));
    c.w.run(skip_added(c.a));
    c.w.run(send("a", "1"));
    let mut c = c.restarted();
    let states = [0, 1, 2].map(|at| {
        c.call(loop_receive(at));
        let name = format!("sms#{at}");
        c.call(request(&name));
        c.w.table.step(c.a, &name).unwrap().state
    });
    assert_eq!(
        states,
        [
            StepState::Completed,
            StepState::Completed,
            StepState::Running
        ]
    );
}

#[test]
fn a_second_added_step_parks_although_the_skipped_one_is_the_newest() {
    let mut c = recorded(&[]);
    for at in 0..2 {
        c.w.run(send("a", "1"));
        c.call(loop_receive(at));
    }
    let mut c = c.upgraded();
    c.w.advance(Millis(1));
    c.call(loop_receive(0));
    assert!(c.parks(request("sms#0")));
    c.w.run(skip_added(c.a));
    // The first run records the skipped step, and the second replays it.
    for _ in 0..2 {
        c = c.restarted();
        c.call(loop_receive(0));
        c.call(request("sms#0"));
        assert!(c.holds(request("audit#0")));
    }
}

#[test]
fn a_new_leader_does_not_admit_an_added_step() {
    let mut c = upgraded_loop();
    c.call(loop_receive(0));
    let mut c = c.with_new_leader();
    assert!(c.holds(request("sms#0")));
    assert!(c.w.must_stop(c.a));
}

#[test]
fn the_result_of_a_skipped_step_can_be_corrected_after_it_failed_the_program() {
    let mut c = upgraded_loop();
    c.call(loop_receive(0));
    assert!(c.parks(request("sms#0")));
    c.w.run(skip_added(c.a));
    let mut c = c.restarted();
    c.call(loop_receive(0));
    c.call(request("sms#0"));
    c.w.call(c.a, fail());
    let correction = Resume {
        skip_added: true,
        resolution: Some(Resolution::Result(Payload::of("7"))),
        ..Resume::default()
    };
    c.w.run(C::Resume(c.a, Box::new(correction)));
    let mut c = c.restarted();
    c.call(loop_receive(0));
    let CommandReply::Step(step) = c.call(request("sms#0")) else {
        panic!("the step is held");
    };
    assert_eq!(json(&step), 7);
}

impl Checked {
    fn prefetch(&mut self, name: &str) -> bool {
        self.tracker.prefetch(&self.w.table, name).is_some()
    }
}

#[test]
fn a_new_step_waits_for_prefetched_steps_until_they_are_reported() {
    let mut run = recorded(&["a", "b", "c"]).restarted();
    assert!(run.prefetch("a") && run.prefetch("b"));
    assert!(!run.prefetch("c"), "the leader must see the end");
    run.runs(&["c"]);
    for name in ["a", "b"] {
        assert!(run.holds(request("new")));
        run.tracker.note_replayed(name);
    }
    run.runs(&["new"]);
}

#[test]
fn a_lost_report_replaces_the_run_instead_of_parking() {
    let mut run = recorded(&["a", "b"]).restarted();
    assert!(run.prefetch("a"));
    run.tracker.forget_prefetched();
    run.runs(&["b"]);
    assert!(!run.parks(request("new")));
    assert!(run.w.must_stop(run.a));
    assert!(run.w.table.step(run.a, "new").is_none());
}

#[test]
fn a_step_is_prefetched_only_if_its_replay_changes_and_reveals_nothing() {
    let mut run = recorded(&["plain"]);
    let (w, a) = (&mut run.w, run.a);
    let required = |step: &mut BeginStep| step.replay.rule = ReplayRule::Required;
    w.call(a, begin_with("unread", receive(None), required));
    w.run(send("a", "1"));
    let masked = Payload::Masked(Box::new(MaskedPayload {
        agent: a,
        size: 1,
        text: Payload::of("sealed\n1"),
    }));
    for name in ["masked", "cancelled", "open"] {
        w.call(a, request_with(name, |step| step.on_crash = OnCrash::Retry));
    }
    w.call(a, finish_with("masked", |it| it.outcome = Ok(masked)));
    w.call(a, cancel_step("cancelled"));
    w.advance(Millis(1));
    run.runs(&["end"]);
    let mut run = run.restarted();
    let names = ["plain", "unread", "masked", "cancelled", "open", "absent"];
    assert!(
        names
            .into_iter()
            .filter(|it| run.prefetch(it))
            .eq(["plain"])
    );
    run.w.restart(run.a);
    assert!(!run.prefetch("plain"), "the run was replaced");
}
