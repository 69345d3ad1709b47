//! The tamper-evident audit log. Each event is committed with its change and holds the SHA-256 of the previous stored
//! audit event; `meta` holds the latest hash. Events contain operations, ids and names, never secrets.

use std::sync::Arc;

use prism_types::{Name, Outcome, TokenId};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::cluster::codec::decode_event;
use crate::codec::CorruptRecord;
use crate::{HistoryRecord, MetaRecord, State, Subject};

/// The authenticated caller of a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Actor {
    /// The holder of an API token.
    Token {
        /// Token ID.
        id: TokenId,
        /// Token name.
        name: Arc<str>,
    },
    /// The holder of the certificate with this name.
    Certificate(Arc<str>),
}

/// The request that caused a change. Stored with the change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// The caller.
    pub actor: Actor,
    /// The operation, such as `job_submit`.
    pub op: Arc<str>,
    /// Remote address.
    pub from: Arc<str>,
    /// Id of the request, as in the server's log.
    pub request_id: Arc<str>,
}

impl Origin {
    /// The caller's token, unless the caller used a certificate.
    pub fn token(&self) -> Option<TokenId> {
        match &self.actor {
            Actor::Token { id, .. } => Some(*id),
            Actor::Certificate(_) => None,
        }
    }

    /// The display name of the caller's token or certificate.
    pub(crate) fn actor_name(&self) -> String {
        match &self.actor {
            Actor::Token { name, .. } => name.to_string(),
            Actor::Certificate(name) => name.to_string(),
        }
    }
}

/// The part of an event that makes it an audit event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Audit {
    /// The caller, operation and remote address.
    pub origin: Origin,
    /// `applied` or `unknown`. Rejected requests are not recorded.
    pub outcome: Outcome,
    /// SHA-256 of the previous audit event's stored bytes; all zeros for the first event.
    #[serde(with = "crate::codec::binary")]
    pub prev: [u8; 32],
}

/// Prefix of every audit event's kind.
pub const AUDIT_PREFIX: &str = "audit.";

/// The digest of a stored audit event, which the next one records in `prev`.
pub fn audit_digest(stored: &[u8]) -> [u8; 32] {
    Sha256::digest(stored).into()
}

/// Result of verifying the hash chain.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ChainCheck {
    /// Number of audit events checked.
    pub events: u64,
    /// Sequence numbers of the first and last audit event.
    pub range: Option<(u64, u64)>,
    /// Number of audit events deleted by the retention policy.
    pub removed: u64,
    /// Digest of the last audit event. Store it elsewhere to detect a replacement of the whole log.
    pub head: [u8; 32],
    /// The first verification failure, if any.
    pub broken: Option<ChainBreak>,
}

/// The point at which verification failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChainBreak {
    /// Sequence number of the event.
    pub seq: u64,
    /// Human-readable description of the failure.
    pub why: String,
}

/// Verifies stored events incrementally, oldest first.
#[derive(Clone, Debug)]
pub struct AuditCheck {
    meta: MetaRecord,
    result: ChainCheck,
    next: u64,
    /// Expected sum of the checksums of the remaining audit events before `events_first`.
    checksum: u64,
    /// Whether the first event of the hash chain has been checked.
    is_chained: bool,
}

impl AuditCheck {
    /// Starts a verification against the log's `meta` and `history` records.
    pub fn new(meta: MetaRecord, history: &HistoryRecord) -> Self {
        Self {
            next: meta.events_first,
            result: ChainCheck {
                removed: history.audit_removed,
                head: meta.audit_head,
                ..ChainCheck::default()
            },
            meta,
            checksum: history.checksum,
            is_chained: false,
        }
    }

    /// Checks the next stored event.
    ///
    /// # Errors
    /// Fails if the event cannot be decoded.
    pub fn check_event(&mut self, key: &[u8], value: &[u8]) -> Result<(), CorruptRecord> {
        let event = decode_event(key, value)?;
        let is_older = event.seq < self.meta.events_first;
        if !is_older && event.seq != self.next || key != crate::event_key(event.seq).as_bytes() {
            self.record_break(event.seq, "events before it are missing");
        }
        self.next = self.next.max(event.seq.saturating_add(1));
        let Some(audit) = &event.audit else {
            return Ok(());
        };
        let first = self.result.range.map_or(event.seq, |(first, _)| first);
        self.result.range = Some((first, event.seq));
        self.result.events += 1;
        if is_older {
            self.checksum = self
                .checksum
                .wrapping_sub(crate::cluster::history::checksum(value));
            return Ok(());
        }
        if self.is_chained && audit.prev != self.result.head {
            self.record_break(
                event.seq,
                "its hash does not match the previous audit event: one of them was altered",
            );
        }
        self.is_chained = true;
        self.result.head = audit_digest(value);
        Ok(())
    }

    fn record_break(&mut self, seq: u64, why: &str) {
        let why = why.to_owned();
        self.result.broken.get_or_insert(ChainBreak { seq, why });
    }

    /// Checks the end of the log against `meta`, and returns the result.
    pub fn finish(mut self) -> ChainCheck {
        if self.next != self.meta.events_next {
            self.record_break(self.next, "events at the end are missing");
        }
        if self.checksum != 0 {
            let why = "an earlier audit event was altered or deleted";
            self.record_break(self.meta.events_first, why);
        }
        if self.result.head != self.meta.audit_head {
            let last = self.result.range.map_or(0, |(_, last)| last);
            self.record_break(last, "it is not the last audit event that was written");
        }
        self.result
    }
}

/// The namespace of a token that is limited to exactly one. The token's events belong to that namespace.
pub(crate) fn sole_namespace(scope: &prism_types::Scope) -> Option<Name> {
    let all = scope.namespaces.as_ref().filter(|all| all.len() == 1)?;
    all.first().cloned()
}

pub(crate) fn with_namespace(state: &State, subject: Subject) -> AuditSubject {
    let namespace = match &subject {
        Subject::Job(id) => state.job(*id).map(|job| job.spec().namespace.clone()),
        Subject::Sandbox(id) => state.sandbox(*id).map(|s| s.spec.namespace.clone()),
        Subject::Schedule(id) => state.schedule(*id).map(|s| s.namespace.clone()),
        Subject::Pipeline(id) => state.pipeline_run(*id).map(|it| it.namespace.clone()),
        Subject::Workload(id) => match state.workload(*id) {
            Some(workload) => Some(workload.namespace.clone()),
            None => state.sent_service(*id).map(|sent| sent.namespace.clone()),
        },
        Subject::Agent(id) => state.agents.agent(*id).map(|a| a.namespace.clone()),
        Subject::Namespace(name) => Some(name.clone()),
        _ => None,
    };
    (subject, namespace)
}

/// The subject of an audit event, and the namespace that can see it.
pub(crate) type AuditSubject = (Subject, Option<Name>);

pub(crate) fn namespace_subject(name: &Name) -> AuditSubject {
    (Subject::Namespace(name.clone()), Some(name.clone()))
}
