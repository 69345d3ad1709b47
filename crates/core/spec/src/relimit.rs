//! Changes a job's limits without affecting its completed results.

use prism_types::model::ModelBudget;
use prism_types::{Bytes, Labels, MilliCpu, Millis};

use crate::{JobSpec, limits};

/// The label that counts changes to a job's limits. Nodes use it to detect a stale spec.
pub const REVISION_LABEL: &str = "prism-revision";

/// Changes to a job's limits. Fields that are `None` stay unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewLimits {
    /// CPU per task.
    pub cpu: Option<MilliCpu>,
    /// Memory per task.
    pub memory: Option<Bytes>,
    /// Disk space per task.
    pub disk: Option<Bytes>,
    /// Timeout per attempt; `Some(None)` removes it.
    pub timeout: Option<Option<Millis>>,
    /// Maximum number of concurrent tasks; `Some(None)` removes the limit.
    pub concurrency: Option<Option<u32>>,
    /// Maximum number of retries for a failed task.
    pub retries: Option<u32>,
    /// Scheduling priority.
    pub priority: Option<i32>,
    /// Limits on model calls. The calls of earlier attempts still count.
    pub model_budget: Option<ModelBudget>,
    /// New values for labels that the job has.
    pub labels: Labels,
}

impl JobSpec {
    /// The number of changes to the limits since the job was submitted or last extended.
    pub(crate) fn limit_changes(&self) -> u16 {
        let label = self.labels.get(REVISION_LABEL);
        label.and_then(|text| text.parse().ok()).unwrap_or(0)
    }

    /// Returns the next revision of the spec with the new limits.
    ///
    /// # Errors
    /// Fails if a value is invalid.
    pub fn with_limits(&self, new: NewLimits) -> Result<Self, String> {
        let Some(changes) = self.limit_changes().checked_add(1) else {
            return Err(format!(
                "a job's limits can change at most {} times",
                u16::MAX
            ));
        };
        if new
            .cpu
            .is_some_and(|cpu| cpu.0 == 0 || cpu > limits::CPU_MAX)
        {
            return Err(format!("cpu: expected 1m to {} cores", limits::CPU_MAX));
        }
        if new.memory.is_some_and(|memory| memory < Bytes::mib(1)) {
            return Err(
                "memory: expected at least 1Mi; a number without a unit is bytes".to_owned(),
            );
        }
        if new.timeout == Some(Some(Millis(0))) {
            return Err("timeout: expected more than 0, or none".to_owned());
        }
        if new.concurrency == Some(Some(0)) {
            return Err("concurrency: expected 1 or more, or none".to_owned());
        }
        if new.retries > Some(Self::RETRIES_MAX) {
            return Err(format!("retries: expected 0 to {}", Self::RETRIES_MAX));
        }
        let max = Self::PRIORITY_MAX;
        if new.priority.is_some_and(|p| !(-max..=max).contains(&p)) {
            return Err(format!("priority: expected -{max} to {max}"));
        }
        let is_valid_label = |(key, value): (&String, &String)| {
            self.labels.contains_key(key) && value.len() <= 64 && !value.contains(char::is_control)
        };
        if !new.labels.iter().all(is_valid_label) {
            return Err(
                "label: expected an existing label of the job, with a value of up to 64 bytes"
                    .to_owned(),
            );
        }
        if new.model_budget.is_some() && self.attached.model_apis.is_empty() {
            return Err("the job has no `model_apis`, so it takes no model budget".to_owned());
        }
        let mut next = self.clone();
        next.attached.0.model_budget = new.model_budget.unwrap_or(self.attached.model_budget);
        next.resources.cpu = new.cpu.unwrap_or(self.resources.cpu);
        next.resources.memory = new.memory.unwrap_or(self.resources.memory);
        next.resources.disk = new.disk.unwrap_or(self.resources.disk);
        next.timeout = new.timeout.unwrap_or(self.timeout);
        next.concurrency = new.concurrency.unwrap_or(self.concurrency);
        next.retries = new.retries.unwrap_or(self.retries);
        next.priority = new.priority.unwrap_or(self.priority);
        next.labels.extend(new.labels);
        next.labels
            .insert(REVISION_LABEL.to_owned(), changes.to_string());
        Ok(next)
    }
}
