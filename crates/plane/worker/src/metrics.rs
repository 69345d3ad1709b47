//! Scans the output of running beams for their sweep's early-stopping metric or objective.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use prism_protocol::{Stream, TaskMetric};
use prism_spec::{MetricScanner, SweepWork};
use prism_types::TaskRef;
use serde::{Deserialize, Serialize};

use crate::logs;

/// Bytes read of one task in one round.
const ROUND: usize = 256 << 10;
/// Between two reports of a metric that only people look at: each is a commit.
const SHOWN_EVERY: Duration = Duration::from_secs(1);

/// What the beams of a sweep are to print.
#[derive(Debug, Default, Serialize, Deserialize)]
#[doc(hidden)]
pub struct ExpectedMetrics {
    pub objective: Option<String>,
    /// The metric of its early stop, if that is another.
    pub rule: Option<String>,
    /// The line with the metric of its early stop at which the first rung is.
    pub first_rung: Option<u32>,
    /// The task that is no beam.
    pub aggregate: Option<u32>,
}

impl ExpectedMetrics {
    pub(crate) fn of(sweep: &SweepWork) -> Self {
        let objective = sweep.objective.as_ref().map(|o| o.metric.clone());
        let rule = sweep.watched().map(|(metric, _)| metric.to_owned());
        Self {
            rule: rule.filter(|rule| Some(rule) != objective.as_ref()),
            objective,
            first_rung: sweep.early_stop.as_ref().map(|rule| rule.halving().first),
            aggregate: sweep.aggregate_index(),
        }
    }
}

struct WatchedTask {
    /// When it is looked at next, unless a rule wants every line.
    due: Option<Instant>,
    dir: PathBuf,
    offset: u64,
    scanner: MetricScanner,
}

/// The tasks that are watched.
#[derive(Default)]
pub(crate) struct Watcher(BTreeMap<TaskRef, WatchedTask>);

impl Watcher {
    /// Watches a task from its first byte.
    pub(crate) fn add(&mut self, task: TaskRef, dir: PathBuf, sweep: &SweepWork) {
        let Some((metric, _)) = sweep.watched() else {
            return;
        };
        self.0.insert(
            task,
            WatchedTask {
                due: sweep
                    .early_stop
                    .is_none()
                    .then(|| Instant::now() + SHOWN_EVERY),
                dir,
                offset: 0,
                scanner: MetricScanner::new(metric),
            },
        );
    }

    /// Stops watching a task.
    pub(crate) fn remove(&mut self, task: TaskRef) {
        self.0.remove(&task);
    }

    /// Whether nothing is watched.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Reads what is new. Blocking, bounded per task.
    pub(crate) fn round(&mut self) -> Vec<TaskMetric> {
        let mut found = Vec::new();
        for (task, w) in &mut self.0 {
            if w.due.is_some_and(|due| due > Instant::now()) {
                continue;
            }
            let chunk = match logs::read(&w.dir, Stream::Stdout, w.offset, ROUND) {
                Ok(chunk) => chunk,
                Err(e) => {
                    tracing::warn!(?task, error = %e, "could not read a beam's output for its metric; trying again");
                    continue;
                }
            };
            w.offset = chunk.offset + chunk.data.len() as u64;
            let mut metrics = w.scanner.feed(&chunk.data);
            if let Some(due) = &mut w.due {
                metrics.drain(..metrics.len().saturating_sub(1));
                if chunk.data.len() < ROUND {
                    *due = Instant::now() + SHOWN_EVERY;
                }
            }
            for metric in metrics {
                found.push(TaskMetric {
                    task: *task,
                    step: metric.step,
                    value: metric.value,
                    line: metric.line,
                });
            }
        }
        found
    }
}
