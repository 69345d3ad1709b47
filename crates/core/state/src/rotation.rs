//! Root certificate rotation. Both roots are trusted and new certificates chain to both, so members can renew in any
//! order. The rotation finishes when all members have renewed.

use std::collections::BTreeSet;

use prism_types::{Millis, Name, NodeId, TimeMs};
use serde::{Deserialize, Serialize};

use crate::{DenyTarget, MemberRecord, State};

/// How long a rotation takes at most: the day that a member's certificate is good, and what clocks may differ by. Whoever was away for
/// longer has no certificate any more that is good.
pub const ROTATION_MAX: Millis = Millis(25 * 3_600_000);

/// How long clients' certificates of a root are good after it is gone: as long as any of them lives.
const CLIENTS: Millis = Millis(90 * 24 * 3_600_000);

/// A root: its certificate, and the SHA-256 of its public key (`SubjectPublicKeyInfo`, DER).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RootRecord {
    /// DER.
    #[serde(with = "crate::codec::binary")]
    pub certificate: Vec<u8>,
    /// Of its key.
    #[serde(with = "crate::codec::binary")]
    pub pin: [u8; 32],
}

/// `rotation/root`: the last change of the root. It stays when it is over, for servers that come back later.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RotationRecord {
    /// The root before.
    pub old: RootRecord,
    /// The root that takes its place.
    pub new: RootRecord,
    /// When it began.
    pub started: TimeMs,
    /// Members that have shown a certificate of the new root.
    pub moved: BTreeSet<NodeId>,
    /// When it was over; the old root is not trusted among members from then on.
    pub ended: Option<TimeMs>,
    /// Roots before the old one that clients may still have certificates of, DER, each with the end of its change.
    #[serde(default)]
    pub earlier: Vec<(Vec<u8>, TimeMs)>,
}

impl RotationRecord {
    /// When it is over at the latest.
    pub fn latest(&self) -> TimeMs {
        self.started.after(ROTATION_MAX)
    }

    /// Roots that members trust no more and clients may still have certificates of, each with the end of its change; the oldest first.
    pub fn retired(&self, now: TimeMs) -> impl Iterator<Item = (&Vec<u8>, TimeMs)> {
        let earlier = self.earlier.iter().map(|(root, ended)| (root, *ended));
        let last = self.ended.map(|ended| (&self.old.certificate, ended));
        let all = earlier.chain(last);
        all.filter(move |(_, ended)| now < ended.after(CLIENTS))
    }
}

impl State {
    /// The last change of the root, if there was one.
    pub fn rotation(&self) -> Option<&RotationRecord> {
        self.rotation.as_ref()
    }

    /// The change of the root that is under way, if one is.
    pub fn rotating(&self) -> Option<&RotationRecord> {
        self.rotation.as_ref().filter(|r| r.ended.is_none())
    }

    /// Members that do not have a certificate of the new root yet, those who are kept out left out.
    pub fn waiting_for_root<'a>(
        &'a self,
        rotation: &'a RotationRecord,
    ) -> impl Iterator<Item = &'a MemberRecord> {
        self.members()
            .filter(|m| !rotation.moved.contains(&m.id) && !self.is_denied(&DenyTarget::Node(m.id)))
    }

    /// Whether the rotation that is under way can end: nobody is waited for, or for too long.
    pub fn rotation_is_due(&self, now: TimeMs) -> bool {
        self.rotating()
            .is_some_and(|r| now >= r.latest() || self.waiting_for_root(r).next().is_none())
    }

    /// Names of those who are waited for.
    pub fn names_waiting(&self) -> Vec<Name> {
        let waiting = self.rotating().into_iter();
        waiting
            .flat_map(|r| self.waiting_for_root(r))
            .map(|m| m.name.clone())
            .collect()
    }
}
