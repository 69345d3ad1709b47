//! The files of each version of the archive volume.

use std::collections::BTreeMap;

use prism_e2e::chaos::Random;

/// The contents of files, by name.
pub type FileContents = BTreeMap<String, String>;

const SHARED_BYTES: usize = 1 << 20;
const OWN_BYTES: usize = 32 << 10;

fn noise(seed: u64, bytes: usize) -> String {
    let mut random = Random::with_seed("archive", seed);
    let words = (0..bytes / 16).map(|_| format!("{:016x}", random.next_u64()));
    words.collect()
}

/// All versions share one file, so that a new backup refers to the data of earlier ones.
pub fn files_of(version: u64) -> FileContents {
    FileContents::from([
        ("version".to_owned(), version.to_string()),
        ("own".to_owned(), noise(version, OWN_BYTES)),
        ("shared".to_owned(), noise(u64::MAX, SHARED_BYTES)),
    ])
}

/// The version that has exactly these files, if there is one.
pub fn version_of(files: &FileContents) -> Option<u64> {
    let version = files.get("version")?.parse().ok()?;
    (*files == files_of(version)).then_some(version)
}
