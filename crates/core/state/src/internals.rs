//! Private items that this crate's tests use. Other crates must not use them.

pub use crate::codec::VERSION;
pub use crate::jobs::backoff::delay;
pub use crate::jobs::block::{Cells, Run, StoredBlock};
pub use crate::jobs::decide::reuse::decide_reuse;
pub use crate::jobs::failed_attempt::legacy::attempt_of;
pub use crate::jobs::notes::pack_results;
pub use crate::workloads::address::allocate;
