//! Encodes records as a version byte followed by the cluster's [`DataFormat`]. Task blocks, results
//! and lane counts always use postcard. The `pack` and `unpack` functions implement the released
//! postcard layouts. Corrupt data returns an error naming the key and never panics.

pub(crate) mod binary;
pub(crate) mod format;

use std::collections::BTreeMap;
use std::fmt;

use prism_agents::AgentChange;
use prism_spec::JobSpec;
use prism_types::MilliGpu;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::jobs::notes;
use crate::legacy_records::LegacyRecord;
use crate::{
    Change, EarlyFinish, EventRecord, HistoryRecord, MetaRecord, NamespaceRecord, NodeRecord,
    ResultRecord, Retention, StoredJob, TokenRecord, key,
};

pub use format::DataFormat;
pub(crate) use format::{decode, decode_named, encode_named};

/// A key and its new value; `None` deletes it.
pub type KeyValue = (Vec<u8>, Option<Vec<u8>>);

/// Version byte of a record in its original layout.
pub const VERSION: u8 = 1;
/// Version byte of a record in its second layout.
pub(crate) const VERSION_2: u8 = 2;
/// Version byte of a token that may run unsandboxed tasks.
pub(crate) const VERSION_3: u8 = 3;

/// A stored value that cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CorruptRecord {
    /// The value's key.
    pub key: String,
    /// Description of the problem.
    pub why: String,
}

impl fmt::Display for CorruptRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "the stored value of {} cannot be read: {}; nothing was changed; restore the data directory from a backup, or use the prismd version that wrote it",
            self.key, self.why
        )
    }
}

impl std::error::Error for CorruptRecord {}

pub(crate) fn corrupt(key: &[u8], why: impl fmt::Display) -> CorruptRecord {
    let key: String = String::from_utf8_lossy(key).chars().take(300).collect();
    CorruptRecord {
        key,
        why: why.to_string(),
    }
}

pub(crate) fn pack<T: Serialize>(value: &T) -> Vec<u8> {
    pack_as(VERSION, value)
}

/// Encodes a record in its second layout.
pub(crate) fn pack_v2<T: LegacyRecord>(value: &T) -> Vec<u8> {
    pack_as(VERSION_2, value)
}

/// Encodes a record in its first layout, which older servers can read, unless `uses_new_fields` is
/// set. At their defaults, the new fields take `extra_bytes` trailing bytes.
pub(crate) fn pack_compatible<T: LegacyRecord>(
    value: &T,
    extra_bytes: usize,
    uses_new_fields: bool,
) -> Vec<u8> {
    if uses_new_fields {
        return pack_v2(value);
    }
    let mut bytes = pack(value);
    bytes.truncate(bytes.len() - extra_bytes);
    bytes
}

pub(crate) fn pack_token(token: &TokenRecord) -> Vec<u8> {
    let mut bytes = pack_as(if token.plain { VERSION_3 } else { VERSION_2 }, token);
    bytes.truncate(bytes.len() - usize::from(!token.plain));
    bytes
}

pub(crate) fn unpack_token(key: &[u8], value: &[u8]) -> Result<TokenRecord, CorruptRecord> {
    match value.split_first() {
        Some((&VERSION_3, body)) => read(key, body),
        Some((&VERSION_2, body)) => read_with(key, body, |deserializer| {
            prism_types::without_last(deserializer, 1)
        }),
        _ => unpack_v1_or_v2(key, value),
    }
}

/// Released servers expect the offers, including the GPU capacity, in the labels.
pub(crate) fn pack_node(node: &NodeRecord) -> Vec<u8> {
    let mut node = node.clone();
    node.capacity.gpu = MilliGpu::NONE;
    node.labels = node.offers.all_labels(&node.labels);
    pack_v2(&node)
}

pub(crate) fn unpack_node(key: &[u8], value: &[u8]) -> Result<NodeRecord, CorruptRecord> {
    let mut node: NodeRecord = unpack_v1_or_v2(key, value)?;
    node.offers.take_labels(&mut node.labels);
    node.capacity.gpu = node.offers.gpus;
    Ok(node)
}

