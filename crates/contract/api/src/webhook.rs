//! Webhooks on the wire.

use prism_types::{Labels, Name, TimeMs};

use crate::{EventView, JobView};

wire! {
    /// A webhook to make or to replace.
    #[request]
    pub struct WebhookBody {
        /// Where messages are posted to.
        pub url: String,
        /// Kinds of events, or families of them; the ends of jobs and sweeps and `sandbox.failed` unless said.
        pub events: Option<Vec<String>>,
        /// Only events of jobs and sandboxes that have all of these.
        #[serde(default, deserialize_with = "crate::lenient::table")]
        pub labels: Option<Labels>,
        /// What messages are signed with: `whsec_` and 24 to 64 bytes in base 64. Unless said it stays, or one is made.
        pub secret: Option<String>,
    }

    /// A webhook.
    pub struct WebhookView {
        /// Its name.
        pub name: Name,
        /// Whose events it gets.
        pub namespace: Name,
        /// Where messages are posted to.
        pub url: String,
        /// Kinds of events, or families of them.
        pub events: Vec<String>,
        /// Only events of work that has all of these.
        pub labels: Labels,
        /// Only in the answer to `PUT`.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub secret: Option<String>,
        /// Name of the token that set it last.
        pub owner: String,
        /// When.
        pub updated: TimeMs,
        /// Messages that have arrived.
        pub delivered: u64,
        /// Messages that are being tried; at most 100, while later ones wait in the event log.
        pub pending: u64,
        /// Messages that were given up.
        pub dropped: u64,
        /// Why the last attempt that failed did, until all that is pending has arrived.
        pub last_error: Option<String>,
    }

    /// What came of a test.
    pub struct WebhookTested {
        /// Whether the receiver answered with 2xx.
        pub delivered: bool,
        /// Why not.
        pub error: Option<String>,
    }

    /// What a webhook's receiver gets.
    pub struct WebhookMessage {
        /// What happened.
        pub event: EventView,
        /// The job or sweep that it happened to, as it is when the message is sent.
        pub job: Option<JobView>,
        /// Or the sandbox.
        pub sandbox: Option<crate::SandboxView>,
        /// The same in one line.
        pub text: String,
    }
}
