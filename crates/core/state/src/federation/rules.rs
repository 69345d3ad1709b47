//! Decides which jobs may leave the cluster, when, and for where.

use prism_spec::{JobSpec, NameFilter};
use prism_types::{Millis, Name, TaskState, TimeMs};

use super::MoveFailure;
use crate::{Job, State};

/// How long a job avoids a cluster that refused or lost it.
const FAILURE_MEMORY: Millis = Millis(10 * 60_000);

/// Why a job cannot run on another cluster, if it cannot.
pub(crate) fn travel_obstacle(spec: &JobSpec) -> Option<String> {
    if let Some(image) = spec.image.built() {
        return Some(format!(
            "the image {} was built on this cluster, so the job cannot run on another one; use an image from a registry, or run the job here",
            image.name
        ));
    }
    let attached = &spec.attached;
    let local = [
        (
            "volumes",
            spec.volumes.len() + attached.volumes.len() + attached.paths.len(),
        ),
        ("inputs", attached.inputs.len() + attached.job_inputs.len()),
        ("services", attached.services.len()),
        ("publish", attached.publish.len()),
    ];
    if let Some((field, _)) = local.iter().find(|(_, uses)| *uses > 0) {
        return Some(format!(
            "`{field}` refers to this cluster, so the job cannot run on another one; remove `{field}`, or run the job here"
        ));
    }
    (spec.single_instance && attached.offload.rerun_after.is_some()).then(|| {
        "`rerun_after` may start a second copy, which `single_instance` forbids; remove one of them"
            .to_owned()
    })
}

/// Why a job's secrets keep it here, if they do.
pub(crate) fn secret_obstacle(spec: &JobSpec) -> Option<String> {
    let secret = spec.attached.secrets.first()?;
    (!spec.attached.offload.export_secrets).then(|| {
        format!(
            "the job uses secret {}, and secrets leave this cluster only with `export_secrets: true`",
            secret.name
        )
    })
}

impl Job {
    /// Whether none of its tasks was ever placed or ended here.
    pub(crate) fn is_untouched(&self) -> bool {
        self.record.started.is_none() && self.counts.of(TaskState::Queued) == self.record.tasks
    }

    /// Whether it may still be accepted by another cluster.
    pub fn may_leave(&self) -> bool {
        let is_pending = match &self.record.remote {
            Some(run) => run.job.is_none(),
            None => self.spec.attached.offload.overflow.is_some() && self.is_untouched(),
        };
        is_pending && !self.record.state.is_final()
    }

    fn recent_failure(&self, cluster: &Name, now: TimeMs) -> Option<&MoveFailure> {
        let mut failures = self.record.moves.as_ref()?.failures.iter();
        failures.find(|it| it.cluster == *cluster && it.at.after(FAILURE_MEMORY) > now)
    }
}

impl State {
    /// When a job with `overflow` may move, or why it stays.
    fn overflow_time(&self, job: &Job) -> Result<TimeMs, String> {
        let rule = job.spec.attached.offload.overflow.as_ref();
        let rule = rule.ok_or("it has no `overflow`")?;
        if job.record.remote.is_some() || !job.is_untouched() {
            return Err("it has already started".to_owned());
        }
        if !job.record.is_runnable() {
            return Err("it is paused or waits for other jobs".to_owned());
        }
        if job.spec.extensions() > 0 {
            return Err("the sweep was extended".to_owned());
        }
        if let Some(why) = travel_obstacle(&job.spec).or_else(|| secret_obstacle(&job.spec)) {
            return Err(why);
        }
        let dependencies = job.record.after.iter().filter_map(|id| self.job(*id));
        let released = dependencies.filter_map(|it| it.record.finished).max();
        let since = released.unwrap_or_default().max(job.record.created);
        Ok(since.after(rule.after))
    }

    /// The clusters that a job's `overflow` names and its namespace may use, in order.
    fn overflow_clusters<'a>(&'a self, job: &'a Job) -> Vec<&'a Name> {
        let rule = job.spec.attached.offload.overflow.iter();
        let mut found = Vec::new();
        for pattern in rule.flat_map(|rule| &rule.clusters.0) {
            for cluster in self.clusters() {
                if (pattern == NameFilter::ANY || pattern == cluster.name.as_str())
                    && cluster.admits(&job.spec.namespace)
                    && !found.contains(&&cluster.name)
                {
                    found.push(&cluster.name);
                }
            }
        }
        found
    }

    /// The clusters to which a job may overflow now, in order of preference.
    pub fn overflow_targets<'a>(&'a self, job: &'a Job, now: TimeMs) -> Vec<&'a Name> {
        if !job.may_leave() || !self.overflow_time(job).is_ok_and(|due| due <= now) {
            return Vec::new();
        }
        let mut targets = self.overflow_clusters(job);
        targets.retain(|cluster| job.recent_failure(cluster, now).is_none());
        targets
    }

    /// Why a waiting job with `overflow` has not moved yet.
    pub fn explain_overflow(&self, job: &Job, now: TimeMs) -> Option<String> {
        if job.record.remote.is_some() || !job.may_leave() {
            return None;
        }
        let due = match self.overflow_time(job) {
            Ok(due) => due,
            Err(why) => return Some(format!("It does not overflow: {why}.")),
        };
        let clusters = self.overflow_clusters(job);
        if clusters.is_empty() {
            let namespace = &job.spec.namespace;
            return Some(format!(
                "It does not overflow: none of its clusters is available to namespace {namespace}."
            ));
        }
        let (mut open, mut sentences) = (Vec::new(), Vec::new());
        for cluster in clusters {
            match job.recent_failure(cluster, now) {
                Some(failure) => sentences.push(format!("Earlier, {}.", failure.message)),
                None => open.push(cluster.as_str()),
            }
        }
        let (names, left) = (open.join(" or "), due.0.saturating_sub(now.0));
        sentences.push(match (open.is_empty(), left) {
            (true, _) => format!("It tries each cluster again after {FAILURE_MEMORY}."),
            (false, 0) => format!("It moves to cluster {names} as soon as that is reachable."),
            (false, _) => format!(
                "It moves to cluster {names} in {} unless a task starts here.",
                Millis(left.next_multiple_of(1000))
            ),
        });
        Some(sentences.join(" "))
    }
}
