//! Starts, stops and removes sandboxes.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::sync::Arc;
use std::time::SystemTime;

use prism_protocol::{SandboxStatus, ToControl};
use prism_spec::SandboxSpec;
use prism_types::{InstanceId, RunId, RunReport};

use super::restores::{Asked, PANICKED, Prepared};
use super::{Worker, now};
use crate::sandboxes::{Phase, unknown};
use crate::{launch, staging};

impl Worker {
    /// Asks all in them to end, and gives it the grace.
    pub(super) fn halt_sandboxes(&mut self, ids: &[InstanceId]) {
        let launched = ids
            .iter()
            .filter(|id| !self.restores.end(**id, Asked::Halt));
        let runs: Vec<RunId> = launched.copied().map(RunId::sandbox).collect();
        self.stop_runs(&runs, self.shared.config.grace);
    }

    /// The same, and their files go.
    pub(super) fn remove_sandboxes(&mut self, ids: &[InstanceId]) {
        for id in ids {
            if !self.restores.end(*id, Asked::Remove) && self.shared.table.doom(*id) {
                self.remove_files(*id);
            }
        }
        self.halt_sandboxes(ids);
    }

    /// The cluster has said which of those that do not run it knows.
    pub(super) fn on_kept(&mut self, kept: &[InstanceId]) {
        let mut ids = std::mem::take(&mut self.unclaimed);
        for id in kept {
            ids.remove(id);
        }
        if let Err(e) = unknown::mark(&self.shared.config.data_dir, &ids) {
            tracing::warn!(error = %e, "could not mark the sandboxes that are unknown to the cluster; keeping their files");
        }
        self.has_unknown = !ids.is_empty();
    }

    pub(super) fn remove_long_unknown(&mut self) {
        if self.has_unknown {
            let expired = unknown::take_expired(&self.shared.config.data_dir);
            self.remove_sandboxes(&expired);
        }
    }

    /// A sandbox is over. The runtime forgets it before anybody is told, who could start it again.
    pub(super) fn sandbox_over(&self, id: InstanceId) {
        self.shared.channels.close_all(id);
        self.shared.gpus.release(&RunId::sandbox(id));
        staging::secrets::remove(&self.shared.config, id.0);
        let _told_again_after_restart = self.shared.runtime.forget(&[RunId::sandbox(id)]);
        if self.shared.table.over(id) {
            self.remove_files(id);
        }
    }

    fn remove_files(&self, sandbox: InstanceId) {
        let shared = self.shared.clone();
        if let Some((spec, _)) = shared.table.get(sandbox) {
            note_use(&shared, &spec);
        }
        tokio::task::spawn_blocking(move || {
            shared.readers.wait_for(sandbox);
            let scratch = launch::scratch(&shared.config.data_dir, &RunId::sandbox(sandbox));
            // The far end of a channel may still be in there, so that directory is no later sandbox's.
            let removed = match shared.channels.forget(sandbox) {
                true => shared.files.discard(&scratch).map_err(io::Error::other),
                false => shared.spares.give(&*shared.files, &scratch),
            };
            staging::forget(&shared, sandbox.0);
            if let Err(e) = shared.table.remove(sandbox).and(removed) {
                tracing::warn!(%sandbox, error = %e, "could not fully remove a sandbox; trying again at the next start");
            }
        });
    }

    pub(super) async fn start_sandboxes(&mut self, wanted: Vec<(InstanceId, Arc<SandboxSpec>)>) {
        let mut quick = BTreeMap::new();
        for (id, spec) in wanted {
            self.unclaimed.remove(&id);
            if self.shared.table.holds(id) || self.restores.has(id) {
                continue;
            }
            if spec.needs_staging()
                || spec.snapshot.is_some() && self.shared.table.phase(id).is_none()
            {
                let shared = self.shared.clone();
                let prepare = move || prepare_sandbox(&shared, id, &spec);
                self.restores.begin(id, prepare);
            } else {
                quick.insert(id, spec);
            }
        }
        let (shared, ids) = (self.shared.clone(), Vec::from_iter(quick.keys().copied()));
        let prepare = move || -> Vec<Prepared> {
            let all = quick.iter();
            all.map(|(id, spec)| prepare_sandbox(&shared, *id, spec))
                .collect()
        };
        let prepared = tokio::task::spawn_blocking(prepare).await;
        let prepared = prepared.unwrap_or_else(|_| vec![Err(PANICKED.to_owned()); ids.len()]);
        self.launch_sandboxes(ids.into_iter().zip(prepared));
    }

