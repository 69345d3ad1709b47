//! Resolves a job or sandbox name as of an earlier time, since names are reused.

use prism_types::{Id, TimeMs};

use crate::{IDEMPOTENCY_KEY_TTL, RemovedKind, RemovedRecord, State, Visibility};

impl State {
    /// Returns when an idempotency key was used, unless its record has expired.
    pub fn key_used_at(&self, key: &str, now: TimeMs) -> Option<TimeMs> {
        let known = self.keys.get(key).filter(|known| known.expires > now)?;
        Some(TimeMs(
            known.expires.0.saturating_sub(IDEMPOTENCY_KEY_TTL.0),
        ))
    }

    /// Returns the job that had `name` at `time`, even if it has since been removed.
    pub fn job_as_of(&self, name: &str, visibility: &Visibility, time: TimeMs) -> Option<Id> {
        let namespace = &self.find_job(name, visibility).ok()?.spec().namespace;
        let named = (name.parse().ok()).map(|name| self.jobs_named(namespace, &name, ..));
        let retained = (named.into_iter().flatten())
            .rfind(|job| job.created <= time)
            .map(|job| job.id.0);
        let is_match = |tombstone: &&RemovedRecord| {
            matches!(tombstone.kind, RemovedKind::Job(_))
                && tombstone.namespace == *namespace
                && tombstone
                    .name
                    .as_ref()
                    .is_some_and(|candidate| candidate.as_str() == name)
        };
        let removed = self
            .removed
            .values()
            .filter(is_match)
            .rfind(|tombstone| (tombstone.id.unix_ms()..=tombstone.at.0).contains(&time.0));
        retained.max(removed.map(|tombstone| tombstone.id))
    }

    /// Returns the sandbox that had `name` at `time`.
    pub fn sandbox_as_of(&self, name: &str, visibility: &Visibility, time: TimeMs) -> Option<Id> {
        let current = &self
            .find_sandbox(name, visibility)
            .ok()
            .or_else(|| self.last_sandbox(name, visibility))?
            .spec;
        let mut named = self.sandboxes().filter(|sandbox| {
            sandbox
                .spec
                .name
                .as_ref()
                .is_some_and(|candidate| candidate.as_str() == name)
                && sandbox.spec.namespace == current.namespace
        });
        Some(named.rfind(|sandbox| sandbox.created <= time)?.id.0)
    }
}
