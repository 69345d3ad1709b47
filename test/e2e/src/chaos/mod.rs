//! Shared support for crash, fault and soak tests: random timing, a killable daemon, load, and disk and clock faults.

mod daemon;
mod load;
mod random;
mod shim;
mod wanted;
pub mod work;

pub use daemon::Daemon;
pub use load::{Load, Loaded};
pub use random::Random;
pub use shim::{Shim, Tmpfs};
pub use wanted::Wanted;
