//! Makes a local run wait for its turn and for memory used by other runs. Meanwhile its job exists on a node
//! with no capacity, so it can be listed, awaited and cancelled.

use std::time::Duration;

use prism_spec::JobSpec;
use prism_types::Resources;
use serde_json::Value;

use crate::LocalError;
use crate::RunObserver;
use crate::backend;
use crate::demand::RunDemand;
use crate::directory::RunDir;
use crate::node::LocalNode;
use crate::single_instance::RunTicket;

/// Interval between checks for more memory. Runs that have no memory yet poll more often.
const REBALANCE_INTERVAL: Duration = Duration::from_secs(1);

/// Checks that a job or stage needs nothing that only a server has.
///
/// # Errors
/// Fails if it uses a bucket or a workload.
pub fn check_needs_no_server(spec: &JobSpec) -> Result<(), LocalError> {
    if !spec.attached.inputs.is_empty() {
        let problem = "`inputs` needs a server, because a local run has no bucket";
        return Err(LocalError::invalid(problem)
            .next("start one with `prismd dev --bucket URL`, or upload local data with `files`"));
    }
    let mut apis = spec.attached.model_apis.iter();
    if let Some(workload) = apis.find_map(|api| api.service()) {
        let problem = format!("model_apis: {workload} names a workload, and a local run has none");
        return Err(LocalError::invalid(problem)
            .next("write the server's address, or host.prism.internal for this machine"));
    }
    if !spec.attached.services.is_empty() {
        let problem = "`services` needs a server, because a local run has no workloads to reach";
        return Err(LocalError::invalid(problem)
            .next("submit the job to the server that runs those workloads, such as `prismd dev`"));
    }
    Ok(())
}

/// Acquires a local run's share of the machine's resources.
#[derive(Debug)]
pub struct Admission<'a> {
    run_dir: &'a RunDir,
    demand: RunDemand<'a>,
    machine: Resources,
    ticket: RunTicket,
    /// The capacity granted to the run's node, or `None` while the run must wait.
    pub share: Option<Resources>,
}

impl<'a> Admission<'a> {
    /// Joins the queue and reserves a share if one is available immediately.
    ///
    /// # Errors
    /// Fails if the run's queue ticket cannot be written.
    pub async fn request(
        run_dir: &'a RunDir,
        demand: RunDemand<'a>,
        machine: Resources,
        out: &impl RunObserver,
    ) -> Result<Self, LocalError> {
        let mut admission = Self {
            run_dir,
            ticket: run_dir.enqueue(demand.specs())?,
            demand,
            machine,
            share: None,
        };
        // A node without capacity would stop the tasks that a killed run left running.
        if backend::has_running_work(&run_dir.data()) {
            admission.share = Some(admission.take_share(out).await);
        } else if admission.ticket.is_first() {
            admission.share = run_dir.try_reserve_share(&admission.demand, &machine).ok();
        }
        Ok(admission)
    }

    async fn take_share(&mut self, out: &impl RunObserver) -> Resources {
        let report = |why: &str| {
            self.run_dir.set_wait_reason(Some(why));
            out.note(why);
        };
        self.ticket.wait(report).await;
        let share = self
            .run_dir
            .reserve_share(&self.demand, self.machine, report)
            .await;
        self.run_dir.set_wait_reason(None);
        share
    }

    /// Waits until the node is granted its share or the job finishes. Call this after submitting the job.
    ///
    /// # Errors
    /// Propagates errors from `finished`.
    pub async fn wait<E>(
        &mut self,
        node: &LocalNode,
        finished: impl Future<Output = Result<(), E>>,
        out: &impl RunObserver,
    ) -> Result<(), E> {
        self.ticket.unlock_queue();
        if self.share.is_some() {
            return Ok(());
        }
        tokio::select! {
            result = finished => result,
            share = self.take_share(out) => {
                node.grant(share);
                self.share = Some(share);
                Ok(())
            }
        }
    }

    /// Grants the node memory that other runs release, and releases memory that the remaining tasks
    /// cannot use. Never returns.
    pub async fn rebalance(&mut self, node: &LocalNode) {
        let mut wanted = self.demand.peak_memory(&self.machine);
        while let Some(current) = self.share {
            tokio::time::sleep(REBALANCE_INTERVAL).await;
            let view = self.run_dir.view().unwrap_or_default();
            self.demand.set_tasks_left(|spec| tasks_left(&view, spec));
            let before = std::mem::replace(&mut wanted, self.demand.peak_memory(&self.machine));
            if wanted == before && current.memory >= self.machine.memory {
                continue;
            }
            let new_share = self
                .run_dir
                .try_reserve_share(&self.demand, &self.machine)
                .ok();
            if let Some(new_share) = new_share.filter(|new_share| new_share.memory > current.memory)
            {
                node.grant(new_share);
                self.share = Some(new_share);
            }
        }
        std::future::pending().await
    }
}

/// Counts a job's incomplete tasks in the run's view. These include failed and cancelled ones, which
/// `job retry` may restart at any time.
fn tasks_left(view: &Value, spec: &JobSpec) -> Option<u32> {
    let job = match view["stages"].as_array() {
        Some(stages) => stages.iter().find(|it| it["name"] == spec.name.as_str())?,
        None => view,
    };
    // An active sweep may get more beams at any time.
    if spec.sweep().is_some() && job["finished"].is_null() {
        return None;
    }
    let counts: prism_api::TaskCounts = crate::directory::typed(&job["counts"]).ok()?;
    let left = counts.total.saturating_sub(counts.completed);
    left.try_into().ok()
}

/// File that records why a run is waiting. The run's node does not have this information.
const WAIT_REASON_FILE: &str = "waits";

impl RunDir {
    pub(crate) fn set_wait_reason(&self, why: Option<&str>) {
        // On failure, the reason still appears on the run's own terminal.
        let _ = match why {
            Some(why) => std::fs::write(self.wait_file(), why),
            None => std::fs::remove_file(self.wait_file()),
        };
    }

    /// Path of the file that records why the run is waiting.
    pub fn wait_file(&self) -> std::path::PathBuf {
        self.dir.join(WAIT_REASON_FILE)
    }
}
