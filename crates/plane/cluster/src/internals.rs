//! Private items that this crate's tests use. Other crates must not use them.

pub use crate::exchange::{GivenByVault, JoinGrant, JoinResponse};
pub use crate::membership::FILE;
pub use crate::rotation::{RotationStatus, RotationStep, standing, todo};
