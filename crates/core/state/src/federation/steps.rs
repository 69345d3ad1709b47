//! Derives the work that the leader owes to other clusters. Nothing here is stored, so a new
//! leader continues where the previous one stopped.

use core::time::Duration;

use prism_types::{Name, TimeMs};

use super::{CopyKey, CopyRecord, FederationCommand, RemoteRun};
use crate::{Job, State};

/// The next call to make for a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyStep {
    /// Submit the job, unless the cluster already has it.
    Send,
    /// Deliver a cancellation or pause, and read the status.
    Sync,
    /// Delete the secrets of a finished job.
    RemoveSecrets,
    /// Cancel and delete a copy that no job refers to.
    Discard,
}

/// The result of the leader's latest check of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reachability {
    /// This leader has not checked it yet.
    Unchecked,
    /// It answered.
    Reachable,
    /// It has not answered since this time, for this reason.
    Silent(TimeMs, String),
}

impl Job {
    /// The key of its copy on another cluster, with the run there.
    pub fn remote(&self) -> Option<(CopyKey, &RemoteRun)> {
        let (job, serial) = (self.id(), self.record.moves.as_ref()?.serial);
        Some((CopyKey { job, serial }, self.record.remote.as_deref()?))
    }

    /// Whether it needs its other cluster now. A job that is not ready to be sent does not.
    pub(crate) fn needs_cluster(&self) -> bool {
        let Some(run) = &self.record.remote else {
            return false;
        };
        !self.record.state.is_final() && (run.job.is_some() || self.record.is_runnable())
    }

    /// Whether its `rerun_after` has passed.
    pub(crate) fn is_overdue(&self, now: TimeMs) -> bool {
        let since = self.remote().and_then(|(_, run)| run.unknown_since);
        let limit = since.zip(self.spec.attached.offload.rerun_after);
        self.needs_cluster() && limit.is_some_and(|(since, limit)| since.after(limit) <= now)
    }
}

impl State {
    /// The job whose current copy has this key.
    pub fn job_of_copy(&self, key: CopyKey) -> Option<&Job> {
        let is_current = |job: &&Job| job.remote().is_some_and(|(current, _)| current == key);
        self.job(key.job).filter(is_current)
    }

    /// The active jobs that were assigned to a cluster.
    pub fn jobs_on_cluster<'a>(&'a self, cluster: &'a Name) -> impl Iterator<Item = &'a Job> {
        let copies = self.copies().filter(move |copy| copy.cluster == *cluster);
        let jobs = copies.filter_map(|copy| self.job_of_copy(copy.key));
        jobs.filter(|job| !job.record.state.is_final())
    }

    /// The next call for a copy, if one is needed.
    pub fn copy_step(&self, copy: &CopyRecord) -> Option<CopyStep> {
        let Some(job) = self.job_of_copy(copy.key) else {
            return Some(CopyStep::Discard);
        };
        let is_accepted = job.remote()?.1.job.is_some();
        match (is_accepted, job.record.state.is_final()) {
            (false, false) => job.needs_cluster().then_some(CopyStep::Send),
            // It was cancelled before the answer came, so the cluster may have it.
            (false, true) => Some(CopyStep::Discard),
            (true, false) => Some(CopyStep::Sync),
            (true, true) => (copy.secrets > 0).then_some(CopyStep::RemoveSecrets),
        }
    }

    /// The commands that follow from the time and from the clusters' reachability and latency.
    /// Jobs overflow to a cluster that `is_closed` to new work only if no other is reachable.
    pub fn federation_commands(
        &self,
        reachability: impl Fn(&Name) -> Reachability,
        latency: impl Fn(&Name) -> Option<Duration>,
        is_closed: impl Fn(&Name) -> bool,
        now: TimeMs,
    ) -> Vec<FederationCommand> {
        let mut commands = Vec::new();
        for name in self.clusters().map(|cluster| &cluster.name) {
            let silence = match reachability(name) {
                Reachability::Unchecked => continue,
                Reachability::Reachable => None,
                Reachability::Silent(since, why) => Some((since, why)),
            };
            let mut is_outdated = false;
            for job in self.jobs_on_cluster(name) {
                let Some((key, run)) = job.remote() else {
                    continue;
                };
                let is_unknown = silence.is_some() && job.needs_cluster();
                is_outdated |= is_unknown != run.unknown_since.is_some();
                if is_unknown && job.is_overdue(now) {
                    commands.push(FederationCommand::Rerun(key));
                }
            }
            if is_outdated {
                commands.push(FederationCommand::SetSilence(name.clone(), silence));
            }
        }
        for job in self
            .index
            .jobs
            .queue
            .iter()
            .filter_map(|(_, id)| self.job(*id))
        {
            let rule = job.spec.attached.offload.overflow.as_ref();
            let by_latency = rule.is_some_and(|rule| rule.by_latency);
            let targets = self.overflow_targets(job, now).into_iter();
            let reachable = targets.filter(|it| reachability(it) == Reachability::Reachable);
            // The first of equal keys wins, so the job's order decides otherwise.
            let key = |name: &&Name| {
                let distance = by_latency.then(|| latency(name).unwrap_or(Duration::MAX));
                (is_closed(name), distance)
            };
            if let Some(cluster) = reachable.min_by_key(key) {
                let (job, cluster) = (job.id(), cluster.clone());
                commands.push(FederationCommand::Overflow { job, cluster });
            }
        }
        commands
    }
}
