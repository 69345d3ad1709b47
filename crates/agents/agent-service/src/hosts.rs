//! Authenticates and serves the calls of the nodes that host runs.

use std::collections::HashMap;
use std::sync::Arc;

use futures::future::BoxFuture;
use parking_lot::{Mutex, MutexGuard};
use prism_agents::{
    AgentCommand, AgentReason, AgentRecord, BlobRef, Caller, CommandReply, FileReport, ProgramCall,
    StepState,
};
use prism_api::agent::{AgentCall, AgentReply, SecretMask};
use prism_control::AgentHandler;
use prism_protocol::{
    HostCall, HostReply, HostRequest, OpenStep, RedactedBytes, RunStatus, TurnStatus,
};
use prism_state::State;
use prism_types::{AgentId, InstanceId, Name, NodeId, Reason, Rejection};

use crate::blocked_saves::SavedItem;
use crate::calls::texts;
use crate::sealing::CallSecrets;
use crate::service::invalid;
use crate::{AgentService, CallContext, Result};

const VERIFIED_MAX: usize = 4_096;

/// The namespace and family of each run's agent.
type RunNamespaces = HashMap<(NodeId, AgentId, Option<InstanceId>), (Name, AgentId)>;

/// Runs that are known to belong to a node. Reading the state for each call would wait for the
/// commit in progress and miss the next batch.
#[derive(Debug, Default)]
pub(crate) struct VerifiedRuns(Mutex<RunNamespaces>);

impl VerifiedRuns {
    fn lock(&self) -> MutexGuard<'_, RunNamespaces> {
        self.0.lock()
    }
}

impl AgentHandler for AgentService {
    fn call(
        self: Arc<Self>,
        node: NodeId,
        request: HostRequest,
    ) -> BoxFuture<'static, Result<HostReply>> {
        Box::pin(async move { self.serve_host(node, request).await })
    }
}

impl AgentService {
    async fn serve_host(&self, node: NodeId, request: HostRequest) -> Result<HostReply> {
        let (agent, directory) = (request.agent, request.directory);
        let caller = Caller {
            agent,
            fence: request.fence,
            instance: Some(request.instance),
        };
        let (namespace, family) = self.verify(node, caller).await?;
        self.note_replayed(caller, &request).await;
        let committed = |s: &State| current_run(s, node, caller).map(|agent| agent.directory);
        if let Some(version) = directory {
            let committed = self.control.read(committed).await?;
            let blobs = self.control.blobs();
            let stored = blobs
                .make_version_durable(&namespace, version, committed)
                .await;
            let bytes = self.blocked.observe(
                caller,
                SavedItem::Directory,
                stored.map_err(Rejection::from),
            )?;
            self.charge_directory(caller, &namespace, bytes).await?;
            self.report_if_unchanged(caller, &namespace, version)
                .await?;
        }
        // With an older data format, the host has masked the values.
        let can_seal = self.supports_turns().await;
        let patterns = request.secrets.iter().flatten().filter(|_| can_seal);
        let patterns = patterns.map(|it| it.0.to_vec());
        let secrets = Arc::new(CallSecrets {
            mask: SecretMask::new(patterns.collect()),
            ..CallSecrets::default()
        });
        let has_older_host = request.secrets.is_none();
        let context = CallContext {
            caller,
            namespace,
            token: None,
            secrets: Some((family, secrets.clone())),
            has_older_host,
        };
        let call = request.call;
        let reply = match request.ticket.filter(|_| can_seal) {
            Some(ticket) => {
                Box::pin(self.answer_with_ticket(node, context, call, directory, *ticket)).await?
            }
            None => self.answer_host(node, context, call, directory).await?,
        };
        let revealed = std::mem::take(&mut *secrets.revealed.0.lock());
        let revealed = revealed.into_iter().filter(|_| !has_older_host);
        let revealed = Vec::from_iter(revealed.map(|it| RedactedBytes(it.into())));
        Ok(with_secrets(reply, revealed))
    }

