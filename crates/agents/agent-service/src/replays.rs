//! Checks that a restarted agent program replays the steps in its journal. A call that conflicts
//! with a recorded step that has not been replayed yet is held (delayed) and checked again.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use prism_agents::{
    AgentCommand, Caller, Digest, ProgramCall, ReplayOptions, ReplayRule, ReplayStage,
    ReplayTracker, ReplayUpdate, ReplayVerdict, StepRecord, Text,
};
use prism_api::agent::StepCall;
use prism_protocol::{HostCall, HostRequest};
use prism_state::{DataFormat, State};
use prism_types::{AgentId, Backoff, TimeMs};
use tokio::time::Instant;

use crate::long_poll::POLL_MAX;
use crate::{AgentService, CallContext, Result};

const RECHECK_BACKOFF: Backoff = Backoff::from_millis(2, 250);
/// Maximum delay of a `stash` call. It is short because the agent's host blocks writing steps in the meantime.
const STASH_DELAY_MAX: Duration = Duration::from_secs(1);

#[derive(Debug)]
struct TrackedRun {
    tracker: ReplayTracker,
    committed_stage: ReplayStage,
    /// Whether the cluster's data format supported replay checks at the run's first call.
    checks_enabled: bool,
    created: Instant,
}

type SharedRun = Arc<Mutex<TrackedRun>>;

/// Replay progress of the agent runs that have called this leader, by agent ID and fencing token.
#[derive(Debug, Default)]
pub(crate) struct TrackedRuns {
    runs: HashMap<(AgentId, u64), SharedRun>,
    /// The map size at which finished runs are next removed.
    prune_at: usize,
}

/// Whether the cluster's data format supports replay checks, cancellations and file reports.
pub(crate) fn has_replay_format(state: &State) -> bool {
    state.data_format() >= DataFormat::Volumes
}

/// The optional features that the response to `start` advertises. An agent host that lacks them drops the field.
pub(crate) fn features(state: &State, context: &CallContext) -> Vec<String> {
    let features = [
        ("replay", has_replay_format(state)),
        ("queries", has_replay_format(state)),
        ("turns", has_turn_format(state) && !context.has_older_host),
        ("forks", has_turn_format(state) && !context.has_older_host),
    ];
    let supported = features
        .into_iter()
        .filter(|(_, is_supported)| *is_supported);
    Vec::from_iter(supported.map(|(name, _)| name.to_owned()))
}

/// Whether the cluster's data format supports turns and encrypted values.
pub(crate) fn has_turn_format(state: &State) -> bool {
    state.data_format() >= DataFormat::Turns
}

pub(crate) fn options(step: &StepCall) -> ReplayOptions {
    let labels =
        |all: &Vec<String>| Vec::from_iter(all.iter().map(|label| Text::from(label.as_str())));
    ReplayOptions {
        rule: match step.skippable {
            Some(true) => ReplayRule::Skippable,
            Some(false) => ReplayRule::Required,
            None => ReplayRule::Undeclared,
        },
        patch: step.patch.then_some(true),
        defined: step.defined.as_ref().map(labels),
        inserted: false,
        skipped: None,
    }
}

impl TrackedRuns {
    fn track(&mut self, state: &State, key: (AgentId, u64)) -> Option<SharedRun> {
        let current = |(id, fence): (AgentId, u64)| {
            let agent = state.agents().agent(id);
            agent.filter(|agent| agent.fence == fence && agent.run.is_some())
        };
        let agent = current(key)?;
        if self.runs.len() >= self.prune_at {
            self.runs.retain(|key, _| current(*key).is_some());
            self.prune_at = 2 * self.runs.len() + 1;
        }
        let checks_enabled = has_replay_format(state);
        let run = self.runs.entry(key).or_insert_with(|| {
            Arc::new(Mutex::new(TrackedRun {
                tracker: ReplayTracker::new(state.agents(), agent, checks_enabled),
                committed_stage: agent.replay_stage(),
                checks_enabled,
                created: Instant::now(),
            }))
        });
        Some(run.clone())
    }
}

impl AgentService {
    /// Returns the caller's replay state, creating it if needed. `None` if the run is not the
    /// agent's current one; the state machine rejects its calls.
    async fn tracked_run(&self, caller: Caller) -> Option<SharedRun> {
        let key = (caller.agent, caller.fence);
        let known = self.replays.lock().runs.get(&key).cloned();
        match known {
            Some(run) => Some(run),
            None => {
                self.control
                    .read(|s| self.replays.lock().track(s, key))
                    .await
            }
        }
    }

