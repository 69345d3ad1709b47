//! Images, uploads, secrets, volumes and events, which jobs and instances both use.

pub(crate) mod admission;
pub(crate) mod contents;
pub(crate) mod events;
pub(crate) mod images;
pub(crate) mod in_use;
pub(crate) mod pulls;
pub(crate) mod secrets;
pub(crate) mod vault_secrets;
pub(crate) mod volumes;