pub(crate) fn pack_namespace(r: &NamespaceRecord) -> Vec<u8> {
    let uses_new_fields =
        r.retention != Retention::default() || r.events_from > 0 || r.snapshots > 0;
    // One byte for each of the retention policy's fields, and one for each of the two counters.
    pack_compatible(r, 5, uses_new_fields)
}

pub(crate) fn job_keys(job: &StoredJob) -> Vec<KeyValue> {
    let id = job.id;
    let mut keys = vec![key::job(id), key::spec(id)];
    for (block, results) in &job.blocks {
        keys.push(key::block(id, *block));
        keys.extend((0..*results).map(|seq| key::results(id, *block, seq)));
    }
    keys.extend(job.attempts.iter().map(|task| key::attempts(id, *task)));
    if let Some(beams) = &job.beams {
        keys.push(key::sweep(id));
        keys.extend(beams.iter().map(|beam| key::beam(id, *beam)));
    }
    keys.into_iter().map(|key| (key.into(), None)).collect()
}

/// Encodes a spec, with its layout number as the version byte.
pub(crate) fn pack_spec(spec: &JobSpec) -> Vec<u8> {
    let mut bytes = pack_as(VERSION, spec);
    bytes[0] = spec.form();
    JobSpec::cut(bytes[0], &mut bytes);
    bytes
}

pub(crate) fn unpack_spec(key: &[u8], value: &[u8]) -> Result<JobSpec, CorruptRecord> {
    match value.split_first() {
        Some((form @ 1..=JobSpec::FORMS, body)) => {
            read_with(key, body, |deserializer| JobSpec::read(*form, deserializer))
        }
        _ => body_of(key, value).and_then(|body| read(key, body)),
    }
}

pub(crate) fn pack_as<T: Serialize>(version: u8, value: &T) -> Vec<u8> {
    let start = Vec::from([version]);
    postcard::to_extend(value, start)
        .expect("records have no type that postcard refuses, and a vector grows")
}

pub(crate) fn unpack<T: DeserializeOwned>(key: &[u8], value: &[u8]) -> Result<T, CorruptRecord> {
    read(key, body_of(key, value)?)
}

/// Decodes a record in its first or second layout.
pub(crate) fn unpack_v1_or_v2<T: LegacyRecord>(
    key: &[u8],
    value: &[u8],
) -> Result<T, CorruptRecord> {
    match value.split_first() {
        Some((&VERSION_2, body)) => read(key, body),
        _ => read_with(key, body_of(key, value)?, |deserializer| {
            T::deserialize_v1(deserializer)
        }),
    }
}

pub(crate) fn read<T: DeserializeOwned>(key: &[u8], body: &[u8]) -> Result<T, CorruptRecord> {
    read_with(key, body, |deserializer| T::deserialize(deserializer))
}

pub(crate) type Postcard<'de> = postcard::Deserializer<'de, postcard::de_flavors::Slice<'de>>;

pub(crate) fn read_with<T>(
    key: &[u8],
    body: &[u8],
    record: impl for<'a, 'de> FnOnce(&'a mut Postcard<'de>) -> Result<T, postcard::Error>,
) -> Result<T, CorruptRecord> {
    let mut deserializer = Postcard::from_bytes(body);
    let record = record(&mut deserializer).map_err(|e| corrupt(key, e))?;
    match deserializer.finalize() {
        Ok([]) => Ok(record),
        Ok(rest) => Err(corrupt(
            key,
            format!("{} unexpected trailing bytes", rest.len()),
        )),
        Err(e) => Err(corrupt(key, e)),
    }
}

pub(crate) fn body_of<'a>(key: &[u8], value: &'a [u8]) -> Result<&'a [u8], CorruptRecord> {
    match value.split_first() {
        Some((&VERSION, body)) => Ok(body),
        Some((other, _)) => Err(corrupt(key, format!("unsupported record version {other}"))),
        None => Err(corrupt(key, "it is empty")),
    }
}

/// Decodes a value under [`crate::results_prefix`].
///
/// # Errors
/// Fails if the value is corrupt or has an unsupported version.
pub fn decode_results(key: &[u8], value: &[u8]) -> Result<Vec<ResultRecord>, CorruptRecord> {
    notes::unpack_results::<std::sync::Arc<str>>(key, value, |_| true, |text| text.as_bytes())
}

