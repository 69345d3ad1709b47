//! The in-process node that `run` starts when no server is configured.

use std::path::PathBuf;
use std::time::Duration;

use prism_daemon::{EmbedConfig, Embedded, PlainInstead};
use prism_spec::{IsolationSpec, Submission, TASK_DIR};
use prism_types::Resources;

use super::directory::Home;
use super::endpoint::Offer;
use crate::exit::Failure;
use crate::output::{Out, human};
use crate::server::Server;
use crate::settings::Target;

/// A running node of our own.
#[derive(Debug)]
pub struct Node {
    embedded: Embedded,
    data: PathBuf,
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
    out: &Out,
) -> Result<Node, Failure> {
    submission
        .map_or(Ok(()), |sent| crate::volumes::are_here(&sent.spec))
        .map_err(Failure::file)?;
    out.detail(&format!(
        "starting a node in this process; its data is in {}",
        data.display()
    ));
    let embedded = prism_daemon::embed(EmbedConfig {
        data_dir: data.clone(),
        capacity,
        port,
        cache_dir: crate::local::cache_dir()
            .filter(|dir| crate::dirs::make_private(dir).is_ok())
            .unwrap_or_else(|| data.clone()),
        offers: crate::local::offers()?,
    })
    .await
    .map_err(|e| {
        let failure =
            Failure::defect(format!("cannot start a node on this machine: {e}")).code(e.code());
        failure.next("check this machine's setup: prismctl doctor")
    })?;
    let Some(submission) = submission else {
        let runs_plain = embedded.plain == PlainInstead::All;
        return Ok(Node {
            embedded,
            data,
            runs_plain,
        });
    };
    let job = &submission.spec;
    if let Some(volume) = job.volumes.iter().find(|volume| volume.path == TASK_DIR) {
        out.note(&format!(
            "tasks see this machine's {TASK_DIR} at {}; files written elsewhere in {TASK_DIR} are deleted when the task finishes",
            volume.at
        ));
    }
    let without = match embedded.plain {
        _ if job.isolation == IsolationSpec::None => None,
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
            embedded.shutdown().await;
            return Err(Failure::file(why));
        }
        super::unsandboxed::note_differences(submission, out);
    }
    Ok(Node {
        embedded,
        data,
        runs_plain: without.is_some(),
    })
}

/// An embedded node as a server to ask: our own, or that of another process.
///
/// # Errors
/// When its address is none.
pub fn server(api: String, token: String, out: &Out) -> Result<Server, Failure> {
    let target = Target {
        namespace_is_named: false,
        trusted: crate::context::Trusted::default(),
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

/// Whether this machine is large enough for a task. Nobody can join it with another, so it would wait for ever.
///
/// # Errors
/// What it lacks.
pub fn can_hold(has: &Resources, task: &Resources) -> Result<(), Failure> {
    // Where the memory cannot be read no node starts, and that says why.
    if task.fits(has) || has.memory.0 == 0 {
        return Ok(());
    }
    if task.gpu > has.gpu {
        return Err(Failure::invalid(format!("resources.gpu: each task requests {}, but this machine has {}", task.gpu, has.gpu)).next("GPUs are detected from /dev/nvidia0… and /dev/kfd, and filtered by CUDA_VISIBLE_DEVICES"));
    }
    let amount = |of: &Resources| {
        let (memory, disk) = (human::size(of.memory.0), human::size(of.disk.0));
        match task.disk.0 {
            0 => format!("{} cpu and {memory} memory", of.cpu),
            _ => format!("{} cpu, {memory} memory and {disk} disk", of.cpu),
        }
    };
    let (asks, has) = (amount(task), amount(has));
    let text = format!("each task requests {asks}, but this machine has {has} for tasks");
    Err(Failure::invalid(text)
        .next("request less (`resources` in a job file, or --cpu, --memory and --disk), or select a larger cluster with --api"))
}

impl Node {
    /// Talks to it over its own API, as to any server.
    ///
    /// # Errors
    /// When its address is none.
    pub fn server(&self, out: &Out) -> Result<Server, Failure> {
        let Embedded { api_url, token, .. } = &self.embedded;
        let mut server = server(api_url.clone(), token.clone(), out)?;
        server.runs_plain = self.runs_plain;
        Ok(server)
    }

    /// Gives it a larger share of the machine.
    pub fn grant(&self, share: Resources) {
        self.embedded.grant(share);
    }

    /// Lets other processes of this account ask it too.
    pub fn offer(&self, home: &Home) -> Offer {
        home.offer(&self.embedded.api_url, &self.embedded.token)
    }

    /// Ends it in order: what runs is saved or taken up again by the next start.
    pub async fn stop(self) {
        self.embedded.shutdown().await;
        // Each start begins these anew, and the runs that are kept would each have some.
        let _ = std::fs::remove_dir_all(self.data.join("worker/spares"));
    }
}

/// Lowers the memory that a task has when it says nothing to what a very small machine has.
pub fn fit_usual_memory(task: &mut Resources, has: &Resources, out: &Out) {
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
    use super::*;

    #[test]
    fn too_much_memory_reports_both_amounts_and_the_flag() {
        let memory = |gib: u64| Resources {
            memory: prism_types::Bytes(gib << 30),
            ..Resources::default()
        };
        let failure = can_hold(&memory(16), &memory(500)).unwrap_err();
        assert_eq!(failure.exit(), crate::exit::Exit::Usage);
        for part in ["500 GiB", "16 GiB", "--memory", "PRISM-R001"] {
            assert!(failure.to_string().contains(part), "{failure}");
        }
    }
}
