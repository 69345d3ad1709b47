//! Reads an agent's steps and stashes, whether they are in memory or archived.

use std::collections::BTreeMap;
use std::sync::Arc;

use prism_agents::{AgentRecord, BlobRef, JournalArchive, ReplayRule, StepRecord};
use prism_api::agent::{HistoryEntry, OutsideWorkView, StartReply, StashView};
use prism_state::State;
use prism_types::{AgentId, Name, Reason, Rejection};

use crate::service::find;
use crate::{AgentService, CallContext, Result, views};

impl AgentService {
    /// All steps of an agent, in no particular order.
    pub async fn steps(&self, id: AgentId) -> Result<Vec<Arc<StepRecord>>> {
        let in_memory = |s: &State| {
            find(s, id).map(|agent| (agent.clone(), Vec::from_iter(s.agents().steps(id).cloned())))
        };
        let (agent, mut steps) = self.control.read(in_memory).await?;
        for blob in &agent.archives {
            steps.extend(self.read_archive(&agent.namespace, *blob).await?.steps);
        }
        Ok(steps)
    }

    /// An agent and its stashes by fiber, as of one commit.
    pub async fn stashes(
        &self,
        id: AgentId,
    ) -> Result<(Arc<AgentRecord>, BTreeMap<String, StashView>)> {
        self.stashes_for(id, None).await
    }

    async fn stashes_for(
        &self,
        id: AgentId,
        context: Option<&CallContext>,
    ) -> Result<(Arc<AgentRecord>, BTreeMap<String, StashView>)> {
        let in_memory = |s: &State| {
            find(s, id).map(|agent| {
                (
                    agent.clone(),
                    Vec::from_iter(s.agents().stashes(id).cloned()),
                )
            })
        };
        let (agent, mut records) = self.control.read(in_memory).await?;
        for blob in &agent.archives {
            records.extend(self.read_archive(&agent.namespace, *blob).await?.stashes);
        }
        let store = context.map_or(self.payloads(&agent.namespace), |it| self.payloads_of(it));
        let mut stashes = BTreeMap::new();
        for stash in records {
            let state = store.load_stash(&stash).await?;
            stashes.insert(
                stash.fiber.to_string(),
                StashView {
                    number: stash.number,
                    state,
                },
            );
        }
        Ok((agent, stashes))
    }

    /// The state that the run with this fence recovers from.
    pub async fn start_reply(&self, context: &CallContext, fence: u64) -> Result<StartReply> {
        let id = context.caller.agent;
        let (agent, stashes) = self.stashes_for(id, Some(context)).await?;
        let input = self
            .payloads(&agent.namespace)
            .load_optional(agent.input.as_deref())
            .await?;
        // One read, so that a step that finishes meanwhile is in one of the two lists.
        let read = |s: &State| Vec::from_iter(s.agents().steps(id).cloned());
        let steps = self.control.read(read).await;
        let open = steps.iter().filter(|step| step.is_open());
        let open_steps = Vec::from_iter(open.map(|step| views::step(step, None)));
        let queries = agent.queries.iter().flat_map(|names| names.iter());
        Ok(StartReply {
            features: self
                .control
                .read(|s| crate::replays::features(s, context))
                .await,
            open_steps,
            history: history(&steps),
            queries: Vec::from_iter(queries.map(ToString::to_string)),
            name: agent.name.to_string(),
            namespace: agent.namespace.to_string(),
            fence,
            entry: agent
                .entry
                .as_ref()
                .and_then(|child| child.entry.as_deref())
                .map(str::to_owned),
            input: input.unwrap_or_default(),
            cancelled: agent.state() == prism_agents::AgentState::Cancelling,
            outside_work: self.control.read(|s| outside_work(s, id)).await,
            stashes,
        })
    }

    pub(crate) async fn read_archive(
        &self,
        namespace: &Name,
        blob: BlobRef,
    ) -> Result<JournalArchive> {
        let bytes = self.control.blobs().get_archive(namespace, blob).await?;
        JournalArchive::decode(&bytes).map_err(|error| Rejection::new(Reason::Lost, error.message))
    }
}

fn outside_work(state: &State, id: AgentId) -> Vec<OutsideWorkView> {
    Vec::from_iter(state.agents().outside_work(id).map(|work| OutsideWorkView {
        key: work.key.to_string(),
        note: work.note.to_string(),
        fiber: work.fiber.to_string(),
    }))
}

fn history(steps: &[Arc<StepRecord>]) -> Vec<HistoryEntry> {
    let finished = steps.iter().filter(|step| step.has_outcome());
    let mut entries = Vec::from_iter(finished.map(|step| HistoryEntry {
        name: step.name.to_string(),
        sequence: step.sequence.unwrap_or_default(),
        cancelled: step.is_withdrawn(),
        skippable: matches!(step.replay.rule, ReplayRule::Skippable | ReplayRule::Waived),
    }));
    entries.sort_unstable_by_key(|entry| entry.sequence);
    entries
}
