//! Private items that this crate's tests use. Other crates must not use them.

pub use crate::client::Client;
pub use crate::database::prepare_home;
pub use crate::engine::{Engine, FeedMode, HeldLeadership};
pub use crate::error::{CallError, RejectionKind};
pub use crate::group::CommitGroup;
pub use crate::health::{check_version, known_bugs};
pub use crate::http::Address;
pub use crate::json::{
    OPERATIONS_MAX, OPERATIONS_PER_LEVEL, Operations, TxnCondition, transaction,
};
pub use crate::large::BatchEncoding;
pub use crate::layout::{
    Change, ChunkSet, FORMAT, HeadOperation, HeadRecord, HiddenChange, KeyContent, Layout,
    StagedCommit, StoredValue, WriteId, decode_value, encode_chunked_value, value_header,
};
pub use crate::load::{LoadError, state};
pub use crate::mirror::{ApplyOutcome, Entry, Mirror, Position};
pub use crate::pages::PageCursor;
