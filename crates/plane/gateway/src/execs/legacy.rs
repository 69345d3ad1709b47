//! Translates the exec errors of released supervisors.

use prism_protocol::NodeError;
use prism_types::SandboxId;

/// Replaces the internal run ID in an error with the exec ID that the caller knows.
pub(super) fn with_exec_label(mut error: NodeError, sandbox: SandboxId) -> NodeError {
    error.message = error.message.replace(&format!("run e.{sandbox}."), "exec ");
    error
}
