//! Mounts the outputs of other jobs as trees. `job-inputs/N` in the job's directory pins the tree of
//! input N until the job finishes, and `job-inputs/copy-N` is the copy for unsandboxed tasks.

mod download;

use std::io;
use std::path::{Path, PathBuf};

use prism_downloads::{Scope, Tree};
use prism_spec::JobSpec;
use prism_types::JobId;

use super::peers::NoPeers;
use super::{StagedInputs, StagingError, field_error, store};
use crate::outputs::input_links::InputMount;
use crate::session::WorkerShared;
use download::InputDownload;

pub(super) fn stage(
    shared: &WorkerShared,
    job: JobId,
    spec: &JobSpec,
    staged: &mut StagedInputs,
) -> Result<Vec<InputMount>, StagingError> {
    let mut mounts = Vec::new();
    if spec.attached.job_inputs.is_empty() {
        return Ok(mounts);
    }
    let config = &shared.config;
    let directory = crate::inputs::dir(&config.data_dir, job).join("job-inputs");
    std::fs::create_dir_all(&directory).map_err(field_error("inputs"))?;
    let scope = store(config).scope(spec.namespace.as_str());
    let scope = scope.map_err(field_error("inputs"))?;
    let needs_copy = crate::launch::is_unsandboxed(config, spec);
    for (position, input) in (0..).zip(&spec.attached.job_inputs) {
        let holder = directory.join(position.to_string());
        let mount = || -> io::Result<(PathBuf, PathBuf)> {
            let download = InputDownload {
                shared,
                scope: &scope,
                namespace: &spec.namespace,
                directory: &directory,
                job,
                position,
            };
            let tree = held_tree(&scope, &holder).map_or_else(|| download.tree(), Ok)?;
            download.check_wanted()?;
            tree.hold(&holder)?;
            let layer = tree.layer()?.join("work");
            // A layer's files are hard links to the producer's, and only a sandbox protects them.
            if needs_copy {
                let copy = directory.join(format!("copy-{position}"));
                return tree.copy_to(&copy).map(|()| (copy, layer));
            }
            Ok((layer.clone(), layer))
        };
        let (path, dir) = mount().map_err(|error| StagingError::JobInput {
            producer: input.source.clone(),
            error,
        })?;
        staged.mount(path, &input.at, true);
        let at = input.at.clone();
        mounts.push(InputMount { at, dir });
    }
    Ok(mounts)
}

/// The tree from an earlier staging of the job, which outlasts a restart and the producer's node.
fn held_tree(scope: &Scope, holder: &Path) -> Option<Tree> {
    prism_fs::entries(holder).find_map(|(sha256, _)| scope.tree(&sha256, &NoPeers).ok())
}
