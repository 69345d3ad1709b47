//! Private items that this crate's tests use. Other crates must not use them.

pub use crate::command::{ApplyResponse, Command, Proposal, Write};
pub use crate::disk::lock::DirLock;
pub use crate::disk::space::DiskSpace;
pub use crate::disk::sync_file;
pub use crate::exchange::{RaftRequest, RaftResponse};
pub use crate::log::frame::{FRAME_HEADER, Frame, decode, encode, entry, find_later_write};
pub use crate::log::storage::Log;
pub use crate::log::zero_fill::ZeroFill;
pub use crate::machine::StateMachine;
pub use crate::messages::{AppendReply, Candidacy};
pub use crate::raft::{Entry, LeaderId, LogId, Payload, Reply, Types, Vote};
pub use crate::snapshot::{Builder, SnapshotFile};
pub use crate::storage::OpenedStorage;
pub use crate::store::open_with;
