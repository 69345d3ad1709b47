//! Random command sequences keep the invariants, reload equally and tolerate resends.

use std::collections::BTreeSet;

use proptest::prelude::*;

use crate::tickets::{spend, ticket_call};
use crate::world::*;

fn pick<T>(items: impl IntoIterator<Item = T>, n: usize) -> Option<T> {
    let mut items: Vec<_> = items.into_iter().collect();
    n.checked_rem(items.len()).map(|i| items.swap_remove(i))
}

fn random_step(w: &World, id: AgentId, n: usize) -> Option<P> {
    let other = &pick(w.table.agents(), n / 31)?.name;
    let request = w.table.messages(id).find_map(|message| message.call);
    let actions = [
        A::Local,
        A::Local,
        A::Command,
        A::SleepFor(GRACE),
        A::Job(JobId(Id(n as u128))),
        A::Send(message(other.as_str(), "1")),
        A::Subscribe("news".into()),
        receive(None),
        receive(Some("add")),
        call(other.as_str()),
        reply(request.unwrap_or_default()),
        approval(),
        spawn("b"),
        spawn("c"),
        A::Join(other.clone()),
        A::Cancel(other.clone()),
        timer(),
        A::Set(write(n.is_multiple_of(2).then_some("1"), None)),
        watch(n as u64 % 3),
    ];
    let action = pick(actions, n)?;
    let name = format!("{}{}", ["", "f/", "f/g/"][n % 3], action.kind());
    Some(begin_with(&name, action, |begin| {
        begin.cleanup = n.is_multiple_of(5);
        begin.max_attempts = 2;
        begin.options.detached = n % 7 < 4;
        begin.options.policy.raise = n.is_multiple_of(13);
        begin.options.policy.timeout = (n % 17 < 4).then_some(Millis(3_000));
        begin.on_crash = [OnCrash::Park, OnCrash::Retry][n % 2];
        if n.is_multiple_of(11) {
            begin.input = Digest::default();
        }
    }))
}

fn random_call(w: &World, id: AgentId, choice: u8, n: usize) -> Option<P> {
    let open = |state| pick(w.table.open_steps(id).filter(|step| step.state == state), n);
    Some(match choice {
        0..12 => finish_with(&open(StepState::Running)?.name, |finish| {
            finish.usage.tokens = 1;
            finish.retry = !n.is_multiple_of(5);
            finish.set = vec![write(Some("1"), None); n % 3];
            finish.send = vec![message(w.agent(id).name.as_str(), "1"); n % 3];
            if n.is_multiple_of(2) {
                finish.outcome = failure();
            }
        }),
        12..14 => suspend(&open(StepState::Retrying).or(open(StepState::Waiting))?.name),
        14..16 => P::Wait(w.table.steps(id).map(|step| step.name.clone()).collect()),
        16..19 => stash(["", "f"][n % 2], 1 + n as u64 % 3),
        19 => pick([complete(), fail(), P::ReportCpu(GRACE)], n)?,
        20..22 => cancel_step(&pick(w.table.steps(id), n)?.name),
        22 => pick([cancel_fiber("f/g"), cancel_step("f/local")], n)?,
        23 => P::TimeOut(open(StepState::Running)?.name.clone()),
        24..27 => first_of(&[
            &*open(StepState::Waiting)?.name,
            &*pick(w.table.steps(id), n / 7)?.name,
        ]),
        27..30 => P::Freeze {
            awaited: vec![
                open(StepState::Retrying)
                    .or(open(StepState::Waiting))?
                    .name
                    .clone(),
            ],
            directory: None,
        },
        30 => P::Thaw,
        31..34 => ticket_call(None, Some(finish(&open(StepState::Running)?.name))),
        34..38 => {
            let (number, name) = (w.agent(id).run.as_ref()?.ticket?, format!("ticketed{n}"));
            let begin = begin_with(&name, A::Local, |begin| begin.on_crash = OnCrash::Retry);
            let spent = spend(number, (!n.is_multiple_of(4)).then_some(begin));
            ticket_call(Some(spent), (n % 4 > 1).then(|| finish(&name)))
        }
        _ => random_step(w, id, n)?,
    })
}

