//! Splits a spec into the named parts that can affect results.
//!
//! Every pattern here lists all fields, so a new field does not compile until it is classified.
//! Bind a field to `_` only if it cannot change the result of a task that completes.

use std::collections::{BTreeMap, BTreeSet};

use prism_types::Digest;
use serde::Serialize;

use super::key::differing;
use super::{CauseKind, RunCause, hash};
use crate::{
    Attachments, BucketInput, FileSpec, IsolationSpec, JobInput, JobSpec, Outputs,
    PACKAGES_VARIABLE, PlacementRules, Project, SweepWork, TASK_DIR, TreeSpec, Work, after_target,
};

/// Digests, each under the cause to report when it changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct PartDigests(BTreeMap<RunCause, Digest>);

impl PartDigests {
    /// Combines the value with any that the part already has.
    fn add(&mut self, kind: CauseKind, subject: &str, value: &impl Serialize) {
        let digest = self.0.entry(RunCause::new(kind, subject)).or_default();
        *digest = hash(&(*digest, value));
    }

    fn setting(&mut self, field: &str, value: &impl Serialize) {
        self.add(CauseKind::Setting, field, value);
    }

    fn files(&mut self, owner: &str, files: &[FileSpec]) {
        for file in files {
            self.add(CauseKind::File, &file.path, &(owner, file));
        }
    }
}

/// The parts of a spec that can affect results.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyParts {
    /// A change to one of these reruns every task.
    shared: PartDigests,
    /// A change to one of these needs a new job, which may reuse single tasks.
    whole: PartDigests,
}

impl KeyParts {
    /// Splits a spec whose `{SWEEP.best.NAME}` placeholders are filled in.
    pub fn of(spec: &JobSpec) -> Self {
        let JobSpec {
            name,
            namespace,
            group: _,
            task,
            work,
            env,
            files,
            image,
            isolation,
            resources: _,
            pids: _,
            retries: _,
            backoff: _,
            timeout,
            concurrency: _,
            priority: _,
            max_failures: _,
            after: _,
            labels: _,
            single_instance: _,
            grace: _,
            file_times: _,
            volumes,
            time_counts,
            aggregate_resources: _,
            budget,
            checkpoints,
            attached,
            project,
        } = spec;
        let mut parts = Self::default();
        let shared = &mut parts.shared;
        shared.setting("the name", &(name, namespace));
        shared.setting("`task`", task);
        for (name, value) in env {
            match name == PACKAGES_VARIABLE {
                true => shared.setting("the environment", value),
                false => shared.add(CauseKind::Variable, name, value),
            }
        }
        shared.files("", files);
        shared.add(CauseKind::Image, "", &image.digest().ok_or(image));
        shared.setting("`isolation`", isolation);
        // Programs take other code paths on a GPU.
        shared.setting("the use of a GPU", &spec.has_gpus());
        shared.setting("`early_stop`", &timeout.filter(|_| *time_counts));
        shared.setting("`volumes`", volumes);
        shared.setting("`checkpoints`", checkpoints);
        shared.add(CauseKind::Upstream, "", &side_effect_sources(spec));
        parts.whole.setting("`budget`", budget);
        parts.add_work(work);
        parts.add_project(project);
        parts.add_attachments(attached);
        parts
    }

    fn add_work(&mut self, work: &Work) {
        let whole = &mut self.whole;
        match work {
            Work::Array { command, count } => {
                whole.add(CauseKind::Command, "", command);
                whole.add(CauseKind::Tasks, "", &("array", count));
            }
            Work::Map { command, lines } => {
                whole.add(CauseKind::Command, "", command);
                whole.add(CauseKind::Tasks, "", &("map", lines));
            }
            Work::List { tasks } => whole.add(CauseKind::Tasks, "", &("list", tasks)),
            Work::Sweep(sweep) => self.add_sweep(sweep),
        }
    }

    fn add_sweep(&mut self, sweep: &SweepWork) {
        let SweepWork {
            runners,
            space,
            search,
            objective,
            early_stop,
            aggregate,
            repeat,
        } = sweep;
        // The node chooses a trial's result by the objective's metric.
        self.shared.setting("`objective`", objective);
        self.shared.setting("`early_stop`", early_stop);
        let whole = &mut self.whole;
        for runner in runners {
            whole.add(CauseKind::Command, "", &(&runner.name, &runner.command));
            whole.files(&runner.name, &runner.files);
        }
        if let Some(aggregate) = aggregate {
            whole.setting("`aggregate`", &aggregate.command);
            whole.files("", &aggregate.files);
        }
        whole.add(CauseKind::Tasks, "", &("sweep", space, search, repeat));
    }

