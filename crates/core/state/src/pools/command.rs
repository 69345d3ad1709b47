//! Commands on pools, from operators, the pool controller, the provider service and workers.

use prism_spec::PoolSpec;
use prism_types::{Millis, Name, NodeId, Rejection, TimeMs, TokenId};

use crate::access::audit::AuditSubject;
use crate::area::AreaCommand;
use crate::decide::draft::ChangeBuilder;
use crate::{Reply, State, Subject};

/// A command on a pool or one of its machines. Each replies `Reply::Ok`.
#[derive(Clone, Debug, PartialEq)]
pub enum PoolCommand {
    /// Creates or updates a pool.
    Apply(Box<PoolSpec>),
    /// Stops requesting machines. Existing ones keep working until they are idle.
    Pause(Name),
    /// Requests machines again, and forgets earlier failures.
    Resume(Name),
    /// Removes the pool once its machines are gone.
    Delete {
        /// The pool.
        pool: Name,
        /// Removes the pool now, and forgets its machines without the provider's confirmation.
        force: bool,
    },
    /// Reserves names for this many new machines.
    Plan(Name, u32),
    /// Commits a planned machine's join token. Only the proposer may then call `create`, once.
    Launch {
        /// The pool.
        pool: Name,
        /// The machine.
        machine: Name,
        /// The public half of the token.
        token: TokenId,
        /// SHA-256 of the token's secret.
        hash: [u8; 32],
    },
    /// Records the result of `create`.
    Created {
        /// The pool.
        pool: Name,
        /// The machine.
        machine: Name,
        /// The provider's answer.
        outcome: CreateOutcome,
    },
    /// Records the result of `list`.
    Listed {
        /// The pool.
        pool: Name,
        /// The leader's time before the call.
        started: TimeMs,
        /// Every machine that still exists, or the provider's message.
        result: Result<Vec<ListedMachine>, String>,
    },
    /// Records the result of `remove`. Only a later listing confirms the removal.
    Removed {
        /// The pool.
        pool: Name,
        /// The machine.
        machine: Name,
        /// The provider's message if the call failed.
        result: Result<(), String>,
    },
    /// Records whether a machine's node has work.
    SetIdle {
        /// The pool.
        pool: Name,
        /// The machine.
        machine: Name,
        /// Whether the node has no work.
        idle: bool,
    },
    /// Cordons a machine's node, so that it becomes idle.
    Drain {
        /// The pool.
        pool: Name,
        /// The machine.
        machine: Name,
        /// The reason.
        message: String,
    },
    /// Starts a machine's removal and takes its node out of the cluster. A node with tasks loses
    /// them first, and needs the command again.
    Retire {
        /// The pool.
        pool: Name,
        /// The machine.
        machine: Name,
        /// The reason.
        message: String,
        /// Whether this counts toward pausing the pool.
        failed: bool,
    },
    /// A borrowed worker has ended its tasks and leaves, once its replicas are replaced. It need not
    /// belong to a pool.
    Leaving {
        /// The node.
        node: NodeId,
        /// The worker's reason.
        reason: String,
    },
}

/// The result of a provider's `create` call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CreateOutcome {
    /// The machine exists, with this id at the provider.
    Accepted(String),
    /// No machine was created, for a reason that an operator must fix.
    Refused(String),
    /// No machine was created, for a temporary reason. Has the provider's delay, or zero.
    Later(String, Millis),
    /// The call failed with this message, and the machine may exist.
    Unknown(String),
}

/// A machine with this cluster's and this pool's tags.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedMachine {
    /// The name in its tag.
    pub name: Name,
    /// The provider's id.
    pub provider_id: String,
    /// The provider's description of its state, such as a queue reason. May be empty.
    pub status: String,
}

impl AreaCommand for PoolCommand {
    fn decide(&self, d: &mut ChangeBuilder<'_>) -> Result<Reply, Rejection> {
        super::decide::decide(d, self)
    }

    fn audit_subject(&self, _: &State) -> AuditSubject {
        (Subject::Cluster, None)
    }
}
