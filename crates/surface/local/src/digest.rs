//! Content digests that identify a run.

use prism_spec::Submission;
use sha2::{Digest, Sha256};

/// What a run is recognised by: everything that is submitted, contents of files included.
pub fn digest(submission: &Submission) -> String {
    let mut same = submission.clone();
    // A file that was only touched is the same.
    same.spec.file_times = Vec::new();
    same.spec
        .project
        .trees
        .iter_mut()
        .for_each(|tree| tree.sha256.clear());
    hex_digest(&same.to_wire().to_string())
}

pub(crate) fn hex_digest(text: &str) -> String {
    let hash = Sha256::digest(text);
    hash.iter().map(|b| format!("{b:02x}")).collect()
}