    fn add_project(&mut self, project: &Project) {
        let Project {
            trees,
            outputs: Outputs {
                paths,
                on_failure: _,
            },
            repeat,
            columns,
            flags,
            metric_pattern,
            // It follows from the command and files. Single tasks are reused only if it is equal.
            hidden_position: _,
        } = project;
        for tree in trees {
            // The manifest's own digest covers modification times.
            let TreeSpec {
                at,
                sha256: _,
                version,
                beam_version,
            } = tree;
            let (kind, subject) = match at == TASK_DIR {
                true => (CauseKind::File, TASK_DIR),
                false => (CauseKind::Setting, "the environment"),
            };
            let of_tasks = beam_version.as_ref().unwrap_or(version);
            self.shared.add(kind, subject, &(at, of_tasks));
            self.whole.add(kind, subject, &(at, version));
        }
        self.shared
            .setting("`outputs`", &BTreeSet::from_iter(paths));
        self.shared.setting("`objective`", metric_pattern);
        self.whole.add(CauseKind::Tasks, "", &(repeat, columns));
        self.whole.add(CauseKind::Command, "", flags);
    }

    fn add_attachments(&mut self, attached: &Attachments) {
        // The key of a managed volume may contain the ID of the job.
        let Attachments {
            network,
            network_updates,
            reserve_memory: _,
            publish,
            secrets,
            volumes,
            paths,
            devices,
            placement:
                PlacementRules {
                    constraints,
                    preempt: _,
                },
            services,
            start,
            inputs,
            job_inputs,
            offload: _,
            verify,
            model_apis,
            model_budget: _,
            retry_memory: _,
        } = attached.as_written();
        let shared = &mut self.shared;
        shared.setting("`network`", &(network, network_updates, publish));
        shared.setting("`secrets`", &secrets);
        shared.setting("`volumes`", &(volumes, paths));
        shared.setting("`devices`", &devices);
        // Constraints select the hardware, and for the host image the programs too.
        shared.setting("`constraints`", &constraints);
        shared.setting("`services`", &services);
        shared.setting("the entrypoint, user or directory", &start);
        shared.setting("`verify`", &verify);
        shared.setting("`model_apis`", &model_apis);
        for BucketInput { key, at } in inputs {
            shared.add(CauseKind::Input, &at, &key);
        }
        // The content counts instead of the job that produced it. `StageKey` has its digest.
        for JobInput {
            source: _,
            part,
            at,
        } in job_inputs
        {
            shared.add(CauseKind::Input, &at, &part);
        }
    }

    /// A digest of the parts that all tasks depend on.
    pub fn shared_digest(&self) -> Digest {
        hash(&Vec::from_iter(&self.shared.0))
    }

    /// Names the parts that differ from those of `earlier`.
    pub fn changes_from(&self, earlier: &Self) -> Vec<RunCause> {
        let mut causes = differing(&self.shared.0, &earlier.shared.0);
        causes.extend(differing(&self.whole.0, &earlier.whole.0));
        causes.into_iter().cloned().collect()
    }
}

/// The jobs in `after` that may have passed data through a volume or the network.
fn side_effect_sources(spec: &JobSpec) -> BTreeSet<&str> {
    let can_see_effects = spec.external_access().is_some();
    let jobs = spec.after.iter().map(|entry| after_target(entry));
    jobs.filter(|_| can_see_effects).collect()
}

impl JobSpec {
    /// Names a field that lets tasks read or change data outside the cache key. A stage with such a
    /// field is cached only with `cache: true`.
    pub fn external_access(&self) -> Option<&'static str> {
        let attached = &self.attached;
        let has_volumes = self.volume_mount_paths().next().is_some();
        let fields = [
            ("`model_apis`", !attached.model_apis.is_empty()),
            ("`secrets`", !attached.secrets.is_empty()),
            ("`network`", attached.has_network()),
            ("`services`", !attached.services.is_empty()),
            ("`volumes`", has_volumes),
            ("`devices`", !attached.devices.is_empty()),
            ("`isolation: none`", self.isolation == IsolationSpec::None),
        ];
        let (field, _) = fields.into_iter().find(|(_, is_set)| *is_set)?;
        Some(field)
    }
}
