//! Resolves a job or sandbox name as of an earlier time, since names are reused.

use prism_types::{Id, TimeMs};

use crate::{IDEMPOTENCY_KEY_TTL, RemovedKind, RemovedRecord, State, Visibility};

impl State {
    /// When a request was carried out under this key, if that is remembered.
    pub fn key_used(&self, key: &str, now: TimeMs) -> Option<TimeMs> {
        let known = self.keys.get(key).filter(|known| known.expires > now)?;
        Some(TimeMs(
            known.expires.0.saturating_sub(IDEMPOTENCY_KEY_TTL.0),
        ))
    }

    /// The job that had a name then; it may be removed by now.
    pub fn job_as_of(&self, name: &str, visibility: &Visibility, then: TimeMs) -> Option<Id> {
        let namespace = &self.find_job(name, visibility).ok()?.spec().namespace;
        let mut named = self
            .jobs()
            .filter(|job| job.spec().name.as_str() == name && job.spec().namespace == *namespace);
        let kept = named
            .rfind(|job| job.record().created <= then)
            .map(|job| job.id().0);
        let is_it = |gone: &&RemovedRecord| {
            matches!(gone.kind, RemovedKind::Job(_))
                && gone.namespace == *namespace
                && gone.name.as_ref().is_some_and(|own| own.as_str() == name)
        };
        let removed = self
            .removed
            .values()
            .filter(is_it)
            .rfind(|gone| (gone.id.unix_ms()..=gone.at.0).contains(&then.0));
        kept.max(removed.map(|gone| gone.id))
    }

    /// The sandbox that had a name then.
    pub fn sandbox_as_of(&self, name: &str, visibility: &Visibility, then: TimeMs) -> Option<Id> {
        let now = &self
            .find_sandbox(name, visibility)
            .ok()
            .or_else(|| self.last_sandbox(name, visibility))?
            .spec;
        let mut named = self.sandboxes().filter(|it| {
            it.spec
                .name
                .as_ref()
                .is_some_and(|own| own.as_str() == name)
                && it.spec.namespace == now.namespace
        });
        Some(named.rfind(|it| it.created <= then)?.id.0)
    }
}
