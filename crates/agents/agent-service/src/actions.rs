//! Converts the API's actions to those of the state machine.

use prism_agents::{
    AgentName, Budget, ChildEntry, KeyWrite, NewChild, NewMessage, Payload, StepAction, StepError,
    StepKind, Text,
};
use prism_api::agent::{
    Action, ApprovalAction, BudgetBody, CallAction, ForkAction, ReplyAction, SendAction, SetAction,
    Span, SpawnAction,
};
use prism_types::{Id, JobId, Millis, Name, Reason};

use crate::payloads::check_size;
use crate::service::invalid;
use crate::{AgentService, CallContext, PayloadStore, Result};

/// The default time that an agent has to reply to a call.
pub const CALL_TIMEOUT: Millis = Millis(3_600_000);
/// Bytes in an approval's details, which lists return in full.
const DETAILS_MAX: u64 = 64 << 10;

impl AgentService {
    pub(crate) async fn to_action(
        &self,
        context: &CallContext,
        action: &Action,
    ) -> Result<StepAction> {
        if let Some(refusal) = self.refuse_action(context, action).await? {
            return Ok(refusal);
        }
        let store = self.payloads_of(context);
        let new_job = || {
            let (ms, entropy) = self.control.new_id_parts();
            JobId::new(ms, entropy)
        };
        Ok(match action {
            Action::Sleep(sleep) => match sleep.until {
                Some(time) => StepAction::SleepUntil(time),
                None => StepAction::SleepFor(millis(sleep.r#for).unwrap_or_default()),
            },
            Action::Command(_) if context.caller.instance.is_none() => {
                return Err(invalid(
                    "`command` is available only on the agent's socket; use a `job` step",
                ));
            }
            Action::Command(_) => StepAction::Command,
            Action::Job(_) => StepAction::Job(new_job()),
            Action::Sweep(_) => StepAction::Sweep(new_job()),
            Action::Send(send) => StepAction::Send(message(store, send).await?),
            Action::Publish(publish) => StepAction::Publish {
                topic: publish.topic.as_str().into(),
                body: store.store_field(&publish.body).await?,
            },
            Action::Subscribe(to) => StepAction::Subscribe(to.topic.as_str().into()),
            Action::Unsubscribe(from) => StepAction::Unsubscribe(from.topic.as_str().into()),
            Action::Receive(receive) => StepAction::Receive {
                subject: receive.subject.as_deref().map(Text::from),
                timeout: millis(receive.timeout),
            },
            Action::Call(call) => self.call_action(store, call).await?,
            Action::Reply(reply) => {
                let (call, outcome) = self.reply_outcome(context, reply).await?;
                StepAction::Reply { call, outcome }
            }
            Action::Approval(request) => approval(store, request).await?,
            Action::Spawn(spawn) => StepAction::Spawn(Box::new(child(store, spawn).await?)),
            Action::Fork(fork) => fork_action(fork)?,
            Action::Adopt(adopt) => StepAction::Adopt {
                fork: adopt.fork.parse()?,
                state: adopt.state == Some(true),
                overwrites_files: adopt.overwrite_files == Some(true),
            },
            Action::Join(target) => StepAction::Join(target.agent.parse()?),
            Action::Cancel(target) => StepAction::Cancel(target.agent.parse()?),
            Action::Timer(timer) => StepAction::Timer {
                name: timer.name.as_str().into(),
                every: millis(timer.every),
            },
            Action::Get(get) => StepAction::Get(get.key.as_str().into()),
            Action::Set(set) => StepAction::Set(key_write(store, set).await?),
            Action::Watch(watch) => StepAction::Watch {
                key: watch.key.as_str().into(),
                after_version: watch.after_version,
                timeout: millis(watch.timeout),
            },
        })
    }

    /// A schema violation is recorded, because the callee's schemas may differ during a replay.
    async fn call_action(&self, store: PayloadStore<'_>, call: &CallAction) -> Result<StepAction> {
        let to: AgentName = call.to.parse()?;
        let callee = self
            .control
            .read(|s| {
                s.agent_recipient(store.namespace, &to, self.control.now())
                    .ok()
            })
            .await;
        if let Some(callee) = &callee {
            match self
                .check_call(callee, &call.method, &store.masked(&call.body))
                .await
            {
                Err(error) if !error.retryable => {
                    return Ok(StepAction::Rejected(StepKind::Call, error.into()));
                }
                checked => checked?,
            }
        }
        Ok(StepAction::Call {
            to,
            method: call.method.as_str().into(),
            body: store.store_field(&call.body).await?,
            schemas: callee.and_then(|callee| callee.methods.as_deref().cloned()),
            timeout: millis(call.timeout).unwrap_or(CALL_TIMEOUT),
        })
    }

    /// An invalid result fails the call, so that the caller does not wait for its deadline.
    pub(crate) async fn reply_outcome(
        &self,
        context: &CallContext,
        reply: &ReplyAction,
    ) -> Result<(Id, Result<Payload, StepError>)> {
        let call = parse_id("reply.call", &reply.call)?;
        let (id, store) = (context.caller.agent, self.payloads_of(context));
        let outcome = match &reply.result {
            None => Err(StepError::new(
                Reason::StepFailed,
                reply.error.as_deref().unwrap_or_default(),
            )),
            Some(result) => match self.check_reply(id, call, &store.masked(result)).await {
                Ok(()) => store.store_reply(result).await?,
                Err(error) if error.retryable => return Err(error),
                Err(error) => Err(error.into()),
            },
        };
        Ok((call, outcome))
    }
}

async fn approval(store: PayloadStore<'_>, request: &ApprovalAction) -> Result<StepAction> {
    if let Some(details) = &request.details {
        check_size(
            "an approval's details",
            details.as_str().len() as u64,
            DETAILS_MAX,
        )?;
    }
    Ok(StepAction::Approval {
        prompt: request.prompt.as_str().into(),
        details: store.store_optional(request.details.as_ref()).await?,
        timeout: millis(request.timeout),
    })
}

async fn child(store: PayloadStore<'_>, spawn: &SpawnAction) -> Result<NewChild> {
    Ok(NewChild {
        name: spawn
            .name
            .parse::<Name>()
            .map_err(|why| invalid(format!("spawn.name: {why}")))?,
        entry: ChildEntry {
            entry: spawn.entry.as_deref().map(Text::from),
            command: spawn.command.clone().unwrap_or_default(),
        },
        budget: budget(spawn.budget.as_ref())?,
        input: store.store_optional(spawn.input.as_ref()).await?,
        methods: store.store_methods(spawn.methods.as_ref()).await?,
    })
}

fn fork_action(fork: &ForkAction) -> Result<StepAction> {
    let name = fork.name.parse::<Name>();
    Ok(StepAction::Fork {
        name: name.map_err(|why| invalid(format!("fork.name: {why}")))?,
        budget: budget(fork.budget.as_ref())?,
    })
}

pub(crate) async fn message(store: PayloadStore<'_>, send: &SendAction) -> Result<NewMessage> {
    Ok(NewMessage {
        to: send.to.parse()?,
        subject: send.subject.as_deref().map(Text::from),
        body: store.store_field(&send.body).await?,
    })
}

pub(crate) async fn key_write(store: PayloadStore<'_>, set: &SetAction) -> Result<KeyWrite> {
    let value = match &set.value {
        Some(value) => Some(store.store_field(value).await?),
        None => None,
    };
    Ok(KeyWrite {
        key: set.key.as_str().into(),
        value,
        if_version: set.if_version,
    })
}

/// Converts the limits in a request.
pub fn budget(body: Option<&BudgetBody>) -> Result<Budget> {
    let Some(body) = body else {
        return Ok(Budget::default());
    };
    Ok(Budget {
        cpu_time: millis(body.cpu_time),
        wall_time: millis(body.wall_time),
        tokens: body.tokens,
        cost: body.cost.map(millionths).transpose()?,
    })
}

/// A positive cost counts as at least 1, so that tiny costs still reach a budget.
pub(crate) fn millionths(cost: f64) -> Result<u64> {
    if !(0.0..=1e12).contains(&cost) {
        return Err(invalid(format!(
            "cost is {cost:?}; expected a number from 0 to 1e12"
        )));
    }
    Ok(((cost * 1e6).round() as u64).max(u64::from(cost > 0.0)))
}

pub(crate) fn parse_id(field: &str, text: &str) -> Result<Id> {
    text.parse().map_err(|_| {
        invalid(format!(
            "{field} is not an ID that Prism returned: {text:?}"
        ))
    })
}

fn millis(span: Option<Span>) -> Option<Millis> {
    span.map(|span| span.0)
}
