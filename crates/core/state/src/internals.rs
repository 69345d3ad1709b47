//! Private items that this crate's tests use. Other crates must not use them.

pub use crate::address::allocate;
pub use crate::backoff::delay;
pub use crate::block::{Cells, Run, StoredBlock};
pub use crate::codec::VERSION;
pub use crate::codec::notes::pack_results;
pub use crate::failed_attempt::legacy::attempt_of;
