//! Turns a program's calls into commands, and their replies into API types.

use std::time::Duration;

use prism_agents::{
    AgentCommand, BeginStep, BlobRef, Caller, CommandReply, Digest, FinishStep, OnCrash,
    OutsideWorkChange, ProgramCall, StepAction, StepOptions, StepResult, Text,
};
use prism_api::agent::{
    self as api, Action, AgentCall, AgentReply, FinishBody, Json, StashReply, StepCall, WaitBody,
    turns_unsupported,
};
use prism_state::State;
use prism_types::Reason;

use crate::blocked_saves::SavedItem;
use crate::long_poll::POLL_MAX;
use crate::service::invalid;
use crate::{AgentService, CallContext, Result, actions, step_options, views};

type CallResult = Result<Option<AgentReply>>;

/// The result of a `finish` call, as it is stored and as the program sent it.
type SentResult = Option<(StepResult, Json)>;

impl AgentService {
    /// Serves a call, and commits the durable version `directory` with it. `None` means that the
    /// call is held, for example by a pause, and must be repeated.
    pub async fn program_call(
        &self,
        context: &CallContext,
        call: AgentCall,
        directory: Option<BlobRef>,
    ) -> CallResult {
        let item = SavedItem::of(&call);
        let reply = self.dispatch(context, call, directory).await;
        match item {
            Some(item) => self.blocked.observe(context.caller, item, reply),
            None => reply,
        }
    }

    async fn dispatch(
        &self,
        context: &CallContext,
        call: AgentCall,
        directory: Option<BlobRef>,
    ) -> CallResult {
        if call.uses_turns() && !self.supports_turns().await {
            return Err(turns_unsupported());
        }
        let store = self.payloads_of(context);
        let mut call = match call {
            AgentCall::Start(start) => {
                let methods = store.store_methods(start.methods.as_ref()).await?;
                let reply = self
                    .long_poll(context, ProgramCall::Start { methods }, None, POLL_MAX)
                    .await?;
                if let CommandReply::Started(fence) = reply {
                    let caller = Caller {
                        fence,
                        ..context.caller
                    };
                    self.start_replay(caller, start.version.as_deref()).await?;
                }
                return self.to_reply(context, reply).await;
            }
            AgentCall::Step(step) => return self.step(context, &step).await,
            AgentCall::Finish(finish) => {
                return self
                    .finish(context, *finish, Reason::StepFailed, directory)
                    .await;
            }
            AgentCall::Wait(wait) => return self.wait(context, wait).await,
            AgentCall::Query(query) => return Box::pin(self.query(context, query)).await,
            AgentCall::Stash(stash) => Box::pin(self.stash(context, *stash, directory)).await?,
            AgentCall::CancelSteps(cancel) => self.cancellation(cancel, directory).await?,
            AgentCall::Checkpoint => ProgramCall::Checkpoint(directory),
            AgentCall::Complete(complete) => ProgramCall::Complete {
                result: store.store_optional(complete.result.as_ref()).await?,
                directory,
            },
            AgentCall::Fail(fail) => ProgramCall::Fail {
                message: fail.message.into(),
                step: fail.step.map(Text::from),
            },
            AgentCall::Stream(_) => {
                return Err(invalid("`stream` is available only on the agent's socket"));
            }
        };
        if !self.check_replay(context.caller, &mut call).await? {
            return Ok(None);
        }
        // No long poll: the host holds the directory's lock, which open steps need to finish.
        let reply = self
            .propose(AgentCommand::Program(context.caller, call))
            .await?;
        self.to_reply(context, reply).await
    }

