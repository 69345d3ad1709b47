//! Reads a pipeline file, preparing each stage like a job, and submits it.

use std::collections::BTreeSet;
use std::path::PathBuf;

use prism_api::routes;
use prism_spec::{PipelineSubmission, StageSubmission, Submission};
use prism_types::Name;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::exit::Failure;
use crate::output::CliOutput;
use crate::project::ProjectScans;
use crate::project::upload::{SharedUploads, VERIFY_TIMEOUT};
use crate::server::Server;
use crate::spec_file::{self, SpecText};
use crate::verb::job::submit_if_schedulable;

/// The whole checkout, without the outputs that earlier runs have downloaded into it.
const SOURCE_PATHSPECS: [&str; 2] = [":/", ":(top,exclude,glob)**/prism-outputs/**"];

/// Flags that select what a run of a pipeline does.
#[derive(Debug)]
pub struct SubmitOptions {
    /// Whether to only predict which stages would run.
    pub dry_run: bool,
    /// Whether every stage runs, even if it is cached.
    pub ignore_cache: bool,
    /// Whether a stage may wait for a suitable node.
    pub queue: bool,
    /// The idempotency key.
    pub key: Option<String>,
}

/// A pipeline whose files have been read, but not uploaded.
#[derive(Debug)]
pub struct PreparedPipeline {
    /// The pipeline with its stages.
    pub submission: PipelineSubmission,
    /// The file's real path, or the working directory for a pipe.
    pub location: PathBuf,
}

/// Runs `work`, and prints each of its notes once. Stages share most settings, and so most warnings.
pub fn without_repeated_notes<T>(out: &CliOutput, work: impl FnOnce(&CliOutput) -> T) -> T {
    let (deferred, notes) = out.with_deferred_notes();
    let result = work(&deferred);
    let mut seen = BTreeSet::new();
    let distinct = notes.try_iter().filter(|note| seen.insert(note.clone()));
    distinct.for_each(|note| out.note(&note));
    result
}

impl PreparedPipeline {
    /// Reads the stages' files. `finish` applies flags to a stage and checks it.
    ///
    /// # Errors
    /// Fails if the pipeline is invalid, or a file is unreadable.
    pub fn read(
        text: &SpecText,
        finish: impl Fn(&mut Submission, &CliOutput) -> Result<(), Failure>,
        out: &CliOutput,
    ) -> Result<Self, Failure> {
        let document = prism_spec::parse_pipeline_file(&text.name, &text.bytes)?;
        let mut scans = ProjectScans::default();
        let stages = without_repeated_notes(out, |out| {
            let stages = document.stages.into_iter().map(|stage| {
                let in_stage = |e: Failure| {
                    let message = format!("stage {}: {}", stage.name, e.message());
                    e.with_message(message)
                };
                let mut submission = text.resolve(stage.document, &mut scans).map_err(in_stage)?;
                finish(&mut submission, out).map_err(in_stage)?;
                Ok(StageSubmission {
                    cache: stage.cache,
                    submission,
                })
            });
            stages.collect::<Result<Vec<_>, Failure>>()
        })?;
        let real_path = text.path.canonicalize().ok().filter(|path| path.is_file());
        Ok(Self {
            submission: PipelineSubmission {
                name: document.name,
                git: crate::git::checkout_state(&text.directory, &SOURCE_PATHSPECS),
                stages,
            },
            location: real_path.map_or_else(std::env::current_dir, Ok)?,
        })
    }

    /// The stages, in the order of the file.
    pub fn stages(&self) -> Vec<&Submission> {
        Vec::from_iter(self.submission.stages.iter().map(|it| &it.submission))
    }

    /// The namespace of all stages.
    pub fn namespace(&self) -> &Name {
        let first = self.submission.stages.first();
        &first
            .expect("a pipeline has stages")
            .submission
            .spec
            .namespace
    }

    /// Applies the selected namespace, unless the file sets its own.
    pub fn apply_namespace(&mut self, namespace: Option<&Name>) {
        for stage in &mut self.submission.stages {
            spec_file::apply_namespace(&mut stage.submission, namespace);
        }
    }

    /// Hashes the content of all stages.
    pub fn digest(&self) -> String {
        let stages = self.submission.stages.iter();
        let stages = stages.map(|it| (prism_local_runs::digest::digest(&it.submission), it.cache));
        hex::encode(Sha256::digest(json!(Vec::from_iter(stages)).to_string()))
    }

    /// Uploads the stages' files, builds their images and starts a run. Returns the server's response.
    ///
    /// # Errors
    /// Fails if a request or a build fails, or a file cannot be read.
    pub async fn submit(
        &self,
        options: SubmitOptions,
        server: &Server,
        out: &CliOutput,
    ) -> Result<Value, Failure> {
        let namespace = self.namespace().as_str();
        server.check_spec_namespace(namespace).await?;
        if server.is_embedded {
            for stage in self.stages() {
                crate::local::prepare_node(server, &stage.spec).await?;
            }
        } else {
            let warning = |it: &Submission| crate::lints::permissions::umask_warning(&it.spec);
            if let Some(warning) = self.stages().into_iter().find_map(warning) {
                out.note(&warning);
            }
        }
        let (mut pipeline, mut uploads) = (self.submission.clone(), SharedUploads::default());
        for stage in &mut pipeline.stages {
            uploads.add_stage(server, stage).await?;
        }
        let mut request = routes::PipelineSubmit
            .untyped()
            .flag("dry_run", options.dry_run)
            .flag("ignore_cache", options.ignore_cache)
            .spec(&pipeline.to_wire())
            .extra_timeout(VERIFY_TIMEOUT);
        if let Some(key) = options.key {
            request = request.key(key);
        }
        submit_if_schedulable(server, request, options.queue).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::Format;

    const FILE: &str = "pipeline: p\nproject: .\npython: none\nstages:\n- {job: a, command: [x]}\n";

    fn read(directory: &std::path::Path, text: &str) -> Result<PreparedPipeline, Failure> {
        let path = directory.join("pipeline.yaml");
        std::fs::write(&path, text).unwrap();
        let out = CliOutput::stdio(Format::Table, false);
        PreparedPipeline::read(&SpecText::read(&path)?, |_, _| Ok(()), &out)
    }

    #[test]
    fn editing_one_stage_leaves_the_project_of_the_others_unchanged() {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("fit.py"), "").unwrap();
        let [before, after] = ["y", "z"].map(|program| {
            let text = format!("{FILE}- {{job: b, command: [{program}]}}\n");
            read(directory.path(), &text).unwrap()
        });
        assert_eq!(before.stages()[0], after.stages()[0]);
        assert_ne!(before.digest(), after.digest());
        assert_eq!(before.location, after.location);
    }

    #[test]
    fn a_missing_file_is_reported_with_its_stage() {
        let directory = tempfile::tempdir().unwrap();
        let text = format!("{FILE}- {{job: b, command: [y], files: [absent.csv]}}\n");
        let failure = read(directory.path(), &text).unwrap_err();
        assert!(failure.message().starts_with("stage b: "), "{failure}");
        assert!(failure.message().contains("absent.csv"), "{failure}");
    }
}