/// Like [`decode_results`], but only for the `wanted` tasks. The strings of other tasks are neither
/// validated nor copied.
///
/// # Errors
/// Fails if the value is corrupt or has an unsupported version.
pub fn decode_results_of(
    key: &[u8],
    value: &[u8],
    wanted: std::ops::Range<u32>,
) -> Result<Vec<ResultRecord>, CorruptRecord> {
    let all = notes::unpack_results::<&[u8]>(key, value, |i| wanted.contains(&i), |text| text)?;
    let text = |bytes| std::str::from_utf8(bytes).map_err(|e| corrupt(key, e));
    let owned = all.into_iter().map(|r| {
        Ok(ResultRecord {
            index: r.index,
            attempt: r.attempt,
            node: r.node,
            state: r.state,
            reason: r.reason,
            recorded: r.recorded,
            report: r.report,
            result: r.result.map(text).transpose()?.map(Into::into),
            stderr_tail: text(r.stderr_tail)?.into(),
            output: r.output,
        })
    });
    owned.collect()
}

/// Decodes the value of [`crate::history_key`].
///
/// # Errors
/// Fails if the value is corrupt or has an unsupported version.
pub fn decode_history(key: &[u8], value: &[u8]) -> Result<HistoryRecord, CorruptRecord> {
    decode(key, value, unpack)
}

/// Decodes a value under [`crate::events_prefix`].
///
/// # Errors
/// Fails if the value is corrupt or has an unsupported version.
pub fn decode_event(key: &[u8], value: &[u8]) -> Result<EventRecord, CorruptRecord> {
    decode(key, value, |key, value| {
        unpack_v1_or_v2(key, value).map(crate::jobs::failed_attempt::legacy::with_attempt)
    })
}

/// The stored bytes of an event, which the audit chain hashes.
pub(crate) fn encode_event(event: &EventRecord, format: DataFormat) -> Vec<u8> {
    format.encode(event, pack_v2)
}

/// Decodes the value of [`crate::meta_key`].
///
/// # Errors
/// Fails if the value is corrupt or has an unsupported version.
pub fn decode_meta(key: &[u8], value: &[u8]) -> Result<MetaRecord, CorruptRecord> {
    decode(key, value, unpack_v1_or_v2)
}

/// Returns the content stored under a [`crate::blob_key`].
///
/// # Errors
/// Fails if the value is empty or has an unsupported version.
pub fn decode_blob<'a>(key: &[u8], value: &'a [u8]) -> Result<&'a [u8], CorruptRecord> {
    body_of(key, value)
}