    async fn to_reply(&self, context: &CallContext, reply: CommandReply) -> CallResult {
        let id = context.caller.agent;
        Ok(Some(match reply {
            CommandReply::Held => return Ok(None),
            CommandReply::Started(fence) => {
                let run = Caller {
                    fence,
                    ..context.caller
                };
                Box::pin(self.check_queued_calls(run)).await?;
                Box::pin(self.share_methods(run)).await?;
                let start = Box::pin(self.start_reply(context, fence)).await;
                AgentReply::Start(self.park_if_lost(id, "the input or a stash", start).await?)
            }
            CommandReply::Step(step) => {
                AgentReply::Step(match self.payloads_of(context).step_view(&step).await {
                    Ok(view) => view,
                    failed => {
                        self.park_if_lost(
                            id,
                            &format!("the result of step {:?}", step.name),
                            failed,
                        )
                        .await?
                    }
                })
            }
            CommandReply::Stashed(number) => AgentReply::Stash(StashReply { number }),
            _ => AgentReply::Done,
        }))
    }

    async fn step(&self, context: &CallContext, step: &StepCall) -> CallResult {
        let options = self.step_options(step).await?;
        let action = match &step.action {
            Some(action) => Box::pin(self.to_action(context, action)).await?,
            None => StepAction::Local,
        };
        let input = input_digest(context, step);
        let begin = Box::new(begin_step(context, step, input, options, action));
        let job = match &step.action {
            Some(Action::Job(spec) | Action::Sweep(spec)) => Some(spec),
            _ => None,
        };
        let limit = if step.wait { POLL_MAX } else { Duration::ZERO };
        let reply = self
            .long_poll(context, ProgramCall::Begin(begin), job, limit)
            .await?;
        self.to_reply(context, reply).await
    }

    pub(crate) async fn finish(
        &self,
        context: &CallContext,
        body: FinishBody,
        error_code: Reason,
        directory: Option<BlobRef>,
    ) -> CallResult {
        let (finish, sent) = self
            .finish_step(context, body, error_code, directory)
            .await?;
        let command = AgentCommand::Program(context.caller, ProgramCall::Finish(Box::new(finish)));
        let reply = self.propose(command).await?;
        self.finish_reply(context, reply, sent).await
    }

    /// Stores the values of a `finish` call.
    pub(crate) async fn finish_step(
        &self,
        context: &CallContext,
        body: FinishBody,
        error_code: Reason,
        directory: Option<BlobRef>,
    ) -> Result<(FinishStep, SentResult)> {
        let store = self.payloads_of(context);
        self.check_writes(context, &body).await?;
        let (result, usage) = (
            body.result.unwrap_or_default(),
            body.usage.unwrap_or_default(),
        );
        let timed_out = body.error.as_ref().and_then(|error| error.timed_out) == Some(true);
        let error_code = if timed_out {
            Reason::Timeout
        } else {
            error_code
        };
        let outcome = match &body.error {
            Some(error) => {
                let failure = Box::pin(store.step_error(error_code, &error.message)).await?;
                Err(failure.with_kind(error.kind.as_deref()))
            }
            None => store.store_outcome(&result).await?,
        };
        let sent = outcome.clone().ok().map(StepResult::Value);
        let mut finish = FinishStep {
            name: body.name.into(),
            attempt: body.attempt,
            effect_key: body
                .effect_key
                .map(|key| actions::parse_id("effect_key", &key))
                .transpose()?,
            outcome,
            retry_after: (body.error.as_ref())
                .and_then(|error| Some(error.retry_after?.0))
                .unwrap_or_default(),
            retry: body.error.is_some_and(|error| error.retry != Some(false)),
            usage: step_options::usage(&usage)?,
            set: Vec::new(),
            send: Vec::new(),
            outside_work: self.outside_work(body.outside_work).await?,
            directory,
        };
        for set in body.set.unwrap_or_default() {
            finish.set.push(actions::key_write(store, &set).await?);
        }
        for send in body.send.unwrap_or_default() {
            finish.send.push(actions::message(store, &send).await?);
        }
        Ok((finish, sent.map(|stored| (stored, result))))
    }