    /// One that was to end meanwhile does so as any other: what is not launched cannot be ended.
    pub(super) fn on_restored(&mut self, (id, prepared, asked): (InstanceId, Prepared, Asked)) {
        self.launch_sandboxes([(id, prepared)]);
        match asked {
            Asked::Run => {}
            Asked::Halt => self.halt_sandboxes(&[id]),
            Asked::Remove => self.remove_sandboxes(&[id]),
        }
    }

    fn launch_sandboxes(&mut self, prepared: impl IntoIterator<Item = (InstanceId, Prepared)>) {
        let mut batch = Vec::new();
        for (id, launch) in prepared {
            match launch {
                Ok(launch) => batch.push(launch),
                Err(detail) => {
                    let report = RunReport::not_started(now(), detail);
                    let status = SandboxStatus::Exited(report);
                    self.reports.push(ToControl::Sandbox { id, status });
                    self.sandbox_over(id);
                }
            }
        }
        if let Err(e) = self.shared.runtime.launch(batch) {
            tracing::error!(error = %e, "the runtime could not launch sandboxes; they will be reported when it recovers");
        }
    }
}

/// Writes down a sandbox, fills its disk from a snapshot if it has one, and says what to launch.
fn prepare_sandbox(shared: &super::Shared, id: InstanceId, spec: &SandboxSpec) -> Prepared {
    let config = &shared.config;
    let is_new = shared.table.phase(id) != Some(Phase::Stopped);
    if config.sandboxes_in_memory && (!is_new || spec.snapshot.is_some()) {
        return Err(launch::IN_MEMORY.to_owned());
    }
    if is_new && shared.table.len() >= config.sandboxes_max {
        return Err(format!(
            "this node has reached its limit of {} sandboxes; delete some",
            config.sandboxes_max
        ));
    }
    let image = match spec.image.digest() {
        Some(_) => crate::sandboxes::image::exact(shared, spec),
        None => spec.image.clone(),
    };
    let staged = staging::stage(shared, id.0, &image, &spec.attached)?;
    let spec = &match shared.table.get(id) {
        Some((kept, _)) => kept,
        None => crate::sandboxes::image::pinned(shared, spec).map_err(|e| e.to_string())?,
    };
    let mut launch =
        launch::sandbox(config, &*shared.files, id, spec).map_err(|e| e.to_string())?;
    staged.add_to(&mut launch);
    if !shared
        .gpus
        .give(spec.resources.gpu, &mut launch)
        .map_err(|e| e.to_string())?
    {
        return Err("this node's free GPU capacity is split across several GPUs or in use by a local run; try again when other work has finished".to_owned());
    }
    if is_new && spec.snapshot.is_none() {
        let scratch = launch::scratch(&config.data_dir, &launch.id);
        shared.spares.take(&scratch);
    }
    if is_new && let Some(snapshot) = &spec.snapshot {
        let archive = crate::service::snapshot_file(&config.data_dir, snapshot)
            .ok_or_else(|| format!("there is no snapshot {snapshot:?} on this node"))?;
        note_use(shared, spec);
        let scratch = launch::scratch(&config.data_dir, &launch.id);
        shared
            .files
            .restore(&archive, &scratch)
            .map_err(|e| e.to_string())?;
    }
    shared
        .table
        .add(id, spec.clone())
        .map_err(|e: io::Error| format!("cannot save the sandbox record: {e}"))?;
    Ok(launch)
}

/// A snapshot's age counts from when a sandbox was last made from it, or such a one was removed.
fn note_use(shared: &super::Shared, spec: &SandboxSpec) {
    let archive = |id: &String| crate::service::snapshot_file(&shared.config.data_dir, id);
    if let Some(archive) = spec.snapshot.as_ref().and_then(archive)
        && let Err(e) = File::open(&archive).and_then(|file| file.set_modified(SystemTime::now()))
    {
        tracing::warn!(archive = %archive.display(), error = %e, "could not update a snapshot's last-used time; it may expire early");
    }
}
