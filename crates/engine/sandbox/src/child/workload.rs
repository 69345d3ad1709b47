//! The setup steps that only a workload's main program needs.

use prism_runtime::{Program, WorkloadOptions};
use prism_sys::process::{self, SpawnPlan};
use prism_sys::{init, stdio};
use rustix::process::{Signal, set_parent_process_death_signal};

use super::user::{self, User};
use super::user_files::UserFiles;
use super::{Context, SetupResult, StepContext, WAKE, program};

/// A main program whose user has been looked up.
pub struct MainProgram {
    pub program: Program,
    user: Option<User>,
    init: bool,
}

impl MainProgram {
    /// Called inside the sandbox, as its root user.
    pub fn prepare(
        program: &Program,
        options: &WorkloadOptions,
        files: &UserFiles,
    ) -> SetupResult<Self> {
        let (user, program) = user::of(program, true)?;
        if let Some(user) = &user {
            user.claim(files)?;
        }
        Ok(Self {
            program,
            user,
            init: options.init,
        })
    }

    /// Changes to the program's user. Without an init, this process then becomes the program, so
    /// it must not be running in a spawner's memory.
    pub fn enter(&self, ctx: &Context<'_>, plan: &SpawnPlan) -> SetupResult<()> {
        if let Some(user) = &self.user {
            user.switch()?;
            // A change of credentials clears it.
            set_parent_process_death_signal(Some(Signal::KILL))
                .step("set the parent death signal")?;
        }
        if self.init {
            init::block_all_signals();
            return Ok(());
        }
        ctx.entry.running(1);
        ctx.wake.write();
        stdio::close_range(WAKE.unsigned_abs(), u32::MAX).step("close inherited descriptors")?;
        Err(program::why_here(
            &self.program,
            &process::exec(ctx.proof, plan),
        ))
    }
}
