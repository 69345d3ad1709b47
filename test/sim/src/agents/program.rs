//! Interprets an agent's script as the SDK would: each run starts at the last stash and requests
//! every step again by name.

use prism_agents::{
    BeginStep, CancelSteps, CommandReply, Digest, FinishStep, NewChild, NewStash, OnCrash, Payload,
    ProgramCall, ReplayOptions, ReplayRule, StepAction, StepError, StepOptions, StepRecord,
    StepResult, StepState, Text,
};
use prism_spec::AgentIdentity;
use prism_types::{Id, Reason};

use super::{AgentResponse, AgentTimer, Directory, Operation, STRAY_STEP};
use crate::bugs::Bug;
use crate::sim::Sim;

/// The longest delay before a blocked call is repeated, in milliseconds.
const POLL: u64 = 1_200;
/// The longest time that a local step takes before its effect, and again after it.
pub(super) const WORK: u64 = 2_000;

/// A delay in milliseconds, and what the process does after it.
pub(super) type NextAction = (u64, AgentTimer);

/// The memory and the directory of one process.
#[derive(Debug)]
pub(crate) struct Program {
    pub(crate) identity: AgentIdentity,
    position: u8,
    stash_number: u64,
    /// Step names count from here, so they repeat after each stash.
    stash_position: u8,
    /// The position at which this run leaves its recorded path.
    strays_at: Option<u8>,
    directory: Directory,
    /// The call that follows one which only spends a ticket.
    pub(super) after_ticket: Option<ProgramCall>,
}

impl Program {
    pub(super) fn new(identity: AgentIdentity) -> Self {
        Self {
            identity,
            position: 0,
            stash_number: 0,
            stash_position: 0,
            strays_at: None,
            directory: Directory::new(),
            after_ticket: None,
        }
    }

    /// Returns `None` if the process blocks until it is stopped.
    pub(super) fn on_response(
        &mut self,
        sim: &mut Sim,
        call: ProgramCall,
        response: AgentResponse,
    ) -> Option<NextAction> {
        match &response.reply {
            Ok(CommandReply::Started(_)) => self.restore(sim, &response),
            Ok(CommandReply::Ticketed(_, ticket)) => {
                self.position += 1;
                return Some(self.use_ticket(sim, ticket));
            }
            Ok(CommandReply::Done) if matches!(call, ProgramCall::Ticket(_)) => {
                return Some((1, self.after_ticket.take()?.into()));
            }
            Ok(CommandReply::Step(_)) if self.listens(sim) => self.position += 1,
            Ok(CommandReply::Done) if matches!(call, ProgramCall::CancelSteps(_)) => {
                sim.sometimes("an agent cancelled a receive");
                self.position += 1;
            }
            Ok(CommandReply::Step(step))
                if matches!(call, ProgramCall::Wait(_)) && !step.name.starts_with("listen") =>
            {
                sim.sometimes("an agent's receive lost a race");
                self.position += 1;
            }
            Ok(CommandReply::Step(step)) if step.state == StepState::Running => {
                return Some((
                    sim.instance_rng.below(WORK),
                    AgentTimer::Effect(step.clone()),
                ));
            }
            Ok(CommandReply::Step(step)) if step.state == StepState::Completed => {
                self.on_result(sim, &call, step)
            }
            Ok(CommandReply::Step(step)) if step.is_open() => return Some(self.wait(sim, step)),
            Ok(CommandReply::Stashed(number)) => {
                self.position += 1;
                (self.stash_number, self.stash_position) = (*number, self.position);
            }
            Ok(CommandReply::Held) => return Some((POLL, call.into())),
            Ok(CommandReply::Suspended(true)) => {
                sim.sometimes("an agent was suspended");
                return None;
            }
            Ok(CommandReply::Suspended(false)) => {
                sim.sometimes("an agent's suspension was refused")
            }
            Ok(CommandReply::Done) => return Some((10, AgentTimer::Exit(0))),
            Err(error) if error.reason == Reason::Fenced => return Some((10, AgentTimer::Exit(1))),
            other => {
                let problem = format!("{} got {other:?} for {call:?}", self.identity.name);
                sim.check("agents_finish", Err(problem));
            }
        }
        Some((1, self.next_call(sim).into()))
    }

