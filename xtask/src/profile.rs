//! The two cargo profiles that xtask builds with.

/// A cargo profile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Profile {
    /// Unoptimised.
    Dev,
    /// What users run.
    Release,
}

impl Profile {
    /// The cargo flag that selects this profile.
    pub fn flag(self) -> &'static str {
        match self {
            Self::Dev => "--profile=dev",
            Self::Release => "--profile=release",
        }
    }

    /// The output directory, relative to the repository root.
    pub fn directory(self) -> &'static str {
        match self {
            Self::Dev => "target/debug",
            Self::Release => "target/release",
        }
    }
}
