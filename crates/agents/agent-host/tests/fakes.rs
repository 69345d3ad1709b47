//! A leader with a minimal journal, and a sandbox whose commands end on request.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use prism_agent_host::{CommandOutput, LeaderLink, RunSandbox, SandboxCommand};
use prism_agents::{BlobRef, JournalNames, StepTicket};
use prism_api::agent::{Action, AgentCall, AgentReply, StepState};
use prism_protocol::{
    BoxFuture, HostCall, HostReply, HostRequest, OpenStep, RunStatus, TicketGrant, TurnStatus,
};
use prism_types::agent::StepAttempt;
use prism_types::{Id, Millis, Reason, Rejection};
use serde_json::json;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

#[derive(Default)]
pub struct Journal {
    pub calls: Vec<HostCall>,
    pub steps: BTreeMap<String, (StepState, Option<bool>)>,
    pub directory: Option<BlobRef>,
    pub keep_warm: Option<Millis>,
    pub supports_turns: bool,
    /// The `receive` of the only turn, which has its message at once.
    pub turn_receive: Option<String>,
    /// The number of the ticket that the host holds.
    pub ticket: Option<u64>,
    /// By default, no ticket expires during a test.
    pub ticket_life: Option<Millis>,
    /// The secrets that came with the last call.
    pub secrets: Vec<Vec<u8>>,
    pub recording: crate::replays::RecordedJournal,
    /// Replaces every answer while it is set.
    pub outage: Option<Result<HostReply, Rejection>>,
}

impl Journal {
    /// The attempt of every step, once the turn has begun.
    fn attempt_in_turn(&self) -> Option<StepAttempt> {
        self.turn_receive.as_ref().map(|_| StepAttempt {
            effect_key: Id(1),
            number: 1,
            turn: Some(1),
        })
    }

    fn answer(&mut self, request: HostRequest) -> Result<HostReply, Rejection> {
        self.calls.push(request.call.clone());
        self.secrets = Vec::from_iter(request.secrets.iter().flatten().map(|it| it.0.to_vec()));
        if let Some(answer) = &self.outage {
            return answer.clone();
        }
        if let Some(reply) = self.recording.answer(&request) {
            return Ok(reply);
        }
        self.directory = request.directory.or(self.directory);
        let ticket = request.ticket.unwrap_or_default();
        if self
            .ticket
            .take_if(|it| Some(*it) == ticket.spent)
            .is_some()
            && let Some(step) = ticket.step
        {
            self.apply(AgentCall::Step(Box::new(step.call)));
        }
        let reply = self.reply_to(request.call)?;
        if !ticket.renews {
            return Ok(reply);
        }
        let mut names = JournalNames::default();
        self.steps.keys().for_each(|name| names.insert(name));
        Ok(HostReply::Ticketed(Box::new(TicketGrant {
            reply,
            life: self.ticket_life.unwrap_or(Millis::DAY),
            names: ticket.needs_names.then_some(names),
            ticket: StepTicket {
                number: *self.ticket.insert(self.calls.len() as u64),
                is_usable: true,
                stashes: Vec::new(),
            },
        })))
    }

    fn reply_to(&mut self, call: HostCall) -> Result<HostReply, Rejection> {
        Ok(match call {
            HostCall::Program(call) | HostCall::Oversized(call) => {
                HostReply::Program(Box::new(self.apply(*call)))
            }
            HostCall::Status => {
                let open = self
                    .steps
                    .iter()
                    .filter(|(_, step)| step.0 == StepState::Running);
                let open_steps = open
                    .map(|(name, step)| OpenStep {
                        name: name.clone(),
                        writes: step.1,
                        cleanup: false,
                        timeout: None,
                        attempt: self.attempt_in_turn(),
                    })
                    .collect();
                HostReply::Status(RunStatus {
                    directory: self.directory,
                    supports_replay: true,
                    supports_turns: self.supports_turns,
                    ignore: Vec::new(),
                    keep_warm: self.keep_warm,
                    open_steps,
                    ticket: self.ticket,
                    turn: self.turn_receive.clone().map(|receive| TurnStatus {
                        receive,
                        open: Some(1),
                    }),
                })
            }
            _ => HostReply::Done,
        })
    }

