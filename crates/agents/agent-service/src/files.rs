//! Records the size of agents' directories and their hosts' reports about files.

use prism_agents::{AgentCommand, BlobRef, Caller, FileReport, ProgramCall};
use prism_protocol::HostReply;
use prism_state::State;
use prism_types::{Name, Rejection};

use crate::replays::has_replay_format;
use crate::service::invalid;
use crate::{AgentService, CallContext, Result};

/// Sizes are rounded up, so that most saves need no second commit.
const SIZE_UNIT: u64 = 64 << 10;

impl AgentService {
    pub(crate) async fn report_files(
        &self,
        caller: Caller,
        report: FileReport,
    ) -> Result<HostReply> {
        if !self.control.read(has_replay_format).await {
            return Err(invalid(
                "reports about files need a newer data format; upgrade all servers",
            ));
        }
        self.propose(AgentCommand::Program(caller, ProgramCall::Files(report)))
            .await?;
        Ok(HostReply::Done)
    }

    /// Gives a host that predates data format 5 a version that it can read.
    pub(crate) async fn readable_status(
        &self,
        context: &CallContext,
        mut reply: HostReply,
    ) -> Result<HostReply> {
        if let HostReply::Status(status) = &mut reply
            && let Some(version) = status.directory
            && context.has_older_host
            && status.supports_turns
        {
            let blobs = self.control.blobs();
            let readable = blobs.without_pages(&context.namespace, version).await;
            match readable.map_err(Rejection::from) {
                Ok(readable) => status.directory = Some(readable),
                Err(error) if error.retryable => return Err(error),
                // The host's restore fails too, and reports the loss.
                Err(_) => {}
            }
        }
        Ok(reply)
    }

    /// Precedes the version's commit. Equal files can have another version, as after a replay has
    /// rewritten them, or after a restart of the node's daemon.
    pub(crate) async fn report_if_unchanged(
        &self,
        caller: Caller,
        namespace: &Name,
        version: BlobRef,
    ) -> Result<()> {
        let read = |state: &State| {
            let agent = state.agents().agent(caller.agent)?;
            (agent.has_turn_forks() && agent.directory != Some(version)).then_some(agent.directory)
        };
        let Some(committed) = self.control.read(read).await else {
            return Ok(());
        };
        let blobs = self.control.blobs();
        let compared = blobs.has_same_files(namespace, committed, version).await;
        match compared.map_err(Rejection::from) {
            Ok(true) => {
                let report = FileReport::Unchanged { committed, version };
                self.report_files(caller, report).await.map(drop)
            }
            Err(error) if error.retryable => Err(error),
            // A lost version must not prevent the save that replaces it.
            Ok(false) | Err(_) => Ok(()),
        }
    }

    /// Precedes the version's commit, which may end the run.
    pub(crate) async fn charge_directory(
        &self,
        caller: Caller,
        namespace: &Name,
        stored_bytes: u64,
    ) -> Result<()> {
        let bytes = stored_bytes.next_multiple_of(SIZE_UNIT);
        let report = |state: &State| {
            let before = state.agents().agent(caller.agent)?.directory_bytes();
            let others = state
                .usage(namespace)
                .resources
                .disk
                .0
                .saturating_sub(before);
            let quota = state.namespace(namespace)?.quota.disk;
            let exceeds_quota = quota.is_some_and(|quota| others.saturating_add(bytes) > quota.0);
            (bytes != before && has_replay_format(state)).then_some(FileReport::Size {
                bytes,
                exceeds_quota,
            })
        };
        if let Some(report) = self.control.read(report).await {
            self.report_files(caller, report).await?;
        }
        Ok(())
    }
}
