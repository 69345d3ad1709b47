//! Where a command runs, for messages and advice.

/// A sandbox or workload, as the user named it.
#[derive(Clone, Copy, Debug)]
pub enum ExecTarget<'a> {
    /// A sandbox.
    Sandbox(&'a str),
    /// An instance of a workload.
    Workload {
        /// Workload name or ID.
        name: &'a str,
        /// Name of the instance's node.
        node: Option<&'a str>,
    },
}

impl ExecTarget<'_> {
    pub(super) fn noun(self) -> &'static str {
        match self {
            Self::Sandbox(_) => "sandbox",
            Self::Workload { .. } => "workload",
        }
    }

    /// The command line that runs `subcommand` on this target.
    pub(super) fn command(self, subcommand: &str) -> String {
        let (Self::Sandbox(name) | Self::Workload { name, .. }) = self;
        format!("prismctl {} {subcommand} {name}", self.noun())
    }

    /// The command line that shows which commands are still running.
    pub(super) fn list_commands(self) -> String {
        match self {
            Self::Sandbox(_) => self.command("execs"),
            Self::Workload { .. } => format!("{} -- ps -ef", self.command("exec")),
        }
    }
}
