//! Checks that the chaos test's PostgreSQL volume was initialised once and never had two writers.
//!
//! The database's entrypoint records events as files on the volume. They are read from the nodes'
//! disks, so the check relies on neither Prism's reports nor PostgreSQL's lock file.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// Every event seen so far on any node, including those of volumes that have since been emptied.
#[derive(Debug, Default)]
pub struct VolumeEvents {
    names: BTreeSet<String>,
}

/// A misuse of the database's volume.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum VolumeViolation {
    /// An instance started while a process of another still had the volume.
    #[error("two instances had the database's volume at once")]
    TwoWriters,
    /// The database was initialised this many times instead of once.
    #[error("the database was initialised {0} times")]
    Initialised(usize),
}

impl VolumeEvents {
    /// Adds the events of all volumes in a node's volume directory, which need not exist.
    pub fn collect(&mut self, volumes: &Path) {
        let entries = |path: &Path| fs::read_dir(path).into_iter().flatten().flatten();
        for volume in entries(volumes) {
            for event in entries(&volume.path().join("data/chaos-events")) {
                self.names
                    .insert(event.file_name().to_string_lossy().into_owned());
            }
        }
    }

    /// Counts the starts of the database.
    pub fn starts(&self) -> usize {
        self.count("start.")
    }

    /// Checks that the database was initialised once and never had two writers.
    ///
    /// # Errors
    /// Returns the first violation.
    pub fn check(&self) -> Result<(), VolumeViolation> {
        match (self.count("overlap."), self.count("init.")) {
            (0, 1) => Ok(()),
            (0, times) => Err(VolumeViolation::Initialised(times)),
            _ => Err(VolumeViolation::TwoWriters),
        }
    }

    fn count(&self, prefix: &str) -> usize {
        self.names
            .iter()
            .filter(|name| name.starts_with(prefix))
            .count()
    }
}