    /// Records the program version passed to `start` and begins tracking the run, which fixes
    /// whether its replay is checked.
    pub(crate) async fn start_replay(&self, caller: Caller, version: Option<&str>) -> Result<()> {
        if version.is_some() || caller.instance.is_none() {
            let digest = version.map_or(0, |text| Digest::of(text.as_bytes()).short() as u32);
            self.update_replay(caller, ReplayUpdate::Version(digest))
                .await?;
        }
        self.tracked_run(caller).await;
        Ok(())
    }

    /// Waits until the call is consistent with the replay and may be proposed to the state machine.
    /// Returns `false` on timeout, after which the caller must retry.
    pub(crate) async fn check_replay(
        &self,
        caller: Caller,
        call: &mut ProgramCall,
    ) -> Result<bool> {
        let Some(run) = self.tracked_run(caller).await else {
            return Ok(true);
        };
        let checks_enabled = run.lock().checks_enabled;
        if let (ProgramCall::Begin(begin), false) = (&mut *call, checks_enabled) {
            begin.replay.rule = ReplayRule::Undeclared;
        }
        let (deadline, mut delay) = (
            Instant::now() + max_call_delay(caller, call),
            RECHECK_BACKOFF.first,
        );
        loop {
            if run.lock().tracker.admit(call) {
                break;
            }
            let judge = |s: &State| {
                let mut run = run.lock();
                let now = TimeMs(run.created.elapsed().as_millis() as u64);
                run.tracker.check_divergence(s.agents(), call, now)
            };
            match self.control.read(judge).await {
                ReplayVerdict::Proceed => break,
                ReplayVerdict::Hold => {}
                ReplayVerdict::Report(update) => self.update_replay(caller, update).await?,
            }
            if Instant::now() >= deadline {
                return Ok(false);
            }
            tokio::time::sleep(delay).await;
            delay = RECHECK_BACKOFF.after(delay);
        }
        self.commit_stage(caller, &run).await?;
        Ok(true)
    }

    /// Returns the record of each named step that the run's host may replay alone.
    pub(crate) async fn prefetchable_steps(
        &self,
        caller: Caller,
        names: &[String],
    ) -> Result<Vec<Option<Arc<StepRecord>>>> {
        let Some(run) = self.tracked_run(caller).await else {
            return Ok(vec![None; names.len()]);
        };
        let select = |s: &State| {
            let tracker = &mut run.lock().tracker;
            Vec::from_iter(names.iter().map(|name| tracker.prefetch(s.agents(), name)))
        };
        let steps = self.control.read(select).await;
        // The next leader must know that it has not seen the whole replay.
        self.commit_stage(caller, &run).await?;
        Ok(steps)
    }

    /// Takes a host's report of the steps that it has replayed alone, before its call is judged.
    pub(crate) async fn note_replayed(&self, caller: Caller, request: &HostRequest) {
        match &request.replayed {
            Some(names) if !names.is_empty() => {
                if let Some(run) = self.tracked_run(caller).await {
                    for name in names {
                        run.lock().tracker.note_replayed(name);
                    }
                }
            }
            // The host's own calls may have been sent before the program started.
            None if matches!(request.call, HostCall::Program(_)) => {
                let key = (caller.agent, caller.fence);
                let known = self.replays.lock().runs.get(&key).cloned();
                if let Some(run) = known {
                    run.lock().tracker.forget_prefetched();
                }
            }
            _ => {}
        }
    }

    async fn commit_stage(&self, caller: Caller, run: &SharedRun) -> Result<()> {
        let stage = run.lock().tracker.stage();
        let committed_stage = run.lock().committed_stage;
        if stage > committed_stage {
            self.update_replay(caller, ReplayUpdate::Stage(stage))
                .await?;
            run.lock().committed_stage = stage;
        }
        Ok(())
    }

    /// Whether the run has requested every recorded step, so that no new step can diverge.
    pub(crate) async fn has_replayed_all(&self, caller: Caller) -> bool {
        let run = self.tracked_run(caller).await;
        run.is_some_and(|run| !run.lock().tracker.has_unvisited())
    }

    async fn update_replay(&self, caller: Caller, update: ReplayUpdate) -> Result<()> {
        let command = AgentCommand::Program(caller, ProgramCall::Replay(update));
        Box::pin(self.propose(command)).await.map(drop)
    }
}

/// How long a call may be delayed. A writing step returns at once, so that its host releases the
/// writer permit that recorded steps need in order to replay.
fn max_call_delay(caller: Caller, call: &ProgramCall) -> Duration {
    match call {
        _ if caller.instance.is_none() => POLL_MAX,
        ProgramCall::Begin(begin) if begin.writes == Some(true) => Duration::ZERO,
        ProgramCall::Stash(_) => STASH_DELAY_MAX,
        _ => POLL_MAX,
    }
}
