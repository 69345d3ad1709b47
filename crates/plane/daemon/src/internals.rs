//! Private items that this crate's tests use. Other crates must not use them.

pub use crate::advertise::choose;
pub use crate::autopilot::{AutopilotView, ObservedServer, THERE, judge};
pub use crate::bootstrap::{FILE, forget, founds, load, save};
pub use crate::format::{NAME, OF_SERVERS, check, path, raise, read};
pub use crate::guests::{GuestDrivers, MICROVM_DIR, select};
pub use crate::mount_check::missing_mount;
pub use crate::on_etcd::{BackendKind, BackendMarker, RECORD, keep, kept, own_state};
pub use crate::services::credentials::credentials;
pub use crate::services::tunnel::{ClusterExposure, addresses, stable_port};
pub use crate::worker_dialer::take_over;
