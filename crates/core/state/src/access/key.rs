//! The store keys of namespaces, tokens, secrets and webhooks.

use prism_types::{Id, Name, TokenId};

pub(crate) fn token(id: TokenId) -> String {
    format!("tokens/{id}")
}

pub(crate) fn namespace(name: &Name) -> String {
    format!("namespaces/{name}")
}

pub(crate) fn join_token(id: TokenId) -> String {
    format!("joins/{id}")
}

pub(crate) fn secret(namespace: &Name, name: &str) -> String {
    format!("secrets/{namespace}/{name}")
}

pub(crate) fn webhook(namespace: &Name, name: &Name) -> String {
    format!("webhooks/{namespace}/{name}")
}

pub(crate) fn owner(id: Id) -> String {
    format!("owners/{id}")
}

pub(crate) fn user(id: prism_types::UserId) -> String {
    format!("users/{id}")
}

pub(crate) fn identity_provider() -> String {
    "oidc/provider".to_owned()
}
