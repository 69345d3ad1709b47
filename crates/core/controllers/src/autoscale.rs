//! Chooses a workload's number of replicas from its CPU use, its requests and a job queue.

use std::collections::VecDeque;

use prism_spec::ScalePolicy;
use prism_state::{Command, State, WorkloadCommand, WorkloadRecord, wakes_on_request};
use prism_types::{InstanceRole, Millis, TimeMs, WorkloadId};

use crate::workload::is_rolling_out;

/// CPU use within this fraction of the target changes nothing.
const TOLERANCE: f64 = 0.1;

/// The current load of a workload.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct ScaleMetrics {
    /// The mean use of its ready replicas, as a percentage of their CPU limit.
    pub cpu_percent: Option<f64>,
    /// Open and held requests, over all nodes.
    pub open_requests: u32,
    /// Whether it had any request since the previous sample.
    pub active: bool,
}

/// One workload's recent demand, which the leader keeps in memory. An empty history delays
/// scaling down by one cool-down.
#[derive(Clone, Debug, Default)]
pub struct ScaleHistory {
    /// A sliding maximum: times rise and counts fall, so `scale.max` bounds the length.
    peaks: VecDeque<(TimeMs, u32)>,
    /// The number of replicas that the last call saw or requested.
    replicas: Option<u32>,
    /// When the workload last had a request, was rolling out or had no replica.
    idle_since: Option<TimeMs>,
}

impl ScaleHistory {
    /// Notes that the last command was not proposed, so that the next call can return it again
    /// without another cool-down.
    pub fn withdraw(&mut self, current_replicas: u32) {
        self.replicas = Some(current_replicas);
    }

    /// Whether requests keep a workload awake, or wake it.
    fn is_in_use(
        &mut self,
        workload: &WorkloadRecord,
        metrics: ScaleMetrics,
        idle: Millis,
        now: TimeMs,
    ) -> bool {
        let has_requests = metrics.active || metrics.open_requests > 0;
        let is_reset = has_requests || workload.replicas == 0 || is_rolling_out(workload);
        let since = self
            .idle_since
            .filter(|_| !is_reset)
            .map_or(now, |since| since.min(now));
        self.idle_since = Some(since);
        has_requests || (workload.replicas > 0 && (is_reset || now.since(since) < idle))
    }

    /// Adds a sample and returns the highest count within `window`.
    fn record(&mut self, count: u32, now: TimeMs, window: Millis) -> u32 {
        // The clock may have been set back.
        for (time, _) in &mut self.peaks {
            *time = now.min(*time);
        }
        self.peaks
            .retain(|(time, peak)| *peak > count && now.since(*time) < window);
        self.peaks.push_back((now, count));
        self.peaks.front().map_or(count, |(_, peak)| *peak)
    }
}

/// Returns the command that scales a workload, if one is due.
///
/// Changes are one cool-down apart, except for waking, sleeping and growth in open requests. Scaling
/// down follows the highest demand of the last cool-down, and waits for a rollout to finish. It
/// stops at a replica that is known to have a database outside volumes.
pub fn autoscale(
    state: &State,
    id: WorkloadId,
    metrics: ScaleMetrics,
    history: &mut ScaleHistory,
    now: TimeMs,
) -> Option<Command> {
    let workload = state.workload(id)?;
    let is_scalable = !workload.stopped && !workload.deleting && !workload.policy.per_node;
    let Some(policy) = workload.policy.scale.as_ref().filter(|_| is_scalable) else {
        *history = ScaleHistory::default();
        return None;
    };
    let current = workload.replicas;
    if history.replicas.replace(current) != Some(current) {
        history.record(current, now, policy.cooldown);
    }
    let limit = |count: u32| count.max(policy.min).min(policy.max);
    let (mut wanted, mut message) =
        demand(state, workload, policy, metrics).unwrap_or((current, String::new()));
    let wakes = wakes_on_request(&workload.policy, state.workload_spec(id)?);
    let is_in_use = wakes && history.is_in_use(workload, metrics, policy.idle, now);
    if is_in_use && wanted == 0 {
        (wanted, message) = (1, "it has recent requests".to_owned());
    }
    let wanted = limit(wanted);
    let has_backlog = wanted > current
        && request_demand(policy, metrics).is_some_and(|(count, _)| count >= wanted);
    let peak = history.record(wanted, now, policy.cooldown);
    let is_cooling_down = workload.scaled <= now && now.since(workload.scaled) < policy.cooldown;
    let replicas = if limit(current) != current {
        message = format!("scale allows {} to {} replicas", policy.min, policy.max);
        limit(current)
    } else if wakes && !is_in_use && current > 0 && policy.queue.is_none() {
        message = format!("it had no request for {}", policy.idle);
        0
    } else if is_cooling_down && current > 0 && !has_backlog {
        return None;
    } else if wanted > current {
        wanted
    } else if peak < current && !is_rolling_out(workload) {
        peak
    } else {
        return None;
    };
    let replicas = replicas.max(state.replicas_for_databases(id).min(limit(current)));
    if replicas == current {
        return None;
    }
    history.replicas = Some(replicas);
    Some(Command::Workload(WorkloadCommand::Autoscale {
        id,
        replicas,
        message,
    }))
}

/// The highest count that any metric requires, with an explanation.
fn demand(
    state: &State,
    workload: &WorkloadRecord,
    policy: &ScalePolicy,
    metrics: ScaleMetrics,
) -> Option<(u32, String)> {
    let by_queue = policy.queue.as_ref().map(|queue| {
        let (job, target) = (&queue.job, queue.per_replica.max(1));
        let tasks = state.queue_length(&workload.namespace, job);
        let count = u32::try_from(tasks.div_ceil(u64::from(target))).unwrap_or(u32::MAX);
        (
            count,
            format!("{job} has {tasks} unfinished tasks, and the target is {target} per replica"),
        )
    });
    let by_cpu = policy.cpu.map(|target| {
        let Some(used) = metrics
            .cpu_percent
            .filter(|used| used.is_finite() && *used >= 0.0)
        else {
            return (workload.replicas, "CPU use is unknown".to_owned());
        };
        let count = cpu_demand(state, workload, used / f64::from(target.max(1)));
        (
            count,
            format!("CPU use is {used:.0}%, and the target is {target}%"),
        )
    });
    by_cpu
        .into_iter()
        .chain(by_queue)
        .chain(request_demand(policy, metrics))
        .max_by_key(|(count, _)| *count)
}

fn request_demand(policy: &ScalePolicy, metrics: ScaleMetrics) -> Option<(u32, String)> {
    let (open, target) = (metrics.open_requests, policy.requests?.max(1));
    let message = format!("{open} requests are open, and the target is {target} per replica");
    Some((open.div_ceil(target), message))
}

/// Replicas that are not ready count as idle when scaling up and as on target when scaling down,
/// so that they cause neither.
fn cpu_demand(state: &State, workload: &WorkloadRecord, ratio: f64) -> u32 {
    let current = workload.replicas;
    if (ratio - 1.0).abs() <= TOLERANCE {
        return current;
    }
    let ready = state
        .instances_of(workload.id)
        .filter(|i| i.role == InstanceRole::Replica && i.is_ready())
        .take(current as usize)
        .count() as u32;
    let load = f64::from(ready) * ratio;
    // An idle program still uses a little CPU, which must not prevent scaling to zero.
    let needed = if load < TOLERANCE {
        0
    } else {
        load.ceil() as u32
    };
    if ratio > 1.0 {
        needed.max(current)
    } else {
        needed + (current - ready)
    }
}
