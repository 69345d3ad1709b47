//! Webhook records, each with a stored position in the event log.

use prism_types::{Id, Labels, Name, TimeMs};
use serde::{Deserialize, Serialize};

use crate::State;

/// `webhooks/NAMESPACE/NAME`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WebhookRecord {
    /// Whose events it gets.
    pub namespace: Name,
    /// Unique there.
    pub name: Name,
    /// Tells it from an earlier one of its name.
    pub id: Id,
    /// Where they go.
    pub url: String,
    /// Kinds, or families of them.
    pub events: Vec<String>,
    /// Only of work with these.
    pub labels: Labels,
    /// What messages are signed with, as `prism-secrets` has sealed it.
    #[serde(with = "crate::codec::binary")]
    pub sealed: Vec<u8>,
    /// Whether the URL may lead to a private address.
    pub allow_private: bool,
    /// Name of the token that set it last.
    pub owner: String,
    /// When.
    pub updated: TimeMs,
    /// How far it is.
    pub progress: WebhookProgress,
}

/// What a webhook was told.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WebhookProgress {
    /// The first event that was not looked at.
    pub next: u64,
    /// The last removed event of which it was told.
    pub gap: u64,
    /// Messages that are yet to arrive.
    pub pending: Vec<Delivery>,
    /// Until then its receiver has asked to be sent nothing.
    pub quiet_until: TimeMs,
    /// How many have arrived.
    pub delivered: u64,
    /// How many were given up.
    pub dropped: u64,
    /// Why the last one that failed did.
    pub last_error: Option<String>,
}

/// A message that is yet to arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivery {
    /// Number of its event.
    pub seq: u64,
    /// Whether it only says that something up to that event is gone.
    pub is_gap: bool,
    /// When it was taken from the log.
    pub since: TimeMs,
    /// Attempts that have failed.
    pub failures: u32,
    /// When the next is made.
    pub due: TimeMs,
}

impl State {
    /// A webhook.
    pub fn webhook(&self, namespace: &Name, name: &Name) -> Option<&WebhookRecord> {
        self.webhooks.get(&(namespace.clone(), name.clone()))
    }

    /// All, by namespace and name.
    pub fn webhooks(&self) -> impl Iterator<Item = &WebhookRecord> {
        self.webhooks.values()
    }
}