    async fn outside_work(
        &self,
        reports: Option<Vec<api::OutsideWorkReport>>,
    ) -> Result<Vec<OutsideWorkChange>> {
        let reports = reports.unwrap_or_default();
        if !reports.is_empty() && !self.control.read(crate::replays::has_turn_format).await {
            return Err(turns_unsupported());
        }
        let change = |report: api::OutsideWorkReport| match report.description {
            Some(description) => OutsideWorkChange::Started {
                key: report.key.into(),
                description: description.into(),
                note: report.note.unwrap_or_default().into(),
            },
            None => OutsideWorkChange::Ended(report.key.into()),
        };
        Ok(Vec::from_iter(reports.into_iter().map(change)))
    }

    pub(crate) async fn finish_reply(
        &self,
        context: &CallContext,
        reply: CommandReply,
        sent: SentResult,
    ) -> CallResult {
        match (reply, sent) {
            // Avoids reading back the blob that was just written.
            (CommandReply::Step(step), Some((stored, result)))
                if step.result.as_ref() == Some(&stored) =>
            {
                // A host has kept the result, and adds it to the reply.
                let is_echoed = context.secrets.is_none() || context.has_older_host;
                let result = is_echoed.then_some(result);
                Ok(Some(AgentReply::Step(views::step(&step, result))))
            }
            (reply, _) => Box::pin(self.to_reply(context, reply)).await,
        }
    }

    /// Returns an unfinished step if none finishes in time.
    async fn wait(&self, context: &CallContext, body: WaitBody) -> CallResult {
        let limit = body
            .timeout
            .map_or(POLL_MAX, |span| Duration::from_millis(span.0.0));
        let names = texts(body.steps);
        let peek = body.peek == Some(true);
        let call = match peek {
            true => ProgramCall::Peek(names.clone()),
            false => ProgramCall::Wait(names.clone()),
        };
        let mut reply = self.long_poll(context, call.clone(), None, limit).await?;
        if reply == CommandReply::Held {
            let unfinished = |s: &State| {
                let mut steps = names
                    .iter()
                    .filter_map(|name| s.agents().step(context.caller.agent, name));
                steps.find(|step| !step.state.is_finished()).cloned()
            };
            reply = match self.control.read(unfinished).await {
                Some(step) => CommandReply::Step(step),
                None => self.long_poll(context, call, None, Duration::ZERO).await?,
            };
        }
        match reply {
            CommandReply::Step(step) if peek => {
                Ok(Some(AgentReply::Step(views::step(&step, None))))
            }
            reply => self.to_reply(context, reply).await,
        }
    }
}

pub(crate) fn begin_step(
    context: &CallContext,
    step: &StepCall,
    input: Digest,
    options: StepOptions,
    action: StepAction,
) -> BeginStep {
    BeginStep {
        name: step.name.as_str().into(),
        input,
        preview: preview(context, step),
        token: step.token.as_deref().map(Text::from),
        stash: step.stash,
        replay: crate::replays::options(step),
        on_crash: match step.on_crash {
            api::OnCrash::Park => OnCrash::Park,
            api::OnCrash::Retry => OnCrash::Retry,
        },
        max_attempts: step.max_attempts,
        cleanup: step.cleanup,
        writes: step.writes,
        options,
        action,
    }
}

/// Digests the masked action, as earlier versions did.
fn input_digest(context: &CallContext, step: &StepCall) -> Digest {
    let mut step = std::borrow::Cow::Borrowed(step);
    if let Some((_, secrets)) = &context.secrets
        && !secrets.mask.is_empty()
        && let Some(action) = &mut step.to_mut().action
    {
        secrets.mask.action_value(action);
    }
    Digest::of(step.canonical_input().as_bytes())
}

/// Only a run's host knows its secrets, so the input from an older host gets no preview.
fn preview(context: &CallContext, step: &StepCall) -> Option<Text> {
    let text = match context.caller.instance {
        Some(_) => api::preview::shorten(step.preview.as_deref()?),
        None => api::preview::of_step(step, &api::preview::SecretFragments::default()),
    };
    (!text.is_empty()).then(|| text.into())
}

pub(crate) fn texts(names: Vec<String>) -> Vec<Text> {
    names.into_iter().map(Text::from).collect()
}