impl Change {
    /// Returns the affected keys and their new values. `None` deletes a key.
    #[expect(
        clippy::too_many_lines,
        reason = "a table, with a line for each and no catch-all"
    )]
    pub fn encode(&self, format: DataFormat) -> Vec<KeyValue> {
        let put = |key: String, value: Vec<u8>| vec![(key.into_bytes(), Some(value))];
        let delete = |key: String| vec![(key.into_bytes(), None)];
        let write = |(key, value): (String, Option<Vec<u8>>)| vec![(key.into_bytes(), value)];
        match self {
            Self::FormatUpgraded => Vec::new(),
            Self::Pool(change) => write(change.encode()),
            Self::Federation(change) => write(change.encode()),
            Self::Verification(id, task, run) => write((
                key::verification(*id, *task),
                run.as_ref().map(encode_named),
            )),
            Self::Meta(r) => put(key::META.to_owned(), format.encode(r, pack_v2)),
            Self::Node(r) => put(key::node(r.id), format.encode(&**r, pack_node)),
            Self::NodeRemoved(id) => delete(key::node(*id)),
            Self::JobAdded(r, spec) => vec![
                (key::job(r.id).into_bytes(), Some(format.encode(r, pack))),
                (
                    key::spec(r.id).into_bytes(),
                    Some(format.encode(&**spec, pack_spec)),
                ),
            ],
            Self::Spec(id, spec) => put(key::spec(*id), format.encode(&**spec, pack_spec)),
            Self::Job(r) => put(key::job(r.id), format.encode(r, pack)),
            Self::Block { job, number, block } => {
                put(key::block(*job, *number), pack(&block.to_stored()))
            }
            Self::Slots {
                job,
                node,
                slots: 0,
            } => delete(key::slots(*job, *node)),
            Self::Slots { job, node, slots } => put(key::slots(*job, *node), pack(slots)),
            Self::Results {
                job,
                block,
                seq,
                records,
            } => put(
                key::results(*job, *block, *seq),
                notes::pack_results(records, format >= DataFormat::Named),
            ),
            Self::Attempts(id, task, r) => put(key::attempts(*id, *task), encode_named(r)),
            Self::Sweep(id, r) => put(
                key::sweep(*id),
                format.encode(r, |r| {
                    pack_compatible(r, 2, r.finish != EarlyFinish::No || r.reopened.0 > 0)
                }),
            ),
            Self::Beam(id, beam, r) => put(
                key::beam(*id, *beam),
                format.encode(r, |r| {
                    pack_compatible(r, 2, r.resumed || r.chosen.is_some())
                }),
            ),
            Self::Instance(r) => put(
                key::instance(r.id),
                crate::instances::codec::encode(r, format),
            ),
            Self::InstanceRemoved(id) => delete(key::instance(*id)),
            Self::Workload(r) => put(key::workload(r.id), encode_named(r)),
            Self::WorkloadRemoved(id) => delete(key::workload(*id)),
            Self::Revision(id, r) => put(key::revision(*id, r.number), encode_named(r)),
            Self::RevisionRemoved(id, revision) => delete(key::revision(*id, *revision)),
            Self::Volume(r) => put(key::volume(&r.key, r.node), encode_named(r)),
            Self::VolumeRemoved(volume, node) => delete(key::volume(volume, *node)),
            Self::Template(r) => put(key::template(&r.namespace, &r.name), encode_named(r)),
            Self::TemplateRemoved(namespace, name) => delete(key::template(namespace, name)),
            Self::KeptMounts(r) => put(key::kept_mounts(&r.namespace, &r.name), encode_named(r)),
            Self::KeptMountsRemoved(namespace, name) => delete(key::kept_mounts(namespace, name)),
            Self::Stack(r) => put(key::stack(&r.namespace, &r.name), encode_named(r)),
            Self::StackRemoved(namespace, name) => delete(key::stack(namespace, name)),
            Self::Schedule(r) => put(key::schedule(r.id), encode_named(r)),
            Self::ScheduledSpec(id, spec) => put(key::scheduled_spec(*id), encode_named(&**spec)),
            Self::ScheduleRemoved(id) => {
                [delete(key::schedule(*id)), delete(key::scheduled_spec(*id))].concat()
            }
            Self::Agent(AgentChange::Put(r)) => put(r.key().to_string(), encode_named(r)),
            Self::Agent(AgentChange::Remove(key)) => delete(key.to_string()),
            Self::Agent(_) => Vec::new(),
            Self::AgentProgram(digest, r) => put(key::agent_program(digest), encode_named(&**r)),
            Self::AgentProgramRemoved(digest) => delete(key::agent_program(digest)),
            Self::AgentJobUsage(id, r) => put(key::agent_job(*id), encode_named(r)),
            Self::AgentJobUsageRemoved(id) => delete(key::agent_job(*id)),
            Self::Token(r) => put(key::token(r.id), format.encode(r, pack_token)),
            Self::TokenRemoved(id) => delete(key::token(*id)),
            Self::Namespace(r) => put(key::namespace(&r.name), format.encode(r, pack_namespace)),
            Self::NamespaceRemoved(name) => delete(key::namespace(name)),
            Self::JoinToken(r) => put(key::join_token(r.id), format.encode(r, pack)),
            Self::JoinTokenRemoved(id) => delete(key::join_token(*id)),
            Self::Member(r) => put(key::member(r.id), format.encode(r, pack)),
            Self::MemberRemoved(id) => delete(key::member(*id)),
            Self::Server(r) => put(key::server(r.id), format.encode(r, pack)),
            Self::Denied(r) => put(key::denied(r.whom), format.encode(r, pack)),
            Self::DeniedRemoved(target) => delete(key::denied(*target)),
            Self::Rotation(r) => put(
                key::ROTATION.to_owned(),
                format.encode(&**r, |r| pack_compatible(r, 1, !r.earlier.is_empty())),
            ),
            Self::Gossip(r) => put(key::GOSSIP.to_owned(), format.encode(r, pack)),
            Self::Key(k, r) => put(key::idempotency(k), format.encode(r, pack)),
            Self::KeyRemoved(k) => delete(key::idempotency(k)),
            Self::Event(r) => put(key::event_key(r.seq), encode_event(r, format)),
            Self::JobRemoved(job) => job_keys(job),
            Self::History(r) => put(key::HISTORY.to_owned(), format.encode(r, pack)),
            Self::BlobRemoved(sha) => delete(key::blob_key(sha)),
            Self::Owner(id, r) => put(key::owner(*id), format.encode(r, pack)),
            Self::OwnerRemoved(id) => delete(key::owner(*id)),
            Self::Webhook(r) => put(key::webhook(&r.namespace, &r.name), format.encode(r, pack)),
            Self::WebhookRemoved(namespace, name) => delete(key::webhook(namespace, name)),
            Self::Secret(r) => put(key::secret(&r.namespace, &r.name), format.encode(r, pack)),
            Self::SecretRemoved(namespace, name) => delete(key::secret(namespace, name)),
            Self::Retention(r) => put(key::RETENTION.to_owned(), format.encode(r, pack)),
            Self::Removed(r) => put(key::removed(r.id), format.encode(r, pack)),
            Self::RemovedForgotten(id) => delete(key::removed(*id)),
            Self::EventsRemoved(seqs) => seqs
                .iter()
                .map(|seq| (key::event_key(*seq).into_bytes(), None))
                .collect(),
            Self::Blob(sha, content) => {
                let mut value = Vec::with_capacity(1 + content.len());
                value.push(VERSION);
                value.extend_from_slice(content);
                put(key::blob_key(sha), value)
            }
        }
    }

    /// The record's key, if a later change in the same batch can supersede this one.
    fn supersedable_key(&self) -> Option<String> {
        match self {
            Self::Meta(_) => Some(key::META.to_owned()),
            Self::Rotation(_) => Some(key::ROTATION.to_owned()),
            Self::Node(r) => Some(key::node(r.id)),
            Self::Job(r) => Some(key::job(r.id)),
            Self::Schedule(r) => Some(key::schedule(r.id)),
            Self::Workload(r) => Some(key::workload(r.id)),
            Self::Block { job, number, .. } => Some(key::block(*job, *number)),
            Self::Slots { job, node, .. } => Some(key::slots(*job, *node)),
            Self::Sweep(id, _) => Some(key::sweep(*id)),
            Self::Beam(id, beam, _) => Some(key::beam(*id, *beam)),
            _ => None,
        }
    }
}

