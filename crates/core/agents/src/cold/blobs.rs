//! The blobs that cold agents need, as an index of reference counts.

use std::collections::BTreeSet;

use prism_cold::{ColdEntry, ColdFault, ColdKeys};
use prism_types::Name;

use super::key;
use crate::{AgentTable, BlobKind, BlobRef};

const KINDS: [(BlobKind, &str); 3] = [
    (BlobKind::Payload, "p"),
    (BlobKind::Directory, "d"),
    (BlobKind::Archive, "a"),
];
const DIGEST_DIGITS: usize = 64;

/// A snapshot of the blobs that cold agents name. It can be read without holding the state.
#[derive(Clone, Debug)]
pub struct ColdBlobs(ColdKeys);

impl ColdBlobs {
    /// The namespaces that have such blobs, each with the number of references to them.
    pub fn counts(&self) -> Vec<(Name, u64)> {
        let totals = self.0.totals(key::BLOB_COUNTS);
        Vec::from_iter(totals.filter_map(|(name, count)| {
            let name = self.0.or_fault(key::BLOB_COUNTS, name.parse::<Name>())?;
            Some((name, count))
        }))
    }

    /// A namespace's blobs by digest. A failed read ends the list early and sets [`Self::fault`].
    pub fn roots<'a>(
        &'a self,
        namespace: &Name,
    ) -> impl Iterator<Item = (BlobKind, BlobRef)> + use<'a> {
        let prefix = key::blobs(namespace);
        self.0.prefix(&prefix).filter_map(move |(key, _)| {
            let root = parse_root(&key[prefix.len()..]);
            self.0.or_fault(&key, root.ok_or("the key names no blob"))
        })
    }

    /// The first read that failed. Nothing may be deleted on the basis of this snapshot then.
    pub fn fault(&self) -> Option<&ColdFault> {
        self.0.fault()
    }
}

impl AgentTable {
    /// The blobs of cold agents, which [`Self::visit_blobs`] leaves out.
    pub fn cold_blobs(&self) -> ColdBlobs {
        ColdBlobs(self.cold_keys().clone())
    }
}

pub(super) fn add_roots(
    entry: &mut ColdEntry,
    namespace: &Name,
    roots: &BTreeSet<(BlobKind, BlobRef)>,
) {
    let prefix = key::blobs(namespace);
    for (kind, letter) in KINDS {
        for (_, blob) in roots.iter().filter(|root| root.0 == kind) {
            entry.total(format!("{prefix}{}{letter}{:x}", blob.sha256, blob.size), 1);
        }
    }
    let count = roots.len() as u64;
    entry.total(format!("{}{namespace}", key::BLOB_COUNTS), count);
}

fn parse_root(text: &str) -> Option<(BlobKind, BlobRef)> {
    let (digest, rest) = text.split_at_checked(DIGEST_DIGITS)?;
    let (letter, size) = rest.split_at_checked(1)?;
    let (kind, _) = KINDS.into_iter().find(|it| it.1 == letter)?;
    let blob = BlobRef {
        sha256: digest.parse().ok()?,
        size: u64::from_str_radix(size, 16).ok()?,
    };
    Some((kind, blob))
}
