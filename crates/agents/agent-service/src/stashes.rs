//! Stores a stash whole or as changes, and loads its state.
//!
//! A turn stores only its own changes. Neighbouring lists of similar size are joined, so a stash has
//! few, and all are folded into the state once they reach a quarter of its size. Each byte is
//! therefore rewritten a few times, however long the history is.

use prism_agents::limits::{INLINE_MAX, PAYLOAD_MAX};
use prism_agents::{BlobRef, Digest, NewStash, Payload, ProgramCall, StashRecord, StepError};
use prism_api::agent::{Json, StashBody, TurnOutcome, changes};
use prism_state::State;
use prism_types::{AgentId, Reason};

use crate::calls::texts;
use crate::payloads::check_size;
use crate::sealing::CallSecrets;
use crate::service::internal;
use crate::{AgentService, CallContext, PayloadStore, Result};

/// Bytes in all stashes of an agent, which `start` returns in one reply.
const STASHES_MAX: u64 = 24 << 20;
/// How many times larger than its changes a state must be for them to be stored apart.
const STATE_TO_CHANGES: u64 = 4;

fn size<'a>(payloads: impl IntoIterator<Item = &'a Payload>) -> u64 {
    payloads.into_iter().map(Payload::size).sum()
}

impl AgentService {
    pub(crate) async fn stash(
        &self,
        context: &CallContext,
        body: StashBody,
        directory: Option<BlobRef>,
    ) -> Result<ProgramCall> {
        let (id, store) = (context.caller.agent, self.payloads_of(context));
        let mut new = NewStash {
            fiber: body.fiber.unwrap_or_default().into(),
            number: body.number,
            state: Payload::of("{}"),
            changes: Vec::new(),
            request: 0,
            keep: texts(body.keep.unwrap_or_default()),
            changed_state: false,
            turn: None,
            directory,
        };
        if let Some(state) = &body.state {
            new.state = store.store(state).await?;
        } else {
            let list = changes::encode(&body.changes.unwrap_or_default());
            new.request = Digest::of(store.masked(&list).as_str().as_bytes()).short();
            let read = |s: &State| {
                let family = s.agents().agent(id).map_or(id, |agent| agent.family());
                (family, s.agents().stash(id, &new.fiber).cloned())
            };
            let (family, old) = self.control.read(read).await;
            if let Some(old) = &old {
                (new.state, new.changes) = (old.state.clone(), old.changes.clone());
            }
            // With any other number, the state machine answers a resend or refuses the stash.
            if new.number == old.map_or(0, |old| old.number) + 1 && list.as_str() != "[]" {
                let added = store.add_changes(family, &mut new, list).await;
                self.park_if_lost(id, "a stash", added).await?;
            }
        }
        self.check_stashes(id, &new).await?;
        if let Some(outcome) = body.turn {
            new.changed_state = outcome.changed_state == Some(true);
            new.turn = Some(self.turn_outcome(context, outcome).await?);
        }
        Ok(ProgramCall::Stash(Box::new(new)))
    }

    async fn check_stashes(&self, id: AgentId, new: &NewStash) -> Result<()> {
        let bytes = new.state.size() + size(&new.changes);
        // A stash replaces those of its sub-fibers, so the root's always fits.
        if new.fiber.is_empty() || bytes <= INLINE_MAX as u64 {
            return Ok(());
        }
        let prefix = format!("{}/", new.fiber);
        let kept = |s: &State| {
            let all = s.agents().stashes(id);
            let others = all.filter(|it| it.fiber != new.fiber && !it.fiber.starts_with(&prefix));
            size(others.flat_map(|stash| stash.payloads()))
        };
        let total = self.control.read(kept).await + bytes;
        check_size("all stashes of an agent", total, STASHES_MAX)
    }

    /// A result that its method's schema or the size limit refuses is an error of the call, so that
    /// the program can fail the turn and undo its changes.
    async fn turn_outcome(
        &self,
        context: &CallContext,
        outcome: TurnOutcome,
    ) -> Result<Result<Payload, StepError>> {
        if let Some(error) = outcome.error {
            let failure = StepError::new(Reason::StepFailed, &error.message);
            return Ok(Err(failure.with_kind(error.kind.as_deref())));
        }
        let (id, store) = (context.caller.agent, self.payloads_of(context));
        let result = outcome.result.unwrap_or_default();
        let read = |s: &State| s.agents().turn_message(id)?.call;
        if let Some(call) = self.control.read(read).await {
            self.check_reply(id, call, &store.masked(&result)).await?;
        }
        store.store(&result).await.map(Ok)
    }
}

impl PayloadStore<'_> {
    /// Loads a stash's state with its changes applied.
    pub(crate) async fn load_stash(self, stash: &StashRecord) -> Result<Json> {
        self.fold(&stash.state, &stash.changes, None).await
    }

    async fn fold(self, state: &Payload, stored: &[Payload], new: Option<Json>) -> Result<Json> {
        let (state, mut lists) = (self.load(state).await?, Vec::new());
        for list in stored {
            lists.push(self.load(list).await?);
        }
        lists.extend(new);
        if lists.is_empty() {
            return Ok(state);
        }
        let folded = prism_spawn::blocking(move || changes::apply(&state, &lists)).await;
        folded.map_err(internal)?.map_err(internal)
    }

    async fn add_changes(
        self,
        family: AgentId,
        stash: &mut NewStash,
        mut list: Json,
    ) -> Result<()> {
        // Rewritten values keep the secrets that they had, even if those were rotated since.
        let earlier = CallSecrets::default();
        let reader = PayloadStore {
            run: Some((family, &earlier)),
            ..self
        };
        let (state, pending) = (
            stash.state.size(),
            size(&stash.changes) + list.as_str().len() as u64,
        );
        let folds = pending * STATE_TO_CHANGES > state || state + pending > PAYLOAD_MAX;
        if folds {
            list = reader
                .fold(&stash.state, &stash.changes, Some(list))
                .await?;
            check_size("a state", list.as_str().len() as u64, PAYLOAD_MAX)?;
            stash.changes.clear();
        }
        while let Some(last) = stash
            .changes
            .pop_if(|last| last.size() <= 2 * list.as_str().len() as u64)
        {
            list = changes::concat(&reader.load(&last).await?, &list);
        }
        let revealed = std::mem::take(&mut *earlier.revealed.0.lock());
        let secrets = CallSecrets {
            mask: self
                .run
                .map_or(&earlier, |(_, secrets)| secrets)
                .mask
                .with(revealed),
            ..CallSecrets::default()
        };
        let writer = PayloadStore {
            run: Some((family, &secrets)),
            ..self
        };
        match writer.store(&list).await? {
            payload if folds => stash.state = payload,
            payload => stash.changes.push(payload),
        }
        Ok(())
    }
}
