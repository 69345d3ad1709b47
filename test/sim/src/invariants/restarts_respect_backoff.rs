//! Invariant: a worker waits at least 100 ms before a restart, and twice as long after each further
//! short run, up to a minute.

use std::collections::BTreeMap;

use prism_lifecycle::{Effect, Input, ObservedRun};
use prism_spec::RestartMode;
use prism_types::{BootMs, DesiredState, InstanceId};

use crate::sim::Sim;

const FIRST_DELAY: u64 = 100;
const MAX_DELAY: u64 = 60_000;
/// A run of this many milliseconds resets the delay.
const STABLE_RUN: u64 = 10_000;

#[derive(Debug, Default)]
struct RunHistory {
    started: u64,
    last_delay: u64,
    not_before: u64,
}

/// A lower bound for the next start of each restartable instance on one worker.
#[derive(Debug, Default)]
pub struct BackoffLedger(BTreeMap<InstanceId, RunHistory>);

impl BackoffLedger {
    /// Records exits. A stop by the leader clears the history.
    pub fn on_input(&mut self, input: &Input, now: BootMs) {
        match input {
            Input::Order(order) if order.desired != DesiredState::Running => {
                _ = self.0.remove(&order.id)
            }
            Input::Wanted(wanted) => self.0.retain(|id, _| wanted.contains(id)),
            Input::Observed {
                id,
                run: ObservedRun::Exited(report),
            } => {
                let Some(history) = self.0.get_mut(id) else {
                    return;
                };
                if report.wall.0.max(now.0.saturating_sub(history.started)) >= STABLE_RUN {
                    history.last_delay = 0;
                }
                history.last_delay = (history.last_delay * 2).clamp(FIRST_DELAY, MAX_DELAY);
                history.not_before = now.0 + history.last_delay;
            }
            _ => {}
        }
    }

    /// A pending delay outlasts a daemon restart, but is stored as a wall time. Later delays may
    /// start over, because a stable run may have exited in the meantime.
    pub fn on_recovery(&mut self, clock_may_jump: bool) {
        if clock_may_jump {
            self.0.clear();
        }
        for history in self.0.values_mut() {
            history.last_delay = 0;
        }
    }

    /// Checks the time of a start.
    pub fn check_effect(&mut self, sim: &mut Sim, effect: &Effect, now: BootMs) {
        let id = match effect {
            Effect::Start(request) if request.spec.restart.policy != RestartMode::Never => {
                request.id
            }
            // The run ended unobserved, and may have been stable.
            Effect::Drift(report) => {
                self.0.remove(&report.instance);
                return;
            }
            _ => return,
        };
        let history = self.0.entry(id).or_default();
        history.started = now.0;
        match history.last_delay {
            0 => {}
            FIRST_DELAY => sim.sometimes("an instance restarted after an exit"),
            _ => sim.sometimes("an instance restarted after a longer backoff"),
        }
        if now.0 < history.not_before {
            let early = history.not_before - now.0;
            sim.check(
                "restarts_respect_backoff",
                Err(format!("instance {id} restarted {early} ms early")),
            );
        }
    }
}
