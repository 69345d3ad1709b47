//! Decides the commands on namespaces, tokens, secrets and webhooks.

pub(crate) mod grants;
pub(crate) mod isolation;
pub(crate) mod login;
pub(crate) mod namespace;
pub(crate) mod secret;
pub(crate) mod token;
pub(crate) mod webhook;
