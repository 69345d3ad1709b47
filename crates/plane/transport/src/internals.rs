//! Private items that this crate's tests use. Other crates must not use them.

pub use crate::calls::{AT_ONCE, CallGuard, PendingCalls};
pub use crate::frame::{Assembler, BODY_MAX, FrameHeader, FrameKind, HEAD, Limits};
pub use crate::greet::{choose, greeting};
pub use crate::versions::OURS;
