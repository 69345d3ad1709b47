//! A pool's credentials are internal secrets, which no work can read. Secrets of the pool's
//! `secret_namespace` are the fallback.

use prism_spec::PoolSpec;
use prism_types::Name;

use crate::{PoolRecord, SecretRecord, State};

const PREFIX: &str = ".pool.";

fn split_name(stored: &str) -> Option<(&str, &str)> {
    stored.strip_prefix(PREFIX)?.split_once('.')
}

impl PoolRecord {
    /// The namespace and name under which a pool's own secret is stored.
    pub fn secret_key(pool: &Name, name: &str) -> (Name, String) {
        (
            crate::access::namespace::default_name(),
            format!("{PREFIX}{pool}.{name}"),
        )
    }
}

impl SecretRecord {
    /// For a pool's own secret, the pool and the name that its spec uses.
    pub fn pool_and_name(&self) -> Option<(&str, &str)> {
        split_name(&self.name)
    }

    /// A stored name as messages show it: `cloud`, or `cloud of pool burst`.
    pub fn display_name(stored: &str) -> String {
        match split_name(stored) {
            Some((pool, name)) => format!("{name} of pool {pool}"),
            None => stored.to_owned(),
        }
    }

    /// The message for a stored name that does not exist.
    pub fn missing_message(namespace: &Name, stored: &str) -> String {
        match split_name(stored) {
            Some((pool, name)) => format!("pool {pool} has no secret {name}"),
            None => format!("there is no secret {stored} in namespace {namespace}"),
        }
    }

    /// Whether this is one of the pool's own secrets.
    pub fn belongs_to_pool(&self, pool: &Name) -> bool {
        self.pool_and_name()
            .is_some_and(|(owner, _)| owner == pool.as_str())
    }
}

impl State {
    /// The secret that a pool's provider receives for `name`.
    pub fn pool_secret(&self, spec: &PoolSpec, name: &str) -> Option<&SecretRecord> {
        let (namespace, own) = PoolRecord::secret_key(&spec.name, name);
        self.secret(&namespace, &own)
            .or_else(|| self.secret(&spec.secret_namespace, name))
    }

    /// The pool's secrets that submitters can read, including copies left behind after a move.
    pub fn exposed_pool_secrets<'a>(&self, spec: &'a PoolSpec) -> Vec<&'a str> {
        let mut names = spec.provider.secrets();
        names.retain(|name| self.secret(&spec.secret_namespace, name).is_some());
        names
    }
}
