//! Namespaces, tokens, owners, secrets, webhooks and the audit log.

pub(crate) mod area;
mod as_of;
pub(crate) mod audit;
pub(crate) mod automation;
pub(crate) mod change;
mod codec;
pub(crate) mod command;
pub(crate) mod decide;
pub(crate) mod grants;
pub(crate) mod index;
pub(crate) mod key;
pub(crate) mod login;
pub(crate) mod namespace;
pub(crate) mod needs;
pub(crate) mod owner;
pub(crate) mod permissions;
pub(crate) mod record;
pub(crate) mod secret;
pub(crate) mod users;
mod view;
pub(crate) mod visibility;
pub(crate) mod webhook;