fn random_command(w: &World, id: AgentId, choice: u8, n: usize) -> Option<C> {
    Some(match choice {
        0..64 => w.program(id, random_call(w, id, choice, n)?),
        64..67 => C::EndRun(
            id,
            w.agent(id).instance()?,
            pick([crash(), RunEnd::Lost], n)?,
        ),
        67..70 => pick(
            [
                C::Pause(id),
                C::Cancel(id),
                C::Delete(id),
                upgrade(id),
                C::Park(id, AgentReason::DataLost, "missing".into()),
            ],
            n,
        )?,
        70..78 => resume(
            id,
            pick(
                [
                    Resolution::Retry,
                    Resolution::Fail,
                    Resolution::Result(Payload::null()),
                ],
                n,
            ),
        ),
        78..81 => set_budget(id, |budget| {
            budget.tokens = Some(w.agent(id).usage.tokens + 2);
            budget.wall_time = Some(Millis(w.agent(id).usage.wall_time.0 + 90_000));
        }),
        81..84 => pick([publish(), outside_call(id, Id(n as u128))], n)?,
        84 => {
            let step = pick(w.table.approvals(), n)?;
            answer(step.agent, step.effect_key, ApprovalOutcome::Denied)
        }
        85..87 => C::JobFinished(
            pick(w.table.job_steps(), n)?.job()?,
            Usage::default(),
            failure(),
        ),
        _ => C::Tick,
    })
}

/// Plays the controller and the service.
fn reconcile(w: &mut World, id: AgentId) {
    w.unarchive(id);
    let agent = w.agent(id);
    match w.want(id) {
        ProcessWant::Start(_) => w.start(id),
        ProcessWant::Stop(_) => w.end(id, crash()),
        _ if agent.external && agent.run.is_none() && !agent.is_finished() => {
            w.call(id, P::Start { methods: None });
        }
        _ if agent.is_finished() && agent.state() != AgentState::Failed => {
            w.run(C::Delete(id));
        }
        _ => w.archive(id),
    }
}

fn delete_everything(w: &mut World) {
    for _ in 0..DEPTH_MAX {
        let mut commands = Vec::new();
        for agent in w.table.agents() {
            commands.extend(agent.parent.is_none().then_some(C::Delete(agent.id)));
            commands.extend(
                agent
                    .instance()
                    .map(|instance| C::EndRun(agent.id, instance, RunEnd::Lost)),
            );
        }
        commands.extend(
            w.table
                .job_steps()
                .filter_map(|step| step.job())
                .map(|job| C::JobFinished(job, Usage::default(), failure())),
        );
        for command in commands {
            w.run(command);
        }
        w.advance(GRACE);
    }
    assert_eq!((w.table.agent_count(), w.table.next_timer()), (0, None));
}

fn is_stored(w: &World, change: &AgentChange) -> bool {
    matches!(change, AgentChange::Put(new) if w.table.record(&new.key()).as_ref() == Some(new))
}

fn play(moves: &[(u8, usize, usize)]) {
    let (mut w, _) = running();
    let mut completed = BTreeSet::new();
    for &(choice, who, n) in moves {
        let mut new = new_agent(["a", "b", "e"][n % 3]);
        new.id = AgentId::new(w.now.0, 0);
        new.external = n % 3 == 2;
        if w.table.named(&new.namespace, &new.name).is_none() {
            w.run(C::Create(new));
        }
        w.now = w.now.after(Millis(1 + n as u64 % 600));
        let id = pick(w.table.agents(), who).expect("an agent").id;
        if choice >= 90 {
            reconcile(&mut w, id);
        } else if let Some(command) = random_command(&w, id, choice, n)
            && let Ok(reply) = w.propose(&command)
        {
            if let CommandReply::Step(step) | CommandReply::Ticketed(step, _) = reply {
                if step.state == StepState::Completed {
                    completed.insert(step.effect_key);
                }
                assert!(
                    step.state != StepState::Running || !completed.contains(&step.effect_key),
                    "ran again: {step:?}"
                );
            }
            // A call that raced with the freeze has woken its own agent, so the host thaws it.
            let is_woken = |agent: &AgentRecord| {
                !agent.is_frozen() && agent.run.as_ref().is_some_and(|run| run.frozen.is_some())
            };
            if matches!(command, C::Program(..)) && w.table.agent(id).is_some_and(|it| is_woken(it))
            {
                w.call(id, P::Thaw);
            }
            if !matches!(command, C::Tick | C::Publish { .. })
                && let Ok(mut again) = decide(&w.table, &command, w.now)
            {
                // A resent freeze stores its awaited steps again.
                if matches!(command, C::Program(_, P::Freeze { .. })) {
                    again.changes.retain(|change| !is_stored(&w, change));
                }
                assert_eq!(again.changes, [], "resent {command:?}");
            }
        }
        if n.is_multiple_of(16) {
            w.verify();
        }
    }
    delete_everything(&mut w);
}

proptest! {
    #[test]
    fn any_command_sequence_keeps_the_table_consistent(
        moves in prop::collection::vec((0..110_u8, 0..1_000_usize, 0..1_usize << 30), 1..1_000)
    ) {
        play(&moves);
    }
}
