//! Records the size of agents' directories and their hosts' reports about files.

use prism_agents::{AgentCommand, BlobRef, Caller, FileReport, ProgramCall};
use prism_protocol::HostReply;
use prism_state::State;
use prism_types::{Bytes, Name};

use crate::replays::has_replay_format;
use crate::service::invalid;
use crate::{AgentService, Result};

/// Sizes are rounded up, so that most saves need no second commit.
const SIZE_UNIT: u64 = 64 << 10;
/// How far open steps may take a namespace beyond its disk quota. Never more than the quota itself.
const QUOTA_EXCESS_MAX: u64 = 64 << 20;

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

    /// Precedes the version's commit, which may end the run. Returns whether the directory has
    /// grown again since it exceeded the quota.
    pub(crate) async fn charge_directory(
        &self,
        caller: Caller,
        namespace: &Name,
        version: BlobRef,
    ) -> Result<bool> {
        let manifest = self.control.blobs().manifest(namespace, version).await?;
        let bytes = manifest.stored_bytes().next_multiple_of(SIZE_UNIT);
        let report = |state: &State| {
            let agent = state.agents().agent(caller.agent)?;
            let before = agent.directory_bytes();
            let grew_again = bytes > before
                && agent
                    .files
                    .as_ref()
                    .is_some_and(|files| files.outgrew_quota);
            let others = state
                .usage(namespace)
                .resources
                .disk
                .0
                .saturating_sub(before);
            let quota = state.namespace(namespace)?.quota.disk;
            let exceeds_quota = quota.is_some_and(|quota| others.saturating_add(bytes) > quota.0);
            let size = FileReport::Size {
                bytes,
                exceeds_quota,
            };
            (bytes != before && has_replay_format(state)).then_some((size, grew_again))
        };
        let Some((report, grew_again)) = self.control.read(report).await else {
            return Ok(false);
        };
        self.report_files(caller, report).await?;
        Ok(grew_again)
    }

    /// An agent normally parks for the quota between steps, but it may always have one open.
    pub(crate) async fn limit_quota_excess(&self, caller: Caller) {
        let report = |state: &State| {
            let agent = state.agents().agent(caller.agent)?;
            let namespace = &agent.namespace;
            let quota = state.namespace(namespace)?.quota.disk?;
            let excess = state
                .usage(namespace)
                .resources
                .disk
                .0
                .checked_sub(quota.0)?;
            let message = format!(
                "the agent's saved files keep growing, and namespace {namespace} is {} over its {quota} disk quota; raise the quota or remove other agents",
                Bytes(excess)
            );
            (agent.counts.running_steps > 0 && excess > QUOTA_EXCESS_MAX.min(quota.0))
                .then(|| FileReport::QuotaExceeded(message.into()))
        };
        if let Some(report) = self.control.read(report).await {
            // An interrupted step may replace the park's reason with its own.
            let warning = "open steps were stopped because the saved files exceeded the disk quota";
            _ = self
                .report_files(caller, FileReport::Warnings(vec![warning.into()]))
                .await;
            // After an error, the next growth tries again.
            _ = self.report_files(caller, report).await;
        }
    }
}
