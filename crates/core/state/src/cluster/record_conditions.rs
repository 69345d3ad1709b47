//! Derives conditions from the errors that background loops store in their own records, so that a
//! condition ends when its object is removed.

use prism_types::{Condition, ConditionKind, Millis, Name, TimeMs};

use crate::{MachinePhase, PoolRecord, State};

/// A pool that has not retried this long after its backoff no longer needs a machine.
const POOL_RETRY_WINDOW: Millis = Millis(15 * 60_000);

impl State {
    /// The current problems of pools, secrets, webhooks, stacks, backups and volumes.
    pub fn derive_conditions(&self, now: TimeMs) -> Vec<Condition> {
        use ConditionKind::{AppDeploy, StackDeploy, VaultSecret, VolumeRemoval, Webhook};
        let mut found = Vec::from_iter(
            self.pools()
                .filter_map(|pool| self.pool_condition(pool, now)),
        );
        let mut add = |kind: ConditionKind, namespace: &Name, name: &str, error: Option<&str>| {
            found.extend(error.map(|error| kind.of(name).in_namespace(namespace).warning(error)));
        };
        for secret in self.secrets() {
            let error = secret.vault.as_ref().and_then(|it| it.error.as_deref());
            add(VaultSecret, &secret.namespace, &secret.name, error);
        }
        for hook in self.webhooks() {
            let error = hook.progress.last_error.as_deref();
            add(Webhook, &hook.namespace, hook.name.as_str(), error);
        }
        for stack in self.stacks() {
            let error = stack.last_error.as_deref();
            add(StackDeploy, &stack.namespace, stack.name.as_str(), error);
        }
        for app in self.apps() {
            add(
                AppDeploy,
                &app.namespace,
                app.name.as_str(),
                app.last_error.as_deref(),
            );
        }
        for workload in self.workloads() {
            let error = workload.removal_error.as_deref();
            add(
                VolumeRemoval,
                &workload.namespace,
                workload.name.as_str(),
                error,
            );
        }
        found.extend(self.unavailable_volumes());
        found.extend(self.backup_conditions(now));
        found.extend(self.trust_conditions(now));
        found
    }

    fn pool_condition(&self, pool: &PoolRecord, now: TimeMs) -> Option<Condition> {
        let key = ConditionKind::Pool.of(pool.spec.name.as_str());
        if let Some(pause) = pool
            .pause
            .as_ref()
            .filter(|it| it.automatic && !pool.deleting)
        {
            return Some(key.critical(format!("paused: {}", pause.message)));
        }
        if let Some(error) = &pool.listing_error {
            return Some(key.warning(format!("cannot list machines: {error}")));
        }
        for machine in self.machines(&pool.spec.name) {
            if let (MachinePhase::Removing, Some(error)) = (machine.phase, &machine.error) {
                return Some(
                    key.warning(format!("cannot remove machine {}: {error}", machine.name)),
                );
            }
        }
        // Unlike `failures`, the backoff includes temporary errors.
        let (_, cause) = pool
            .backoff()
            .filter(|(until, _)| now.since(*until) < POOL_RETRY_WINDOW)
            .filter(|_| pool.pause.is_none() && !pool.deleting)?;
        Some(key.warning(format!("the last request for a machine failed: {cause}")))
    }
}
