//! The metadata in each snapshot, from which the catalog can be rebuilt.

use prism_protocol::data_tasks::BackupInfo;
use prism_state::{BackupKey, BackupRecord, DataSubject};
use prism_types::{Bytes, Id, TimeMs};
use serde::{Deserialize, Serialize};

use crate::RepositoryPart;

/// Stored as JSON. Later versions must be able to read it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SnapshotMetadata {
    pub subject: DataSubject,
    pub operation: Id,
    pub time: TimeMs,
    pub size_limit: u64,
}

/// Returns `None` for a snapshot that Prism did not write. Any node with a namespace's key can
/// write metadata, so a snapshot cannot claim to belong to another namespace.
pub(crate) fn catalog_entry(
    (repository, namespace): &RepositoryPart,
    info: &BackupInfo,
) -> Option<BackupRecord> {
    let metadata: SnapshotMetadata = serde_json::from_str(&info.metadata).ok()?;
    let is_valid = metadata.subject.namespace() == *namespace
        && metadata.subject.key().len() <= 255
        && info.snapshot.len() == 64
        && info.snapshot.bytes().all(|it| it.is_ascii_hexdigit());
    is_valid.then_some(BackupRecord {
        key: BackupKey {
            subject: metadata.subject,
            repository: repository.clone(),
            id: info.snapshot.clone(),
        },
        cluster: info.cluster.parse().ok()?,
        operation: metadata.operation,
        time: metadata.time,
        size_limit: Bytes(metadata.size_limit),
        bytes: info.bytes,
        files: info.files,
        is_final: false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const METADATA: &str = r#"{"subject":{"volume":"team.db"},"operation":"00000000000000000000000007","time":5,"size_limit":9}"#;

    fn entry(namespace: &str, metadata: &str) -> Option<BackupRecord> {
        let info = BackupInfo {
            snapshot: "a".repeat(64),
            cluster: Id(1).to_string(),
            volume: String::new(),
            metadata: metadata.to_owned(),
            time: TimeMs(6),
            files: 0,
            bytes: 0,
            added_bytes: 0,
        };
        catalog_entry(&("main".parse().ok()?, namespace.parse().ok()), &info)
    }

    #[test]
    fn a_snapshot_describes_its_volume() {
        let found = entry("team", METADATA).unwrap();
        assert_eq!(found.key.subject, DataSubject::Volume("team.db".to_owned()));
        assert_eq!((found.time, found.size_limit), (TimeMs(5), Bytes(9)));
    }

    #[test]
    fn a_snapshot_cannot_claim_another_namespace() {
        assert_eq!(entry("other", METADATA), None);
    }

    #[test]
    fn snapshots_of_other_programs_are_ignored() {
        assert_eq!(entry("team", ""), None);
    }
}
