//! Requests to a running sandbox, shared by every layer from the gateway to the supervisor.

use serde::{Deserialize, Serialize};

/// The far end of a channel: a stream of bytes into a sandbox, out of it, or both.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Endpoint {
    /// Sends one version of a file, from an offset.
    File(String, u64),
    /// Sends what these paths or patterns name, as a tar archive.
    Pack(Vec<String>),
    /// Unpacks a tar archive at a path.
    Unpack(String),
    /// A connection to a port of the sandbox's loopback.
    Connect(u16),
    /// Listens on such a port; carries no bytes itself.
    Listen(u16),
    /// Carries a [file session](crate::file_session). Since protocol version 10.
    Files(crate::file_session::SessionKind),
}

/// Set to `stdout` for a command whose standard error is its standard output, as with `2>&1`.
pub const STDERR_VARIABLE: &str = "PRISM_STDERR";

/// Tells the commands of a sandbox that asked for a size of disk how many bytes that is.
pub const DISK_VARIABLE: &str = "PRISM_DISK";

/// Stands in the place of the program, before a user's name. A supervisor outlives upgrades, and one that knows nothing of users must
/// fail to find this program, not run the command as root.
const AS_USER: &str = "prism:as-user";

/// A command that is to run as a user of its sandbox.
pub fn with_user(user: Option<String>, argv: Vec<String>) -> Vec<String> {
    match user {
        Some(user) => [AS_USER.to_owned(), user].into_iter().chain(argv).collect(),
        None => argv,
    }
}

/// The user and the command of [`with_user`].
pub fn split_user(argv: &[String]) -> (Option<&str>, &[String]) {
    match argv {
        [mark, user, command @ ..] if mark == AS_USER => (Some(user), command),
        _ => (None, argv),
    }
}
