//! State machine commands that manage sandboxes and record workers' reports about instances.

use std::sync::Arc;

use prism_spec::SandboxSpec;
use prism_types::{DriftReport, InstanceId, InstanceStatus, Millis, NodeId, Rejection, TimeMs};

use super::decide::{fork, instance_report, reservation, sandbox};
use crate::access::audit::{AuditSubject, with_namespace};
use crate::area::AreaCommand;
use crate::decide::draft::ChangeBuilder;
use crate::{Reply, State, Subject};

/// A command on instances.
#[derive(Clone, Debug)]
pub enum InstanceCommand {
    /// Accepts a sandbox.
    CreateSandbox {
        /// Sandbox ID.
        id: InstanceId,
        /// The requested spec.
        spec: Arc<SandboxSpec>,
    },
    /// Accepts a sandbox and places it on the node that has its snapshot.
    CreateSandboxOn {
        /// The sandbox.
        id: InstanceId,
        /// The requested spec.
        spec: Arc<SandboxSpec>,
        /// The node.
        node: NodeId,
    },
    /// Creates unnamed copies of a sandbox on its node. The reply names the last copy.
    ForkSandbox {
        /// The original.
        id: InstanceId,
        /// The snapshot that exactly these copies start from.
        snapshot: String,
        /// Distinct IDs for the copies.
        copies: Vec<InstanceId>,
        /// Replaces the original's initial lifetime. Zero means no limit.
        timeout: Option<Millis>,
    },
    /// Stops a sandbox and retains its files.
    StopSandbox {
        /// The sandbox.
        id: InstanceId,
    },
    /// Restarts a stopped sandbox with its retained files.
    StartSandbox {
        /// The sandbox.
        id: InstanceId,
    },
    /// Stops a sandbox and removes its files.
    DeleteSandbox {
        /// The sandbox.
        id: InstanceId,
    },
    /// Sets a sandbox's expiry time.
    SetSandboxTimeout {
        /// The sandbox.
        id: InstanceId,
        /// The expiry time. `None` never expires.
        until: Option<TimeMs>,
    },
    /// Lengthens a sandbox's lifetime. The rejection is retryable while a pause
    /// on timeout is in progress.
    ExtendSandbox {
        /// The sandbox.
        id: InstanceId,
        /// Minimum remaining lifetime, counted from now or from the end of a pause.
        lifetime: Millis,
        /// Discards the time that was left when a pause began, but not a lifetime requested since.
        renew: bool,
    },
    /// Changes the given settings of a sandbox.
    UpdateSandbox {
        /// The sandbox.
        id: InstanceId,
        /// Replaces the egress rules. The caller must forward them to the node of a running sandbox.
        network: Option<Vec<prism_types::EgressRule>>,
        /// Replaces the pause retention. Zero keeps a paused sandbox.
        pause_retention: Option<Millis>,
    },
    /// Reduces the memory reservation of a paused sandbox that has `pause.idle`.
    ReleaseSandboxMemory {
        /// The sandbox.
        id: InstanceId,
        /// The memory that its frozen processes and in-memory files hold.
        held: prism_types::Bytes,
    },
    /// Reserves the memory that a sandbox has released, or queues the sandbox for it.
    RestoreSandboxMemory {
        /// The sandbox.
        id: InstanceId,
    },
    /// Records a worker's status of an instance, unless its generation is outdated.
    Report {
        /// The reporting node.
        node: NodeId,
        /// The instance.
        id: InstanceId,
        /// The status.
        status: InstanceStatus,
    },
    /// Records an event for drift: a difference that a worker found between an instance's desired and actual state.
    RecordDrift {
        /// The reporting node.
        node: NodeId,
        /// The difference.
        report: DriftReport,
    },
}

impl AreaCommand for InstanceCommand {
    fn decide(&self, d: &mut ChangeBuilder<'_>) -> Result<Reply, Rejection> {
        match self {
            Self::CreateSandbox { id, spec } => sandbox::create(d, *id, spec, None),
            Self::CreateSandboxOn { id, spec, node } => sandbox::create(d, *id, spec, Some(*node)),
            Self::ForkSandbox {
                id,
                snapshot,
                copies,
                timeout,
            } => fork::fork(d, *id, snapshot, copies, *timeout),
            Self::StopSandbox { id } => sandbox::stop(d, *id),
            Self::StartSandbox { id } => sandbox::start(d, *id),
            Self::DeleteSandbox { id } => sandbox::delete(d, *id),
            Self::UpdateSandbox {
                id,
                network,
                pause_retention,
            } => sandbox::update(d, *id, network.as_deref(), *pause_retention),
            Self::ExtendSandbox {
                id,
                lifetime,
                renew,
            } => sandbox::extend(d, *id, *lifetime, *renew),
            Self::SetSandboxTimeout { id, until } => sandbox::set_timeout(d, *id, *until),
            Self::ReleaseSandboxMemory { id, held } => reservation::release(d, *id, *held),
            Self::RestoreSandboxMemory { id } => reservation::request(d, *id),
            Self::Report { node, id, status } => Ok(instance_report::report(d, *node, *id, status)),
            Self::RecordDrift { node, report } => instance_report::drift(d, *node, report),
        }
    }

    fn audit_subject(&self, state: &State) -> AuditSubject {
        match self {
            Self::CreateSandbox { id, spec } | Self::CreateSandboxOn { id, spec, .. } => {
                (Subject::Sandbox(*id), Some(spec.namespace.clone()))
            }
            Self::DeleteSandbox { id }
            | Self::ForkSandbox { id, .. }
            | Self::StopSandbox { id }
            | Self::StartSandbox { id }
            | Self::UpdateSandbox { id, .. }
            | Self::ExtendSandbox { id, .. }
            | Self::ReleaseSandboxMemory { id, .. }
            | Self::RestoreSandboxMemory { id }
            | Self::SetSandboxTimeout { id, .. } => with_namespace(state, Subject::Sandbox(*id)),
            Self::Report { .. } | Self::RecordDrift { .. } => (Subject::Cluster, None),
        }
    }
}