    fn restore(&mut self, sim: &mut Sim, response: &AgentResponse) {
        self.directory = sim.agents.directory(response.directory);
        let held = sim
            .truth
            .directories
            .check(self.identity.id, &self.directory);
        sim.check("directories_match_journals", held);
        if let Some(stash) = &response.stash {
            sim.sometimes("an agent restored a stash");
            let position = stash.state.inline().and_then(|text| text.parse().ok());
            self.position = position.expect("a stash holds a position");
            (self.stash_number, self.stash_position) = (stash.number, self.position);
        }
        if response.replayable > 0 && sim.instance_rng.permille(50) {
            self.strays_at =
                Some(self.position + sim.instance_rng.below(response.replayable.into()) as u8);
        }
    }

    fn on_result(&mut self, sim: &mut Sim, call: &ProgramCall, step: &StepRecord) {
        if step.kind.is_local() && matches!(call, ProgramCall::Begin(_)) {
            sim.sometimes("an agent replayed a recorded step");
        }
        if let Some(StepResult::Message(message)) = &step.result {
            let held = sim.truth.messages.on_receive(self.position, message);
            sim.check("messages_arrive_once_in_order", held);
        }
        self.position += 1;
    }

    fn wait(&self, sim: &mut Sim, step: &StepRecord) -> NextAction {
        let call = match sim.instance_rng.permille(250) {
            true => ProgramCall::Suspend {
                awaited: vec![step.name.clone()],
                directory: None,
            },
            false => self.next_call(sim),
        };
        (sim.instance_rng.below(POLL), call.into())
    }

    fn operation(&self, sim: &Sim) -> Option<Operation> {
        sim.agents.scripts[&self.identity.name]
            .get(usize::from(self.position))
            .cloned()
    }

    fn listens(&self, sim: &Sim) -> bool {
        matches!(self.operation(sim), Some(Operation::Listen))
    }

    fn abandon_receive(&self, operation: &Operation) -> ProgramCall {
        let mut steps = vec![format!("listen{}", self.position - 1).into()];
        if matches!(operation, Operation::Race) {
            steps.push(format!("step{}", self.position - 2 - self.stash_position).into());
            return ProgramCall::Wait(steps);
        }
        ProgramCall::CancelSteps(Box::new(CancelSteps {
            steps,
            ..CancelSteps::default()
        }))
    }

    pub(super) fn next_call(&self, sim: &mut Sim) -> ProgramCall {
        let mut name = format!("step{}", self.position - self.stash_position);
        if self.strays_at == Some(self.position) {
            name = STRAY_STEP.to_owned();
        }
        if self.listens(sim) {
            // A receive that lost a race outlives stashes, and so does its name.
            name = format!("listen{}", self.position);
        }
        let mut on_crash = OnCrash::Retry;
        let action = match self.operation(sim) {
            None => {
                let directory = Some(sim.agents.save(&self.directory));
                return ProgramCall::Complete {
                    result: None,
                    directory,
                };
            }
            Some(Operation::Stash) => return self.stash(sim, false),
            Some(Operation::EndTurn) => return self.stash(sim, true),
            Some(Operation::Effect(..)) if sim.has_bug(Bug::ParkIgnored) => StepAction::Local,
            Some(Operation::Effect(policy, _)) => {
                on_crash = policy;
                StepAction::Local
            }
            Some(Operation::Sleep(duration)) => StepAction::SleepFor(duration),
            Some(Operation::Send(message)) => {
                if sim.has_bug(Bug::SendNotReplayed) {
                    name = format!("{name}-{}", self.identity.fence);
                }
                StepAction::Send(message)
            }
            Some(end @ (Operation::StopListening | Operation::Race)) => {
                return self.abandon_receive(&end);
            }
            Some(Operation::Receive | Operation::Listen | Operation::BeginTurn) => {
                StepAction::Receive {
                    subject: None,
                    timeout: None,
                }
            }
            Some(Operation::Spawn(name)) => StepAction::Spawn(Box::new(NewChild {
                name,
                entry: Default::default(),
                input: None,
                budget: Default::default(),
                methods: None,
            })),
            Some(Operation::Join(child)) => StepAction::Join(child),
        };
        self.begin(sim, name, on_crash, action)
    }

