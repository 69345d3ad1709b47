//! A workload file whose local files have not been uploaded yet.

use std::sync::Arc;

use prism_types::Keyed;

use super::WorkloadSpec;
use crate::draft::{FileDraft, Program, UnresolvedJob, WorkDraft};
use crate::error::{FieldLocation, quoted};
use crate::{Backoff, ImageRef, InstanceSpec, IsolationSpec, JobSpec, KindSpec, LocalInputs, Work};

/// A parsed workload file.
#[derive(Debug)]
pub struct WorkloadDraft {
    /// The spec without `files`, `project`, `python` and `environments`.
    pub spec: WorkloadSpec,
    /// Those fields as a job that is never submitted. The client reads and uploads its inputs like
    /// those of any job, and passes the result to [`WorkloadSpec::set_inputs`].
    pub inputs: UnresolvedJob,
}

impl WorkloadDraft {
    pub(crate) fn new(
        spec: WorkloadSpec,
        local: LocalInputs,
        files: Vec<FileDraft>,
        at: FieldLocation,
    ) -> Self {
        let mut command = spec.instance.main_command();
        // A job always has a command, and the image's is not known yet.
        if command.is_empty() {
            command.push("true".to_owned());
        }
        let inputs = UnresolvedJob {
            schedule: None,
            spec: input_job(&spec),
            local,
            files,
            program: Program {
                command: Some(command),
                script: None,
                files: Vec::new(),
                at,
            },
            work: WorkDraft::Array { count: 1 },
        };
        Self { spec, inputs }
    }
}

impl WorkloadSpec {
    /// Takes the image, trees, volumes and environment from the prepared [`WorkloadDraft::inputs`].
    ///
    /// # Errors
    /// Fails if the job still has `files`, because instances receive only trees.
    pub fn set_inputs(&mut self, inputs: &JobSpec) -> Result<(), String> {
        Arc::make_mut(&mut self.instance).set_inputs(inputs)
    }
}

impl InstanceSpec {
    pub(crate) fn set_inputs(&mut self, inputs: &JobSpec) -> Result<(), String> {
        if let Some(file) = inputs.files.first() {
            return Err(format!("the file {} was not uploaded", quoted(&file.path)));
        }
        match (&mut self.kind, &inputs.image) {
            (KindSpec::Container(container), image) => container.image.clone_from(image),
            (KindSpec::MicroVm(microvm), image) => microvm.container.image.clone_from(image),
            (KindSpec::Docker(docker), ImageRef::Named(name)) => docker.image.clone_from(name),
            _ => {}
        }
        self.env.clone_from(&inputs.env);
        self.project.trees.clone_from(&inputs.project.trees);
        self.attached.paths.clone_from(&inputs.volumes);
        self.attached.volumes.clone_from(&inputs.attached.volumes);
        Ok(())
    }
}

fn input_job(workload: &WorkloadSpec) -> JobSpec {
    let spec = &*workload.instance;
    let mut attached = spec.attached.clone();
    JobSpec {
        name: workload.name.clone(),
        namespace: spec.namespace.clone(),
        env: spec.env.clone(),
        image: spec
            .written_image()
            .map_or(ImageRef::Host, |name| ImageRef::Named(name.to_owned())),
        resources: spec.resources,
        labels: spec.labels.clone(),
        volumes: std::mem::take(&mut attached.paths),
        attached: Keyed(attached),
        project: Keyed(spec.project.clone()),
        group: None,
        task: String::new(),
        work: Work::List { tasks: Vec::new() },
        files: Vec::new(),
        isolation: IsolationSpec::Sandbox,
        pids: 1,
        retries: 0,
        backoff: Backoff::default(),
        timeout: None,
        concurrency: None,
        priority: 0,
        max_failures: None,
        after: Vec::new(),
        single_instance: false,
        grace: None,
        file_times: Vec::new(),
        time_counts: false,
        aggregate_resources: None,
        budget: None,
        checkpoints: None,
    }
}
