//! Shared support for crash, fault and soak tests: random timing, a killable daemon, load, and disk and clock faults.

mod daemon;
mod load;
mod options;
mod random;
mod shim;
pub mod work;

pub use daemon::Daemon;
pub use load::{Load, LoadStats};
pub use options::SoakOptions;
pub use random::Random;
pub use shim::{Shim, Tmpfs};
