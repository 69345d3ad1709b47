//! The in-process node that `run` starts when no server is configured.

use std::path::PathBuf;
use std::time::Duration;

use prism_daemon::{EmbeddedNode, PlainInstead};
use prism_local::node::LocalNode;
use prism_spec::{IsolationSpec, Submission, TASK_DIR};
use prism_types::Resources;

use crate::exit::Failure;
use crate::output::{CliOutput, human};
use crate::server::Server;
use crate::settings::Target;

/// A running node of our own.
#[derive(Debug)]
pub struct Node {
    pub local: LocalNode,
    runs_plain: bool,
}

/// Starts it on a port of loopback (0: a free one), with its data in `data` and this much of the machine. Says what the job will lack there.
///
/// # Errors
/// When it cannot start: the message says what the machine lacks.
pub async fn start(
    (data, port): (PathBuf, u16),
    capacity: Resources,
    submission: Option<&Submission>,
    out: &CliOutput,
) -> Result<Node, Failure> {
    submission
        .map_or(Ok(()), |sent| crate::volumes::are_here(&sent.spec))
        .map_err(Failure::file)?;
    out.detail(&format!(
        "starting a node in this process; its data is in {}",
        data.display()
    ));
    let microvm =
        submission.is_some_and(|sent| sent.spec.isolation == prism_spec::IsolationSpec::MicroVm);
    let local = LocalNode::start(data, port, capacity, microvm).await?;
    let Some(submission) = submission else {
        let runs_plain = local.embedded.plain == PlainInstead::All;
        return Ok(Node { local, runs_plain });
    };
    let job = &submission.spec;
    if let Some(volume) = job.volumes.iter().find(|volume| volume.path == TASK_DIR) {
        out.note(&format!(
            "tasks see this machine's {TASK_DIR} at {}; files written elsewhere in {TASK_DIR} are deleted when the task finishes",
            volume.at
        ));
    }
    let without = match local.embedded.plain {
        _ if job.isolation != IsolationSpec::Sandbox => None,
        PlainInstead::All => Some("sandboxes are unavailable on this machine"),
        PlainInstead::WithDisk if job.resources.disk.0 > 0 || job.has_outputs() => Some(
            "the run directory does not support disk-backed sandboxes (set XDG_STATE_HOME to move it)",
        ),
        PlainInstead::WithDisk | PlainInstead::None => None,
    };
    if let Some(why) = without {
        out.note(&format!(
            "{why}, so tasks run unsandboxed with your full permissions; run `prismctl doctor` for a fix"
        ));
    }
    if without.is_some() || job.isolation == IsolationSpec::None {
        if let Err(why) = super::unsandboxed::can_see_volumes(job) {
            local.embedded.shutdown().await;
            return Err(Failure::file(why));
        }
        super::unsandboxed::note_differences(submission, out);
    }
    Ok(Node {
        local,
        runs_plain: without.is_some(),
    })
}

/// An embedded node as a server to ask: our own, or that of another process.
///
/// # Errors
/// When its address is none.
pub fn server(api: String, token: String, out: &CliOutput) -> Result<Server, Failure> {
    let target = Target {
        namespace_is_named: false,
        trusted: crate::context::TlsSettings::default(),
        api,
        token: Some(token),
        context: None,
        namespace: None,
        named: true,
    };
    let mut server = Server::new(&target, Duration::from_secs(60), out)?;
    server.is_embedded = true;
    Ok(server)
}

impl Node {
    /// Talks to it over its own API, as to any server.
    ///
    /// # Errors
    /// When its address is none.
    pub fn server(&self, out: &CliOutput) -> Result<Server, Failure> {
        let EmbeddedNode { api_url, token, .. } = &self.local.embedded;
        let mut server = server(api_url.clone(), token.clone(), out)?;
        server.runs_plain = self.runs_plain;
        Ok(server)
    }
}

/// Lowers the memory that a task has when it says nothing to what a very small machine has.
pub fn fit_usual_memory(task: &mut Resources, has: &Resources, out: &CliOutput) {
    if task.memory == prism_spec::limits::MEMORY_USUAL && (1..task.memory.0).contains(&has.memory.0)
    {
        task.memory = has.memory;
        out.note(&format!(
            "each task is limited to {} of memory, which is all this machine has available for tasks",
            human::size(has.memory.0)
        ));
    }
}

#[cfg(test)]
mod tests {
    use prism_local::node::can_hold;

    use super::*;

    #[test]
    fn too_much_memory_reports_both_amounts_and_the_flag() {
        let memory = |gib: u64| Resources {
            memory: prism_types::Bytes(gib << 30),
            ..Resources::default()
        };
        let failure = can_hold(&memory(16), &memory(500))
            .map_err(Failure::from)
            .unwrap_err();
        assert_eq!(failure.exit(), crate::exit::Exit::Usage);
        for part in ["500 GiB", "16 GiB", "--memory", "PRISM-R001"] {
            assert!(failure.to_string().contains(part), "{failure}");
        }
    }
}
