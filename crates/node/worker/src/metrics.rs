//! Scans the output of running beams (sweep trials) for their sweep's early-stopping metric or objective.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use prism_protocol::{Stream, TaskMetric};
use prism_spec::{JobSpec, MetricPattern, MetricScanner};
use prism_types::TaskRef;
use serde::{Deserialize, Serialize};

use crate::logs;

/// Maximum bytes read from one task in each poll.
const POLL_BYTES_MAX: usize = 256 << 10;
/// Minimum interval between reports of a metric that is only displayed. Each report costs a commit.
const DISPLAY_INTERVAL: Duration = Duration::from_secs(1);

/// The metrics that a sweep's beams should print.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[doc(hidden)]
pub struct ExpectedMetrics {
    pub objective: Option<String>,
    /// The early-stopping metric, if it differs from the objective.
    pub rule: Option<String>,
    /// The number of metric lines after which a beam reaches the first rung (checkpoint) of successive halving.
    pub first_rung: Option<u32>,
    /// The index of the aggregate task, which is not a beam.
    pub aggregate: Option<u32>,
    /// Whether the totals of a beam's model calls are added to its result.
    #[serde(default)]
    pub has_model_apis: bool,
    /// The regular expression that reads the objective from text.
    #[serde(default)]
    pub pattern: Option<String>,
}

impl ExpectedMetrics {
    /// Returns `None` for a job that is not a sweep.
    pub(crate) fn of(spec: &JobSpec) -> Option<Self> {
        let sweep = spec.sweep()?;
        let objective = sweep.objective.as_ref().map(|o| o.metric.clone());
        let rule = sweep.tracked_metric().map(|(metric, _)| metric.to_owned());
        Some(Self {
            rule: rule.filter(|rule| Some(rule) != objective.as_ref()),
            objective,
            first_rung: sweep.early_stop.as_ref().map(|rule| rule.halving().first),
            aggregate: sweep.aggregate_index(),
            has_model_apis: !spec.attached.model_apis.is_empty(),
            pattern: spec.project.metric_pattern.clone(),
        })
    }

    /// The objective's pattern, which was validated on submission.
    pub(crate) fn objective_pattern(&self) -> Option<MetricPattern> {
        MetricPattern::new(self.pattern.as_ref()?).ok()
    }
}

struct WatchedTask {
    /// The next poll time. `None` if an early-stopping rule needs every line.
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
    pub(crate) fn add(&mut self, task: TaskRef, dir: PathBuf, spec: &JobSpec) {
        let Some(sweep) = spec.sweep() else { return };
        let Some((metric, _)) = sweep.tracked_metric() else {
            return;
        };
        self.0.insert(
            task,
            WatchedTask {
                due: sweep
                    .early_stop
                    .is_none()
                    .then(|| Instant::now() + DISPLAY_INTERVAL),
                dir,
                offset: 0,
                scanner: spec.metric_scanner(metric),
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

    /// Scans new output for metrics. Blocking, with a bounded read per task.
    pub(crate) fn poll(&mut self) -> Vec<TaskMetric> {
        let mut found = Vec::new();
        for (task, watched) in &mut self.0 {
            if watched.due.is_some_and(|due| due > Instant::now()) {
                continue;
            }
            let chunk = match logs::read(
                &watched.dir,
                Stream::Stdout,
                watched.offset,
                POLL_BYTES_MAX,
            ) {
                Ok(chunk) => chunk,
                Err(e) => {
                    tracing::warn!(?task, error = %e, "could not read a beam's output for its metric; trying again");
                    continue;
                }
            };
            watched.offset = chunk.offset + chunk.data.len() as u64;
            let mut metrics = watched.scanner.feed(&chunk.data);
            if let Some(due) = &mut watched.due {
                metrics.drain(..metrics.len().saturating_sub(1));
                if chunk.data.len() < POLL_BYTES_MAX {
                    *due = Instant::now() + DISPLAY_INTERVAL;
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
