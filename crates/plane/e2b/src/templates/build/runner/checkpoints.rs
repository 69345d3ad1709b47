//! Runs the steps that are not cached, and saves their results.

use prism_api::{SnapshotView, routes};
use prism_types::{FailureCause, InstanceId};

use super::BuildRunner;
use crate::error::{Error, Result};
use crate::templates::Template;
use crate::templates::build::cache::StepCache;
use crate::templates::build::failure;
use crate::templates::build::plan::BuildPlan;
use crate::templates::build::steps::StepRunner;
use crate::templates::document::{Document, Failure};
use crate::templates::shell::failed;

impl BuildRunner {
    /// Returns the sandbox and its settings after the last step.
    pub(super) async fn run_steps(&self, plan: &BuildPlan) -> Result<(String, Template), Failure> {
        let cache = StepCache::new(plan);
        let (sandbox, cached, template) = self
            .resume(plan, &cache)
            .await
            .map_err(|error| failure("base", error))?;
        let sandbox = sandbox.to_string();
        let mut runner = StepRunner {
            store: &self.store,
            log: &self.log,
            sandbox: &sandbox,
            template,
        };
        let processes = runner.count_processes().await;
        for (index, step) in plan.steps.iter().enumerate() {
            let number = (index + 1).to_string();
            let line = format!("[{number}/{}] {step}", plan.steps.len());
            if index < cached {
                self.log.note(&format!("CACHED {line}"));
                continue;
            }
            self.log.note(&line);
            runner
                .apply(step)
                .await
                .map_err(|error| failure(&number, failed(&step.to_string(), error)))?;
            if let Some(checkpoint) = cache.checkpoint(index, &runner.template)
                && runner.is_idle(processes).await
                && let Err(error) = self.save(&cache, &sandbox, checkpoint).await
            {
                self.log.note(&format!("The step was not cached: {error}"));
            }
        }
        let is_idle = runner.is_idle(processes).await;
        let template = Template {
            start_command: plan.base.start_command.clone(),
            ready_command: plan.base.ready_command.clone(),
            steps_key: cache.last_key().filter(|_| is_idle),
            ..runner.template
        };
        Ok((sandbox, template))
    }

    /// Starts a sandbox from a saved result or the base. Also returns its number of steps and its settings.
    async fn resume(
        &self,
        plan: &BuildPlan,
        cache: &StepCache,
    ) -> Result<(InstanceId, usize, Template)> {
        let [fresh, resumed, _] = self.sandbox_names();
        for (steps, saved) in self
            .store
            .update(|document| Ok(cache.begin(document)))
            .await?
        {
            let snapshot = saved.snapshot.as_deref().unwrap_or_default();
            if self.store.has_snapshot(snapshot).await.unwrap_or(false) {
                match self.launch(&resumed, &saved).await {
                    Ok(sandbox) => return Ok((sandbox, steps, saved)),
                    Err(error) => self
                        .log
                        .note(&format!("The cached steps are unavailable: {error}")),
                }
                self.store.discard(routes::SandboxDelete, &resumed).await;
                self.drop_checkpoints().await?;
                break;
            }
        }
        let sandbox = self.launch(&fresh, &plan.base).await?;
        Ok((sandbox, 0, plan.base.clone()))
    }

    async fn save(&self, cache: &StepCache, sandbox: &str, mut checkpoint: Template) -> Result<()> {
        let id = self
            .store
            .call(routes::SnapshotCreate.at(sandbox))
            .await?
            .id;
        checkpoint.snapshot = Some(id.clone());
        let record = |document: &mut Document| {
            cache.record(document, &checkpoint);
            Ok(())
        };
        let recorded = self.store.update(record).await;
        if recorded.is_err() {
            self.store.discard(routes::SnapshotDelete, &id).await;
        }
        recorded
    }

    /// Takes the template's snapshot. Under a disk quota, the checkpoints give up their space for it.
    pub(super) async fn final_snapshot(&self, sandbox: &str) -> Result<SnapshotView> {
        let request = || {
            routes::SnapshotCreate
                .at(sandbox)
                .query("name", self.snapshot_name())
        };
        let result = self.store.call(request()).await;
        if result.as_ref().is_err_and(exceeds_quota) && self.drop_checkpoints().await? {
            return self.store.call(request()).await;
        }
        result
    }

    /// Returns whether there were any.
    async fn drop_checkpoints(&self) -> Result<bool> {
        self.store
            .update(|document| Ok(!std::mem::take(&mut document.checkpoints).is_empty()))
            .await
    }
}

fn exceeds_quota(error: &Error) -> bool {
    error
        .native
        .as_ref()
        .is_some_and(|body| body.cause == Some(FailureCause::QuotaExceeded))
}
