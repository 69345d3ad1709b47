//! Restarts a server whose store has found its database damaged, because the store is rebuilt when it opens.

use std::os::unix::process::CommandExt;
use std::process::Command;

use prism_raft::StoreDamage;

/// Replaces this process with a new start of itself, which needs no service manager. Running work
/// continues, as in any restart. A server without peers exits.
pub(crate) fn restart_or_exit(damage: &StoreDamage) {
    let mut arguments = std::env::args_os();
    if damage.can_rebuild
        && let (Ok(program), Some(name)) = (std::env::current_exe(), arguments.next())
    {
        tracing::error!("{damage}; this server is restarting to rebuild its store");
        let error = Command::new(program).arg0(name).args(arguments).exec();
        tracing::error!(%error, "cannot restart this server");
    }
    damage.exit();
}
