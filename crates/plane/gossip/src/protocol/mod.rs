//! The gossip protocol without I/O: bytes, time and entropy in; bytes and events out. Production and the
//! simulated test network run the same code.

mod ask;
mod asking;
mod engine;
mod key;
mod letters;
mod member;
mod noise;
mod peer;
mod profile;
mod refusal;
mod ring;
pub(crate) mod seal;
mod swim;
mod timers;
mod view;
pub(crate) mod window;
pub(crate) mod wire;

pub use ask::{KeyRefusal, NodeAnswer, Op, QueryOutcome};
pub use engine::{Engine, Event, Setup, Timing};
pub use key::{GossipKey, KeyError, KeyId};
pub use member::{Member, MemberState};
pub use peer::{Peer, PeerError};
pub use profile::{MemberIdentity, Profile, ProfileError, Tags};
pub use refusal::{Counts, DropReason};
pub use ring::{KeyRing, MAX_KEYS, RingError};
pub use seal::{BootNonce, HEAD, MAX_BODY, MAX_DATAGRAM, Sealer, TAG, VERSION, open};
pub use window::{ReplayWindows, WINDOW};
pub use wire::{GossipEnvelope, MessageTarget, PeerMsg, ProfileVersion, Reply, letter_body};