    fn apply(&mut self, call: AgentCall) -> AgentReply {
        let name = match call {
            AgentCall::Step(step) => {
                let state = match step.action {
                    None | Some(Action::Command(_)) => StepState::Running,
                    Some(_) if step.turn => {
                        self.turn_receive = Some(step.name.clone());
                        StepState::Completed
                    }
                    Some(_) => StepState::Waiting,
                };
                self.steps
                    .entry(step.name.clone())
                    .or_insert((state, step.writes));
                step.name
            }
            AgentCall::CancelSteps(cancel) => {
                for (name, step) in &mut self.steps {
                    if cancel.covers(name, false) {
                        step.0 = StepState::Cancelled;
                    }
                }
                return AgentReply::Done;
            }
            AgentCall::Finish(finish)
                if matches!(
                    self.steps.get(&finish.name),
                    Some((StepState::Cancelled, _))
                ) =>
            {
                finish.name
            }
            AgentCall::Finish(finish) => {
                self.steps
                    .insert(finish.name.clone(), (StepState::Completed, None));
                finish.name
            }
            AgentCall::Wait(wait) => wait.steps[0].clone(),
            _ => return AgentReply::Done,
        };
        let mut step = json!({
            "name": name, "kind": "local", "state": self.steps[&name].0,
            "attempt": 1, "effect_key": name, "started": 0,
        });
        if let Some(attempt) = self.attempt_in_turn() {
            step["effect_key"] = json!(attempt.effect_key.to_string());
            step["turn"] = json!(attempt.turn);
        }
        AgentReply::Step(serde_json::from_value(step).unwrap())
    }
}

#[derive(Default)]
pub struct FakeLeader(pub watch::Sender<Journal>);

impl FakeLeader {
    pub async fn until(&self, condition: impl FnMut(&Journal) -> bool) {
        drop(self.0.subscribe().wait_for(condition).await);
    }

    pub fn set_outage(&self, answer: Option<Result<HostReply, Rejection>>) {
        self.0.send_modify(|journal| {
            journal.outage = answer;
            journal.calls.clear();
        });
    }

    pub fn directory(&self) -> Option<BlobRef> {
        self.0.borrow().directory
    }
}

impl LeaderLink for FakeLeader {
    fn call(&self, request: HostRequest) -> BoxFuture<'_, Result<HostReply, Rejection>> {
        let mut answer = None;
        self.0
            .send_modify(|journal| answer = Some(journal.answer(request)));
        Box::pin(std::future::ready(answer.unwrap()))
    }
}

#[derive(Default)]
pub struct FakeSandbox {
    pub freezes: AtomicU32,
    /// How many of the first freezes fail.
    pub failing_freezes: AtomicU32,
    pub thaws: AtomicU32,
    pub is_short_of_memory: AtomicBool,
    pub starts: watch::Sender<u32>,
    pub end_commands: CancellationToken,
    pub added_secrets: watch::Sender<Vec<Vec<u8>>>,
}

impl RunSandbox for FakeSandbox {
    fn freeze(&self) -> Result<(), Rejection> {
        if self.freezes.fetch_add(1, Ordering::SeqCst) < self.failing_freezes.load(Ordering::SeqCst)
        {
            return Err(Rejection::retryable(Reason::Timeout, "busy"));
        }
        Ok(())
    }

    fn thaw(&self) -> Result<(), Rejection> {
        self.thaws.fetch_add(1, Ordering::SeqCst);
        Ok(())
    }

    fn cpu_time(&self) -> Option<Millis> {
        Some(Millis(7))
    }

    fn is_short_of_memory(&self) -> bool {
        self.is_short_of_memory.load(Ordering::SeqCst)
    }

    fn secret_patterns(&self) -> Vec<Vec<u8>> {
        vec![b"secret".to_vec()]
    }

    fn add_secret(&self, secret: &[u8]) -> std::io::Result<()> {
        self.added_secrets
            .send_modify(|all| all.push(secret.to_vec()));
        Ok(())
    }

    fn start_command(&self, command: SandboxCommand) -> BoxFuture<'_, Result<(), Rejection>> {
        self.starts.send_modify(|starts| *starts += 1);
        Box::pin(async move {
            match command.argv[0].as_str() {
                "unstartable" => Err(Rejection::new(Reason::StartFailed, "no such process")),
                "vanish" => Err(Rejection::unknown(Reason::Lost, "interrupted")),
                _ => Ok(()),
            }
        })
    }

    fn wait_command(&self, _: String, _: usize) -> BoxFuture<'_, Result<CommandOutput, Rejection>> {
        Box::pin(async move {
            self.end_commands.cancelled().await;
            Ok(CommandOutput {
                exit_code: 3,
                stdout: b"a secret".to_vec(),
                ..CommandOutput::default()
            })
        })
    }

    fn kill_command(&self, _: String) -> BoxFuture<'_, ()> {
        self.end_commands.cancel();
        Box::pin(async {})
    }

    fn release_command(&self, _: String) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }
}
