//! The in-process node that `run` starts when no server is configured.

use std::path::PathBuf;
use std::time::Duration;

use prism_local_runs::backend;
use prism_local_runs::node::{LocalNode, NodeRequest};
use prism_runtime::UnsandboxedFallback;
use prism_spec::{IsolationSpec, Submission, TASK_DIR};
use prism_types::Resources;

use crate::exit::Failure;
use crate::output::{CliOutput, human};
use crate::server::Server;
use crate::settings::Target;
use crate::verb::pipeline::without_repeated_notes;

/// A running embedded node.
#[derive(Debug)]
pub struct Node {
    pub local: LocalNode,
    runs_unsandboxed: bool,
}

/// Starts a node with the given capacity on a loopback port (0 picks a free one). Warns about
/// features that the jobs will lack.
///
/// # Errors
/// Fails if the node cannot start. The message names what the machine lacks.
pub async fn start(
    (data, port): (PathBuf, u16),
    capacity: Resources,
    jobs: &[&Submission],
    out: &CliOutput,
) -> Result<Node, Failure> {
    for job in jobs {
        crate::volumes::check_exist(&job.spec).map_err(Failure::file)?;
    }
    out.detail(&format!(
        "starting a node in this process; its data is in {}",
        data.display()
    ));
    let request = NodeRequest {
        data,
        port,
        capacity,
        microvm: jobs.iter().any(|job| job.spec.isolation.is_guest()),
    };
    let local = backend::require()?.start_node(request).await?;
    let checked = without_repeated_notes(out, |out| {
        let lacks_sandbox = jobs.iter().map(|job| check_job(job, &local, out));
        lacks_sandbox.collect::<Result<Vec<bool>, Failure>>()
    });
    match checked {
        Ok(lacks_sandbox) => Ok(Node {
            runs_unsandboxed: local.unsandboxed == UnsandboxedFallback::All && jobs.is_empty()
                || lacks_sandbox.contains(&true),
            local,
        }),
        Err(e) => {
            local.stop().await;
            Err(e)
        }
    }
}

/// Warns about features that a job will lack on this node. Returns whether it lacks its sandbox.
fn check_job(submission: &Submission, local: &LocalNode, out: &CliOutput) -> Result<bool, Failure> {
    let job = &submission.spec;
    if let Some(volume) = job.volumes.iter().find(|volume| volume.path == TASK_DIR) {
        out.note(&format!(
            "tasks see this machine's {TASK_DIR} at {}; files written elsewhere in {TASK_DIR} are deleted when the task finishes",
            volume.at
        ));
    }
    let unsandboxed_reason = match local.unsandboxed {
        _ if job.isolation != IsolationSpec::Sandbox => None,
        UnsandboxedFallback::All => Some("sandboxes are unavailable on this machine"),
        UnsandboxedFallback::WithDisk if job.resources.disk.0 > 0 || job.has_outputs() => Some(
            "the run directory does not support disk-backed sandboxes (set XDG_STATE_HOME to move it)",
        ),
        UnsandboxedFallback::OnHostImage if job.image == prism_spec::ImageRef::Host => {
            Some("sandboxes on this machine need an image (--image)")
        }
        UnsandboxedFallback::WithDisk
        | UnsandboxedFallback::OnHostImage
        | UnsandboxedFallback::None => None,
    };
    if let Some(why) = unsandboxed_reason {
        out.note(&format!(
            "{why}, so tasks run unsandboxed with your full permissions; run `prismctl doctor` for a fix"
        ));
    }
    if unsandboxed_reason.is_some() || !job.isolation.is_isolated() {
        super::unsandboxed::check_volumes(job).map_err(Failure::file)?;
        super::unsandboxed::note_differences(submission, out);
    }
    Ok(unsandboxed_reason.is_some())
}

/// Connects to an embedded node in this or another process.
///
/// # Errors
/// Fails if the address is invalid.
pub fn server(api: String, token: String, out: &CliOutput) -> Result<Server, Failure> {
    let target = Target {
        namespace_is_explicit: false,
        tls: crate::context::TlsSettings::default(),
        api,
        token: Some(token),
        context: None,
        namespace: None,
        explicit: true,
        fails_over: false,
    };
    let mut server = Server::new(&target, Duration::from_secs(60), out)?;
    server.is_embedded = true;
    Ok(server)
}

impl Node {
    /// Connects to this node through its API, like any other server.
    ///
    /// # Errors
    /// Fails if the address is invalid.
    pub fn server(&self, out: &CliOutput) -> Result<Server, Failure> {
        let LocalNode { api_url, token, .. } = &self.local;
        let mut server = server(api_url.clone(), token.clone(), out)?;
        server.runs_unsandboxed = self.runs_unsandboxed;
        Ok(server)
    }
}

/// Lowers the default task memory to fit a very small machine.
pub fn fit_default_memory(task: &mut Resources, capacity: &Resources, out: &CliOutput) {
    if task.memory == prism_spec::limits::MEMORY_DEFAULT
        && (1..task.memory.0).contains(&capacity.memory.0)
    {
        task.memory = capacity.memory;
        out.note(&format!(
            "each task is limited to {} of memory, which is all this machine has available for tasks",
            human::size(capacity.memory.0)
        ));
    }
}

#[cfg(test)]
mod tests {
    use prism_local_runs::node::check_fits;

    use super::*;

    #[test]
    fn too_much_memory_reports_both_amounts_and_the_flag() {
        let memory = |gib: u64| Resources {
            memory: prism_types::Bytes(gib << 30),
            ..Resources::default()
        };
        let failure = check_fits(&memory(16), &memory(500))
            .map_err(Failure::from)
            .unwrap_err();
        assert_eq!(failure.exit(), crate::exit::Exit::Usage);
        for part in ["500 GiB", "16 GiB", "--memory", "PRISM-R001"] {
            assert!(failure.to_string().contains(part), "{failure}");
        }
    }
}
