//! Namespaces, tokens, owners, secrets, webhooks and the audit log.

mod as_of;
pub(crate) mod audit;
pub(crate) mod decide;
pub(crate) mod login;
pub(crate) mod namespace;
pub(crate) mod owner;
pub(crate) mod secret;
pub(crate) mod visibility;
pub(crate) mod webhook;
