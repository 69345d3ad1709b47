//! Drops privileges and restricts system calls just before exec.

use std::os::fd::AsFd;

use prism_runtime::{Launch, ProcessSettings};
use prism_sys::{creds, filter, landlock};

use super::user::User;
use super::{Context, SetupResult, StepContext, capabilities, ulimits};

/// Who is locked in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProcessRole {
    /// Our own first process of a sandbox, which does nothing.
    Idle,
    /// A task.
    Task,
    /// One whom the modes of its account's files bind as they bind the account.
    BoundTask,
    /// A program in a sandbox.
    Program,
}

impl ProcessRole {
    /// A task of an ordinary account is not to write over that account's protected files. But where it has other users, it needs root's
    /// powers for what `tar` gives to those.
    pub fn task(ctx: &Context<'_>, launch: &Launch) -> Self {
        let is_alone = || {
            std::fs::read_to_string("/proc/self/uid_map")
                .is_ok_and(|map| map.split_whitespace().skip(2).eq(["1"]))
        };
        match ctx.user.is_some()
            && launch.volumes.iter().any(|volume| !volume.read_only)
            && is_alone()
        {
            true => Self::BoundTask,
            false => Self::Task,
        }
    }
}

/// Gives up all privilege for good, but that over the sandbox's own users. The filter comes last, because it forbids what the steps before
/// it need.
pub fn lock(ctx: &Context<'_>, who: ProcessRole) -> SetupResult<()> {
    let kept = match who {
        ProcessRole::Idle => 0,
        ProcessRole::BoundTask => creds::NAMESPACE_ROOT_CAPS & !creds::DAC_OVERRIDE,
        ProcessRole::Task | ProcessRole::Program => creds::NAMESPACE_ROOT_CAPS,
    };
    creds::keep_capabilities(kept).step("drop capabilities")?;
    restrict(ctx, who)
}

/// Like [`lock`], with a workload's limits, capabilities and user.
pub fn lock_workload(
    ctx: &Context<'_>,
    who: ProcessRole,
    settings: &ProcessSettings,
    user: Option<&User>,
) -> SetupResult<()> {
    let mut kept = capabilities::select(settings)?;
    if who == ProcessRole::BoundTask {
        kept &= !creds::DAC_OVERRIDE;
    }
    creds::bound_capabilities(kept).step("drop capabilities")?;
    restrict(ctx, who)?;
    ulimits::apply(&settings.ulimits)?;
    // Changing the user needs capabilities that the workload may have dropped.
    user.map(User::switch).transpose()?;
    creds::set_capabilities(if creds::uid() == 0 { kept } else { 0 }).step("drop capabilities")
}

fn restrict(ctx: &Context<'_>, who: ProcessRole) -> SetupResult<()> {
    creds::no_new_privs().step("forbid new privileges")?;
    creds::umask(0o022);
    // Each command would be a domain of its own, and `lsof`, `fuser` and debuggers in one could not look at what another has started.
    if ctx.landlock >= landlock::FIRST_WITH_REFER && who != ProcessRole::Program {
        confine(ctx.landlock, who != ProcessRole::Idle)?;
    }
    load_filter(ctx)
}

/// The same for a command of another user than root, who can become root of the sandbox again by `sudo`. So an exec has to bring root's
/// capabilities back, which `no_new_privs` would forbid. It can bring no others: they are out of the bounding set, and every mount is `nosuid`.
pub fn lock_as(ctx: &Context<'_>, user: &User) -> SetupResult<()> {
    load_filter(ctx)?;
    creds::keep_capabilities(creds::NAMESPACE_ROOT_CAPS).step("drop capabilities")?;
    creds::umask(0o022);
    user.take()
}

fn load_filter(ctx: &Context<'_>) -> SetupResult<()> {
    if !ctx.filter.is_empty() {
        filter::load(ctx.filter).step("load the seccomp filter")?;
    }
    Ok(())
}

/// Within its root a program may do all but make devices; a task's signals and abstract sockets stay in it.
fn confine(abi: u32, scoped: bool) -> SetupResult<()> {
    let mut governed = landlock::FILES_ALL;
    for (since, right) in [(3, landlock::TRUNCATE), (5, landlock::IOCTL_DEV)] {
        if abi < since {
            governed &= !right;
        }
    }
    let allowed = governed & !(landlock::MAKE_CHAR | landlock::MAKE_BLOCK);
    let scope = if scoped && abi >= 6 {
        landlock::SCOPE_ABSTRACT | landlock::SCOPE_SIGNAL
    } else {
        0
    };
    let root = std::fs::File::open("/").step("open the root")?;
    landlock::restrict(abi, root.as_fd(), governed, allowed, scope).step("apply the Landlock rules")
}