    fn begin(
        &self,
        sim: &mut Sim,
        name: String,
        on_crash: OnCrash,
        action: StepAction,
    ) -> ProgramCall {
        ProgramCall::Begin(Box::new(BeginStep {
            preview: None,
            name: name.into(),
            input: Digest([self.position; 32]),
            token: Some(sim.instance_rng.next_u64().to_string().into()),
            stash: Some(self.stash_number),
            replay: ReplayOptions {
                rule: ReplayRule::Required,
                ..ReplayOptions::default()
            },
            on_crash,
            max_attempts: 3,
            cleanup: false,
            writes: None,
            options: StepOptions {
                detached: self.listens(sim),
                may_set_aside: true,
                turn: matches!(self.operation(sim), Some(Operation::BeginTurn)),
                ..StepOptions::default()
            },
            action,
        }))
    }

    fn stash(&self, sim: &mut Sim, ends_turn: bool) -> ProgramCall {
        ProgramCall::Stash(Box::new(NewStash {
            changes: Vec::new(),
            request: 0,
            turn: ends_turn.then(|| Ok(Payload::null())),
            fiber: "".into(),
            number: self.stash_number + 1,
            state: Payload::of(&(self.position + 1).to_string()),
            keep: Vec::new(),
            changed_state: false,
            directory: Some(sim.agents.save(&self.directory)),
        }))
    }

    /// Runs the body of a local step.
    pub(super) fn execute(&mut self, sim: &mut Sim, step: &StepRecord) -> NextAction {
        if matches!(
            self.operation(sim),
            Some(Operation::Effect(OnCrash::Park, _))
        ) {
            let is_repeat = sim.truth.effects.has_seen(step.effect_key);
            let held = sim.truth.retry_permits.on_effect(step, is_repeat);
            sim.check("parked_steps_need_an_operator", held);
        }
        let finish = self.run_body(sim, &step.name, step.attempt, step.effect_key);
        let call = match sim.instance_rng.permille(750) {
            true => super::tickets::renewal(None, finish),
            false => ProgramCall::Finish(Box::new(finish)),
        };
        (sim.instance_rng.below(WORK), call.into())
    }

    pub(super) fn run_body(
        &mut self,
        sim: &mut Sim,
        name: &Text,
        attempt: u32,
        key: Id,
    ) -> FinishStep {
        let Some(Operation::Effect(on_crash, message)) = self.operation(sim) else {
            unreachable!("only a local step can be running: {name}");
        };
        self.call_outside_server(sim, attempt, key, on_crash);
        let fails = on_crash == OnCrash::Retry && sim.instance_rng.permille(100);
        let outcome = if fails {
            Err(StepError::new(Reason::StepFailed, "the response was lost"))
        } else {
            self.directory.push(self.position);
            Ok(Payload::of(&self.position.to_string()))
        };
        FinishStep {
            retry_after: prism_types::Millis(0),
            name: name.clone(),
            attempt: Some(attempt),
            effect_key: Some(key),
            outcome,
            retry: true,
            usage: Default::default(),
            set: Vec::new(),
            send: Vec::from_iter(message.filter(|_| !fails)),
            outside_work: Vec::new(),
            directory: (!sim.has_bug(Bug::DirectorySavedLate))
                .then(|| sim.agents.save(&self.directory)),
        }
    }

    fn call_outside_server(&self, sim: &mut Sim, attempt: u32, mut key: Id, on_crash: OnCrash) {
        if sim.has_bug(Bug::EffectKeyPerAttempt) {
            key.0 ^= u128::from(attempt - 1);
        }
        sim.note(
            "agent.effect",
            [
                (self.identity.id.0.0 & 0xffff) as u64,
                self.position.into(),
                attempt.into(),
            ],
        );
        let is_repeat = sim.truth.effects.has_seen(key);
        let held = sim
            .truth
            .effects
            .on_effect(&self.identity.name, self.position, key);
        sim.check("effects_happen_once", held);
        let held = sim.truth.effects.on_attempt(key, attempt);
        sim.check("effects_happen_once", held);
        sim.sometimes(match on_crash {
            _ if !is_repeat => "an agent used a new effect key",
            OnCrash::Park => "an operator repeated a parked step",
            OnCrash::Retry => "an agent's step was retried",
        });
    }
}
