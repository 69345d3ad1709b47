//! Reasons for dropping a datagram, and their metric counters.

use crate::protocol::key::KeyId;

/// Why a datagram changed nothing. No answer is ever sent to one that is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DropReason {
    /// Longer than any of ours.
    #[error("it is too long")]
    TooLong,
    /// Shorter than any of ours.
    #[error("it is too short")]
    TooShort,
    /// Another version of the format, or something else altogether.
    #[error("format version {0} is not supported")]
    Version(u8),
    /// Of another cluster.
    #[error("it is from another cluster")]
    Cluster,
    /// Sealed with a key that is not in the ring.
    #[error(
        "it is encrypted with key {0}, which this node does not have; install the key here, or stop using it on the sender"
    )]
    UnknownKey(KeyId),
    /// The seal is broken: changed on the way, or not made with the key it names.
    #[error("it failed authentication: it was altered in transit or created without the key")]
    Seal,
    /// Seen before, or older than the window of counters.
    #[error("it is a duplicate or older than the replay window")]
    Replayed,
    /// The seal is good, and what is in it makes no sense.
    #[error("it is authentic, but its content is malformed")]
    Malformed,
    /// Meant for another node, or for an earlier start of this one.
    #[error("it is addressed to another node or to an earlier incarnation of this node")]
    NotForUs,
    /// Says that it comes from this very node.
    #[error("it names this node as its sender")]
    Ourselves,
    /// Comes from a start of a node that is over, or answers nothing that was asked.
    #[error("it is from an earlier incarnation of its sender, or is an unsolicited response")]
    Stale,
    /// There are as many members as there may be.
    #[error("this node has reached its member limit")]
    Full,
    /// This node has left, and listens no more.
    #[error("this node is leaving")]
    Leaving,
}

impl DropReason {
    /// How many kinds there are.
    pub const KINDS: usize = 13;

    /// The names of all kinds, as in metrics.
    pub const NAMES: [&'static str; Self::KINDS] = [
        "too_long",
        "too_short",
        "version",
        "cluster",
        "unknown_key",
        "seal",
        "replayed",
        "malformed",
        "not_for_us",
        "ourselves",
        "stale",
        "full",
        "leaving",
    ];

    /// Its place in [`Self::NAMES`].
    pub fn index(self) -> usize {
        match self {
            Self::TooLong => 0,
            Self::TooShort => 1,
            Self::Version(_) => 2,
            Self::Cluster => 3,
            Self::UnknownKey(_) => 4,
            Self::Seal => 5,
            Self::Replayed => 6,
            Self::Malformed => 7,
            Self::NotForUs => 8,
            Self::Ourselves => 9,
            Self::Stale => 10,
            Self::Full => 11,
            Self::Leaving => 12,
        }
    }

    /// Its name in metrics.
    pub fn name(self) -> &'static str {
        Self::NAMES[self.index()]
    }
}

/// What has gone in and out since the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Datagrams handed to the network.
    pub sent: u64,
    /// Bytes of them.
    pub sent_bytes: u64,
    /// Datagrams that the network did not take.
    pub unsent: u64,
    /// Datagrams received, the refused ones too.
    pub received: u64,
    /// Bytes of them.
    pub received_bytes: u64,
    /// Refused ones, in the order of [`DropReason::NAMES`].
    pub refused: [u64; DropReason::KINDS],
    /// Times that this node found that it had been held up (paused, starved), and so accused nobody.
    pub held_up: u64,
    /// Times that this node was said to be down or gone, and said that it is not.
    pub refuted: u64,
}

impl Counts {
    /// How many were refused for one reason.
    pub fn refused_as(&self, why: DropReason) -> u64 {
        self.refused[why.index()]
    }

    /// How many were refused.
    pub fn refused_all(&self) -> u64 {
        self.refused.iter().sum()
    }
}