    /// `directory` is already durable.
    pub(crate) async fn answer_host(
        &self,
        node: NodeId,
        context: CallContext,
        call: HostCall,
        directory: Option<BlobRef>,
    ) -> Result<HostReply> {
        let (caller, agent) = (context.caller, context.caller.agent);
        let command = match call {
            HostCall::Program(call) => {
                return self
                    .program_call(&context, *call, directory)
                    .await
                    .map(host_reply);
            }
            HostCall::Oversized(call) => {
                let AgentCall::Finish(body) = *call else {
                    return Err(invalid("only `finish` can fail a step"));
                };
                return self
                    .finish(&context, *body, Reason::TooLarge, directory)
                    .await
                    .map(host_reply);
            }
            HostCall::Interrupted { step, message } => {
                AgentCommand::Program(caller, ProgramCall::Interrupt(step.into(), message.into()))
            }
            HostCall::SaveBlocked { message } => {
                self.blocked.report(caller, SavedItem::Directory, &message);
                return Ok(HostReply::Done);
            }
            HostCall::Warn { warnings } => {
                let report = FileReport::Warnings(texts(warnings));
                return self.report_files(caller, report).await;
            }
            HostCall::PartlySaved { step } => {
                let report = FileReport::PartlySaved(step.into());
                return self.report_files(caller, report).await;
            }
            HostCall::TimedOut { step } => {
                AgentCommand::Program(caller, ProgramCall::TimeOut(step.into()))
            }
            HostCall::Prefetch { steps } => return Box::pin(self.prefetch(&context, &steps)).await,
            HostCall::Status => {
                let reply = self.control.read(|s| status(s, node, &context)).await?;
                return Box::pin(self.readable_status(&context, reply)).await;
            }
            HostCall::Suspend { awaited } => {
                let awaited = texts(awaited);
                AgentCommand::Program(caller, ProgramCall::Suspend { awaited, directory })
            }
            HostCall::Freeze { awaited } => {
                let awaited = texts(awaited);
                AgentCommand::Program(caller, ProgramCall::Freeze { awaited, directory })
            }
            HostCall::Ticket => return Ok(HostReply::Done),
            HostCall::Thaw => AgentCommand::Program(caller, ProgramCall::Thaw),
            HostCall::Usage { cpu } => AgentCommand::Program(caller, ProgramCall::ReportCpu(cpu)),
            HostCall::DataLost { message } => {
                AgentCommand::Park(agent, AgentReason::DataLost, message.into())
            }
            HostCall::SaveFailed { message } => {
                AgentCommand::Park(agent, AgentReason::SaveFailed, message.into())
            }
        };
        self.propose_for_host(node, caller, command).await
    }

    async fn propose_for_host(
        &self,
        node: NodeId,
        caller: Caller,
        command: AgentCommand,
    ) -> Result<HostReply> {
        // This command carries no fence.
        if matches!(command, AgentCommand::Park(..)) {
            self.control
                .read(|s| current_run(s, node, caller).map(drop))
                .await?;
        }
        match self.propose(command).await? {
            CommandReply::Suspended(false) => Err(Rejection::new(
                Reason::WrongState,
                "the agent has work to do",
            )),
            _ => Ok(HostReply::Done),
        }
    }

    async fn verify(&self, node: NodeId, caller: Caller) -> Result<(Name, AgentId)> {
        let key = (node, caller.agent, caller.instance);
        let known = self.verified.lock().get(&key).cloned();
        if let Some(known) = known {
            return Ok(known);
        }
        let agent = self
            .control
            .read(|s| current_run(s, node, caller).cloned())
            .await?;
        let mut verified = self.verified.lock();
        if verified.len() >= VERIFIED_MAX {
            verified.clear();
        }
        let found = (agent.namespace.clone(), agent.family());
        verified.insert(key, found.clone());
        Ok(found)
    }
}

pub(crate) fn host_reply(reply: Option<AgentReply>) -> HostReply {
    reply.map_or(HostReply::Held, |reply| HostReply::Program(Box::new(reply)))
}

fn with_secrets(reply: HostReply, revealed: Vec<RedactedBytes>) -> HostReply {
    match reply {
        _ if revealed.is_empty() => reply,
        HostReply::Program(reply) => HostReply::Unmasked(reply, revealed),
        HostReply::Ticketed(mut grant) => {
            grant.reply = with_secrets(grant.reply, revealed);
            HostReply::Ticketed(grant)
        }
        reply => reply,
    }
}

fn current_run(state: &State, node: NodeId, caller: Caller) -> Result<&Arc<AgentRecord>> {
    let agent = state.agents().agent(caller.agent).filter(|agent| {
        agent.fence == caller.fence
            && agent.instance() == caller.instance
            && state
                .agent_instance(agent)
                .is_some_and(|instance| instance.node == Some(node))
    });
    agent.ok_or_else(|| {
        let message = format!(
            "run {} of agent {} is not current on this node; the process must exit",
            caller.fence, caller.agent
        );
        Rejection::new(Reason::Fenced, message)
    })
}

fn status(state: &State, node: NodeId, context: &CallContext) -> Result<HostReply> {
    let agent = current_run(state, node, context.caller)?;
    let knows_turns = crate::replays::has_turn_format(state) && !context.has_older_host;
    let receive = agent.turns.as_ref().and_then(|it| it.receive.as_deref());
    let running = state
        .agents()
        .open_steps(agent.id)
        .filter(|step| step.state == StepState::Running);
    Ok(HostReply::Status(RunStatus {
        directory: agent.directory,
        keep_warm: state.agent_keep_warm(agent),
        ticket: agent.run.as_ref().and_then(|run| run.ticket),
        turn: receive.filter(|_| knows_turns).map(|name| TurnStatus {
            receive: name.to_owned(),
            open: state.agents().open_turn_number(agent),
        }),
        supports_replay: crate::replays::has_replay_format(state),
        supports_turns: crate::replays::has_turn_format(state),
        ignore: state
            .agent_program(agent)
            .map(|program| program.ignore.clone())
            .unwrap_or_default(),
        open_steps: running
            .map(|step| OpenStep {
                name: step.name.to_string(),
                writes: step.writes,
                cleanup: step.cleanup,
                timeout: step.policy().timeout,
                attempt: knows_turns.then(|| step.latest_attempt()),
            })
            .collect(),
    }))
}
