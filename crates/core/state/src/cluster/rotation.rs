//! Root certificate rotation. Both roots are trusted and new certificates chain to both, so members can renew in any
//! order. The rotation finishes when all members have renewed.

use std::collections::BTreeSet;

use prism_types::{Millis, Name, NodeId, TimeMs};
use serde::{Deserialize, Serialize};

use crate::{DenyTarget, MemberRecord, State};

/// Maximum duration of a rotation: the one-day lifetime of a member certificate plus clock skew. A
/// member that was offline for longer has no valid certificate.
pub const ROTATION_MAX: Millis = Millis(25 * 3_600_000);

/// How long a retired root stays trusted for clients: the maximum lifetime of a client certificate.
const CLIENT_GRACE_PERIOD: Millis = Millis(90 * 24 * 3_600_000);

/// A root: its certificate, and the SHA-256 of its public key (`SubjectPublicKeyInfo`, DER).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RootRecord {
    /// The DER-encoded certificate.
    #[serde(with = "crate::codec::binary")]
    pub certificate: Vec<u8>,
    /// SHA-256 of the public key.
    #[serde(with = "crate::codec::binary")]
    pub pin: [u8; 32],
}

/// `rotation/root`: the latest root rotation. It is retained after it finishes, for servers that reconnect later.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RotationRecord {
    /// The previous root.
    pub old: RootRecord,
    /// The replacement root.
    pub new: RootRecord,
    /// When the rotation started.
    pub started: TimeMs,
    /// Members that have presented a certificate issued under the new root.
    pub moved: BTreeSet<NodeId>,
    /// When the rotation finished. Members stop trusting the old root at that time.
    pub ended: Option<TimeMs>,
    /// Roots before `old` that client certificates may still chain to, as DER, each with its retirement time.
    #[serde(default)]
    pub earlier: Vec<(Vec<u8>, TimeMs)>,
}

impl RotationRecord {
    /// The time by which the rotation finishes.
    pub fn deadline(&self) -> TimeMs {
        self.started.after(ROTATION_MAX)
    }

    /// Roots that members no longer trust but client certificates may still chain to, with their
    /// retirement times, oldest first.
    pub fn retired(&self, now: TimeMs) -> impl Iterator<Item = (&Vec<u8>, TimeMs)> {
        let earlier = self.earlier.iter().map(|(root, ended)| (root, *ended));
        let last = self.ended.map(|ended| (&self.old.certificate, ended));
        let all = earlier.chain(last);
        all.filter(move |(_, ended)| now < ended.after(CLIENT_GRACE_PERIOD))
    }
}

impl State {
    /// The latest root rotation, if any.
    pub fn rotation(&self) -> Option<&RotationRecord> {
        self.rotation.as_ref()
    }

    /// The root rotation in progress, if any.
    pub fn active_rotation(&self) -> Option<&RotationRecord> {
        self.rotation.as_ref().filter(|r| r.ended.is_none())
    }

    /// Members that have no certificate under the new root yet, excluding blocked ones.
    pub fn waiting_for_root<'a>(
        &'a self,
        rotation: &'a RotationRecord,
    ) -> impl Iterator<Item = &'a MemberRecord> {
        self.members()
            .filter(|m| !rotation.moved.contains(&m.id) && !self.is_denied(&DenyTarget::Node(m.id)))
    }

    /// Whether the active rotation can finish, because all members have renewed or its deadline has passed.
    pub fn rotation_is_due(&self, now: TimeMs) -> bool {
        self.active_rotation()
            .is_some_and(|r| now >= r.deadline() || self.waiting_for_root(r).next().is_none())
    }

    /// Names of the members that have not renewed yet.
    pub fn unrenewed_member_names(&self) -> Vec<Name> {
        let waiting = self.active_rotation().into_iter();
        waiting
            .flat_map(|r| self.waiting_for_root(r))
            .map(|m| m.name.clone())
            .collect()
    }
}
