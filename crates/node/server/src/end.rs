//! Stops a node's workloads without a leader or a worker. Used by `prismd end`, and by a daemon
//! that stops its workloads on exit.
//!
//! The stop order is read from the node's files, and each run gets its own stop request. This
//! therefore covers all engines and works with the supervisor of an earlier release.

mod engines;
mod plan;

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use prism_runtime::Runtime;
use prism_types::{InstanceId, Millis};

use engines::NodeEngines;
use plan::StopPlan;

const MIN_POLL: Duration = Duration::from_millis(5);
const MAX_POLL: Duration = Duration::from_millis(250);
/// How long a workload may take to stop before a progress message is printed.
const REPORT_AFTER: Duration = Duration::from_secs(1);
/// The time that a killed instance has to exit.
const KILL_WAIT: Duration = Duration::from_secs(60);

pub(crate) type EndResult<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// Settings of [`end_workloads`].
#[derive(Clone, Copy)]
pub struct EndOptions<'a> {
    /// Whether to include Docker containers and libvirt VMs.
    pub external: bool,
    /// Whether to delete those containers and VMs afterwards.
    pub remove: bool,
    /// Once set, the remaining workloads are killed.
    pub force_kill: &'a AtomicBool,
    /// Receives progress messages.
    pub report: &'a (dyn Fn(&str) + Sync),
    /// Receives problems that do not prevent the stop.
    pub warn: &'a (dyn Fn(&str) + Sync),
}

prism_types::opaque_debug!(EndOptions<'_>);

/// Stops the workloads in `data`, dependents first, each with its whole grace period. Returns how
/// many ran outside the supervisor. The caller stops the supervisor and the proxy afterwards. Blocks.
///
/// # Errors
/// If an engine is unreachable or an instance does not exit. The others are still stopped.
pub fn end_workloads(
    data: &Path,
    supervisor: Option<&dyn Runtime>,
    options: EndOptions<'_>,
) -> Result<usize, String> {
    let run = move || -> Result<usize, String> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(|e| e.to_string())?;
        runtime.block_on(async {
            let plan = StopPlan::load(data, options.warn);
            let mut engines = NodeEngines::open(data, supervisor, options.external).await;
            stop_in_order(&plan, &mut engines, options).await;
            engines.close(options.remove).await
        })
    };
    // The caller may already be inside a runtime.
    let ended = std::thread::scope(|scope| scope.spawn(run).join());
    ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

async fn stop_in_order(plan: &StopPlan, engines: &mut NodeEngines<'_>, options: EndOptions<'_>) {
    let started = Instant::now();
    let mut signalled: BTreeMap<InstanceId, (Instant, Millis)> = BTreeMap::new();
    let (mut reported, mut stuck) = (BTreeSet::new(), BTreeSet::new());
    loop {
        let mut running = engines.running(plan).await;
        running.retain(|id| !stuck.contains(id));
        if running.is_empty() {
            return;
        }
        if signalled.is_empty() {
            engines.stop_other_runs(plan);
        }
        let is_forced = options.force_kill.load(Ordering::Relaxed);
        let due = if is_forced {
            running
        } else {
            plan.next_to_stop(running)
        };
        for id in due {
            let grace = if is_forced { Millis(0) } else { plan.grace(id) };
            let Some((since, _)) = signalled
                .get(&id)
                .copied()
                .filter(|(_, sent_grace)| *sent_grace == grace)
            else {
                if is_forced {
                    (options.report)(&format!("killing {}", plan.label(id)));
                }
                engines.stop(plan, id, grace).await;
                signalled.insert(id, (Instant::now(), grace));
                continue;
            };
            if since.elapsed() > Duration::from_millis(grace.0) + KILL_WAIT {
                engines.errors.push(format!(
                    "{} is still running after it was killed",
                    plan.label(id)
                ));
                stuck.insert(id);
            } else if since.elapsed() > REPORT_AFTER && reported.insert(plan.label(id)) {
                (options.report)(&format!(
                    "waiting up to {grace} for {} to stop",
                    plan.label(id)
                ));
            }
        }
        tokio::time::sleep((started.elapsed() / 4).clamp(MIN_POLL, MAX_POLL)).await;
    }
}
