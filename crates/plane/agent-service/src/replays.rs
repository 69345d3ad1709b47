//! Holds the calls that conflict with recorded steps which their run has yet to request.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use prism_agents::{
    AgentCommand, Caller, Digest, ProgramCall, ReplayOptions, ReplayRule, ReplayStage,
    ReplayTracker, ReplayUpdate, ReplayVerdict, Text,
};
use prism_api::agent::StepCall;
use prism_state::{DataFormat, State};
use prism_types::{AgentId, Backoff, TimeMs};
use tokio::time::Instant;

use crate::long_poll::POLL_MAX;
use crate::{AgentService, Result};

const RECHECK_BACKOFF: Backoff = Backoff::from_millis(2, 250);
/// Short, because the host blocks steps that write meanwhile.
const STASH_HOLD: Duration = Duration::from_secs(1);

#[derive(Debug)]
struct TrackedRun {
    tracker: ReplayTracker,
    committed: ReplayStage,
    /// Whether the data format allowed checks when the run made its first call.
    checks: bool,
    created: Instant,
}

type SharedRun = Arc<Mutex<TrackedRun>>;

/// The replays of the runs that have called this leader.
#[derive(Debug, Default)]
pub(crate) struct TrackedRuns {
    runs: HashMap<(AgentId, u64), SharedRun>,
    /// The number of runs at which to forget those that have ended.
    prune_at: usize,
}

/// Whether the data format has replay checks, cancellations and reports about files.
pub(crate) fn has_replay_format(state: &State) -> bool {
    state.data_format() >= DataFormat::Volumes
}

/// The features that `start` reports. A host without them drops the field.
pub(crate) fn features(state: &State) -> Vec<String> {
    Vec::from_iter(has_replay_format(state).then(|| "replay".to_owned()))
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
        let checks = has_replay_format(state);
        let run = self.runs.entry(key).or_insert_with(|| {
            Arc::new(Mutex::new(TrackedRun {
                tracker: ReplayTracker::new(state.agents(), agent, checks),
                committed: agent.replay_stage(),
                checks,
                created: Instant::now(),
            }))
        });
        Some(run.clone())
    }
}

impl AgentService {
    /// `None` for a run that is not current, whose calls the state refuses.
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

    /// Records the version that a run gave to `start`, and notes which features it is told of.
    pub(crate) async fn start_replay(&self, caller: Caller, version: Option<&str>) -> Result<()> {
        if version.is_some() || caller.instance.is_none() {
            let digest = version.map_or(0, |text| Digest::of(text.as_bytes()).short() as u32);
            self.update_replay(caller, ReplayUpdate::Version(digest))
                .await?;
        }
        self.tracked_run(caller).await;
        Ok(())
    }

    /// Returns whether the call may be proposed. Otherwise it is held and must be repeated.
    pub(crate) async fn check_replay(
        &self,
        caller: Caller,
        call: &mut ProgramCall,
    ) -> Result<bool> {
        let Some(run) = self.tracked_run(caller).await else {
            return Ok(true);
        };
        let checks = run.lock().checks;
        if let (ProgramCall::Begin(begin), false) = (&mut *call, checks) {
            begin.replay.rule = ReplayRule::Undeclared;
        }
        let (deadline, mut delay) = (
            Instant::now() + hold_limit(caller, call),
            RECHECK_BACKOFF.first,
        );
        loop {
            if run.lock().tracker.admit(call) {
                break;
            }
            let judge = |s: &State| {
                let mut run = run.lock();
                let now = TimeMs(run.created.elapsed().as_millis() as u64);
                run.tracker.judge(s.agents(), call, now)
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
        let stage = run.lock().tracker.stage();
        let committed = run.lock().committed;
        if stage > committed {
            self.update_replay(caller, ReplayUpdate::Stage(stage))
                .await?;
            run.lock().committed = stage;
        }
        Ok(true)
    }

    async fn update_replay(&self, caller: Caller, update: ReplayUpdate) -> Result<()> {
        let command = AgentCommand::Program(caller, ProgramCall::Replay(update));
        Box::pin(self.propose(command)).await.map(drop)
    }
}

/// A host must release its writer permit between tries, because recorded steps need it to replay.
fn hold_limit(caller: Caller, call: &ProgramCall) -> Duration {
    match call {
        _ if caller.instance.is_none() => POLL_MAX,
        ProgramCall::Begin(begin) if begin.writes == Some(true) => Duration::ZERO,
        ProgramCall::Stash(_) => STASH_HOLD,
        _ => POLL_MAX,
    }
}