/// Encodes a sequence of changes as one store commit, with only the last value of each key.
/// Superseded records are not encoded.
///
/// `format` is [`crate::State::data_format`], from before or after the changes. In a batch that
/// upgrades the format, earlier changes keep the legacy encoding, because the audit chain already
/// contains the hashes of those bytes.
pub fn encode_batch<'a>(
    changes: impl IntoIterator<Item = &'a Change>,
    format: DataFormat,
) -> Vec<KeyValue> {
    let changes: Vec<&Change> = changes.into_iter().collect();
    let mut last: BTreeMap<String, usize> = BTreeMap::new();
    for (i, change) in changes.iter().enumerate() {
        if let Some(key) = change.supersedable_key() {
            last.insert(key, i);
        }
    }
    let upgrade = changes
        .iter()
        .position(|change| matches!(change, Change::FormatUpgraded));
    let mut out: BTreeMap<Vec<u8>, Option<Vec<u8>>> = BTreeMap::new();
    for (i, change) in changes.iter().enumerate() {
        let superseded = change
            .supersedable_key()
            .is_some_and(|key| last.get(&key).is_some_and(|l| *l != i));
        if !superseded {
            out.extend(change.encode(match upgrade {
                Some(at) if i < at => DataFormat::Legacy,
                Some(_) => DataFormat::Named,
                None => format,
            }));
        }
    }
    out.into_iter().collect()
}
