//! Labels and names by which `prismctl run` recognises its jobs.

/// The name of a command that is given none.
pub const UNNAMED: &str = "command";
/// Label by which `run` finds its runs again.
pub const RUN_LABEL: &str = "prism-run-digest";
/// The label with the digest that the name of a run's image had.
pub const IMAGE_LABEL: &str = "prism-run-image";
/// The same without its limits.
pub const WORK_LABEL: &str = "prism-run-work";
/// The folder of the machine beneath which a run may write, or `nowhere`.
pub const WRITES_LABEL: &str = "prism-run-writes";
