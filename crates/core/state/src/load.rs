//! Loads the state from the store after an election, and encodes it canonically. Values under `results/`, `events/` and
//! `blobs/` stay in the store.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::sync::Arc;

use prism_agents::{AgentChange, Record};
use prism_types::{JobId, NodeNo};

use crate::codec::{
    CorruptRecord, corrupt, decode, decode_named, unpack, unpack_node, unpack_spec, unpack_token,
    unpack_v1_or_v2,
};
use crate::instances::codec::StoredInstance;
use crate::jobs::block::StoredBlock;
use crate::jobs::notes::unpack_job;
use crate::{Block, Change, JobRecord, NamespaceRecord, State, encode_batch};

/// Decoded records, grouped by the order in which they must be applied.
#[derive(Default)]
struct LoadedChanges {
    first: Vec<Change>,
    jobs: BTreeMap<JobId, JobRecord>,
    specs: BTreeMap<JobId, Arc<prism_spec::JobSpec>>,
    job_children: Vec<(Vec<u8>, JobId, Change)>,
    last: Vec<Change>,
    instances: Vec<StoredInstance>,
    agents: Vec<Record>,
}

impl State {
    /// The key prefixes that [`State::load`] needs. Other keys may be omitted.
    pub const LOAD_PREFIXES: &[&str] = &[
        "meta",
        "nodes/",
        "jobs/",
        "specs/",
        "tasks/",
        "attempts/",
        "lanes/",
        "sweeps/",
        "sandboxes/",
        "tokens/",
        "namespaces/",
        "keys/",
        "joins/",
        "members/",
        "servers/",
        "denied/",
        "rotation/",
        "gossip",
        "owners/",
        "retention",
        "removed/",
        "history",
        "secrets/",
        "webhooks/",
        "workloads/",
        "revisions/",
        "schedules/",
        "scheduled/",
        "kept-mounts/",
        "stacks/",
        "templates/",
        "agent-jobs/",
        "agent-programs/",
        "agents/",
        "pools/",
        "machines/",
        "clusters/",
        "remote-jobs/",
        "verifications/",
        "volumes/",
    ];

    /// The key prefixes that a leader passes to [`State::account`] after loading.
    pub const ACCOUNT_PREFIXES: &[&str] = &["events/", "results/"];

    /// Indexes a store-only value for retention. Call this in key order. An unreadable event is
    /// skipped, so that it fails only the requests that read it and not the leader.
    pub fn account(&mut self, key: &[u8], value: &[u8]) {
        if let Some(rest) = key.strip_prefix(b"results/") {
            let id = rest.split(|byte| *byte == b'/').next().unwrap_or_default();
            let id = std::str::from_utf8(id).ok().and_then(|id| id.parse().ok());
            if let Some(job) = id.and_then(|id| self.jobs.get(&id)) {
                self.index.footprints.add_value(job, value.len() as u64);
            }
        } else if let Ok(event) = crate::decode_event(key, value) {
            let checksum = || crate::cluster::history::checksum(value);
            self.index.events.add(&event, checksum);
        }
    }

    /// Rebuilds the state from committed keys and values, in any order.
    ///
    /// # Errors
    /// Fails if a value is corrupt, has an unknown version or lacks its parent record.
    pub fn load<K, V>(entries: impl IntoIterator<Item = (K, V)>) -> Result<Self, CorruptRecord>
    where
        K: AsRef<[u8]>,
        V: AsRef<[u8]>,
    {
        let mut loaded = LoadedChanges::default();
        for (key, value) in entries {
            loaded.add(key.as_ref(), value.as_ref())?;
        }
        let mut state = Self::default();
        state.apply(&loaded.first);
        for (id, record) in loaded.jobs {
            let spec = loaded.specs.remove(&id);
            let spec = spec.ok_or_else(|| {
                corrupt(
                    crate::key::job(id).as_bytes(),
                    "the job has no specs/ entry",
                )
            })?;
            if spec.task_count() != record.tasks {
                let why = "its task count does not match its spec";
                return Err(corrupt(crate::key::job(id).as_bytes(), why));
            }
            state.apply(&[Change::JobAdded(record, spec)]);
        }
        if let Some((id, _)) = loaded.specs.first_key_value() {
            let why = "there is no jobs/ entry for it";
            return Err(corrupt(crate::key::spec(*id).as_bytes(), why));
        }
        // Apply slot grants last, because their resources can depend on which tasks have finished.
        let is_grant = |(_, _, change): &(_, _, Change)| matches!(change, Change::Slots { .. });
        let (grants, others): (Vec<_>, Vec<_>) =
            loaded.job_children.into_iter().partition(is_grant);
        for (key, id, change) in others.into_iter().chain(grants) {
            state.check_child(&key, id, &change)?;
            state.apply(&[change]);
        }
        state.load_agents(loaded.agents)?;
        state.load_instances(loaded.instances)?;
        state.apply(&loaded.last);
        if let Some(id) = state.incomplete_schedule() {
            return Err(corrupt(
                crate::key::schedule(id).as_bytes(),
                "its record or its spec is missing",
            ));
        }
        Ok(state)
    }

    /// Adds the agents and then their other records, once the programs are loaded.
    fn load_agents(&mut self, mut records: Vec<Record>) -> Result<(), CorruptRecord> {
        records.sort_by_key(|record| !matches!(record, Record::Agent(_)));
        for record in records {
            let key = record.key();
            let is_complete = match &record {
                Record::Agent(agent) => self.agent_program(agent).is_some(),
                _ => key.agent().is_none_or(|id| self.agents.agent(id).is_some()),
            };
            if !is_complete {
                return Err(corrupt(
                    key.to_string().as_bytes(),
                    "its agent or its program is missing",
                ));
            }
            self.apply_agent_change(&AgentChange::Put(record));
        }
        Ok(())
    }

    /// Adds the instances, once nodes, workloads and revisions are loaded.
    fn load_instances(&mut self, instances: Vec<StoredInstance>) -> Result<(), CorruptRecord> {
        if let Some(workload) = self
            .workloads()
            .find(|w| self.workload_spec(w.id).is_none())
        {
            let key = crate::key::workload(workload.id);
            return Err(corrupt(key.as_bytes(), "its current revision is missing"));
        }
        for stored in instances {
            let record = crate::instances::codec::resolve(stored, self)?;
            self.put_instance(&record);
        }
        if let Some((id, revision)) = self.orphaned_revision() {
            let key = crate::key::revision(id, revision);
            return Err(corrupt(key.as_bytes(), "it belongs to no workload"));
        }
        Ok(())
    }

    /// Checks that a child record is consistent with its job.
    fn check_child(&self, key: &[u8], id: JobId, change: &Change) -> Result<(), CorruptRecord> {
        let Some(job) = self.jobs.get(&id) else {
            return Err(corrupt(key, "it belongs to no job"));
        };
        match change {
            Change::Block { number, block, .. } if block.len() != job.block_len(*number) => {
                Err(corrupt(key, "its task count does not match its job"))
            }
            Change::Sweep(..) | Change::Beam(..) if job.sweep.is_none() => {
                Err(corrupt(key, "its job is not a sweep"))
            }
            _ => Ok(()),
        }
    }

    /// The whole state as bytes; equal states have equal bytes.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        for (key, value) in self.entries() {
            for part in [&key, &value] {
                let len = u64::try_from(part.len()).expect("lengths fit 64 bits");
                bytes.extend_from_slice(&len.to_be_bytes());
                bytes.extend_from_slice(part);
            }
        }
        bytes
    }

    /// The state as keys and values in key order and in the current format, without results, events and blobs.
    pub fn entries(&self) -> Vec<(Vec<u8>, Vec<u8>)> {
        let changes = self.to_changes();
        let pairs = encode_batch(&changes, self.data_format()).into_iter();
        pairs.filter_map(|(k, v)| Some((k, v?))).collect()
    }

    fn push_job_changes(&self, out: &mut Vec<Change>) {
        for (id, job) in &self.jobs {
            out.push(Change::JobAdded(job.record.clone(), Arc::clone(&job.spec)));
            out.extend(job.blocks.iter().map(|(number, block)| Change::Block {
                job: *id,
                number: *number,
                block: block.clone(),
            }));
            out.extend(job.slots.iter().map(|(node, slots)| Change::Slots {
                job: *id,
                node: *node,
                slots: *slots,
            }));
            let attempts = job.attempts.iter();
            out.extend(attempts.map(|(i, a)| Change::Attempts(*id, *i, a.clone())));
            if let Some(sweep) = &job.sweep {
                if sweep.record != crate::SweepRecord::default() {
                    out.push(Change::Sweep(*id, sweep.record.clone()));
                }
                let beams = sweep.beams.iter();
                out.extend(beams.map(|(i, b)| Change::Beam(*id, *i, b.clone())));
            }
        }
    }

    fn to_changes(&self) -> Vec<Change> {
        let mut out = Vec::new();
        if self.meta != crate::MetaRecord::default() {
            out.push(Change::Meta(self.meta.clone()));
        }
        out.extend(
            self.nodes
                .values()
                .map(|n| Change::Node(Arc::clone(&n.record))),
        );
        self.push_job_changes(&mut out);
        out.extend(
            self.workloads()
                .cloned()
                .map(Box::new)
                .map(Change::Workload),
        );
        for ((id, _), revision) in &self.revisions {
            out.push(Change::Revision(*id, Box::new(revision.clone())));
        }
        let stacks = self.stacks().chain(self.removed_stacks.values());
        out.extend(stacks.cloned().map(Box::new).map(Change::Stack));
        let kept = self.kept_mounts.values().cloned();
        out.extend(kept.map(Box::new).map(Change::KeptMounts));
        out.extend(self.pools.changes());
        if self.stores_volumes() {
            out.extend(self.volume_changes());
        }
        out.extend(self.federation.changes());
        out.extend(self.first_run_changes());
        out.extend(self.schedule_changes());
        out.extend(self.agent_changes());
        out.extend(self.instances.values().cloned().map(Change::Instance));
        out.extend(self.tokens.values().cloned().map(Change::Token));
        let namespaces = self.namespaces.0.values();
        let modified = namespaces.filter(|n| **n != NamespaceRecord::unconfigured(n.name.clone()));
        out.extend(modified.cloned().map(Change::Namespace));
        out.extend(self.join_tokens.values().cloned().map(Change::JoinToken));
        out.extend(self.members.values().cloned().map(Change::Member));
        out.extend(self.servers.values().cloned().map(Change::Server));
        out.extend(self.denied.values().cloned().map(Change::Denied));
        let rotation = self.rotation.iter().cloned().map(Box::new);
        out.extend(rotation.map(Change::Rotation));
        out.extend(self.gossip.clone().map(Change::Gossip));
        let owners = self.owners.iter();
        out.extend(owners.map(|(id, r)| Change::Owner(*id, r.clone())));
        let templates = self.templates.values().cloned();
        out.extend(templates.map(Box::new).map(Change::Template));
        out.extend(self.webhooks().cloned().map(Box::new).map(Change::Webhook));
        out.extend(self.secrets().cloned().map(Change::Secret));
        out.extend(self.retention.map(Change::Retention));
        out.extend(self.removed.values().cloned().map(Change::Removed));
        if self.history != crate::HistoryRecord::default() {
            out.push(Change::History(self.history.clone()));
        }
        let keys = self.keys.iter();
        out.extend(keys.map(|(k, r)| Change::Key(Arc::clone(k), r.clone())));
        out
    }
}

impl LoadedChanges {
    fn add(&mut self, key: &[u8], value: &[u8]) -> Result<(), CorruptRecord> {
        let text = std::str::from_utf8(key).map_err(|e| corrupt(key, e))?;
        let (kind, rest) = text.split_once('/').unwrap_or((text, ""));
        match kind {
            // The data format decides how the nodes are applied.
            "meta" => self
                .first
                .insert(0, Change::Meta(decode(key, value, unpack_v1_or_v2)?)),
            "nodes" => self
                .first
                .push(Change::Node(Arc::new(decode(key, value, unpack_node)?))),
            "tokens" => self
                .last
                .push(Change::Token(decode(key, value, unpack_token)?)),
            "namespaces" => {
                self.first
                    .push(Change::Namespace(decode(key, value, unpack_v1_or_v2)?))
            }
            "owners" => self.last.push(Change::Owner(
                parse_id(key, rest)?,
                decode(key, value, unpack)?,
            )),
            "retention" => self
                .last
                .push(Change::Retention(decode(key, value, unpack)?)),
            "removed" => self.last.push(Change::Removed(decode(key, value, unpack)?)),
            "history" => self.last.push(Change::History(decode(key, value, unpack)?)),
            "joins" => self
                .last
                .push(Change::JoinToken(decode(key, value, unpack)?)),
            "members" => self.last.push(Change::Member(decode(key, value, unpack)?)),
            "servers" => self.last.push(Change::Server(decode(key, value, unpack)?)),
            "denied" => self.last.push(Change::Denied(decode(key, value, unpack)?)),
            "rotation" => self.last.push(Change::Rotation(Box::new(decode(
                key,
                value,
                unpack_v1_or_v2,
            )?))),
            "gossip" => self.last.push(Change::Gossip(decode(key, value, unpack)?)),
            "sandboxes" => self
                .instances
                .push(crate::instances::codec::decode(key, value)?),
            "workloads" => self.first.push(Change::Workload(decode_named(key, value)?)),
            "revisions" => self.first.push(decode_revision(key, rest, value)?),
            "scheduled" => self.last.push(decode_scheduled_spec(key, rest, value)?),
            "webhooks" => self.last.push(Change::Webhook(decode(key, value, unpack)?)),
            "secrets" => self.last.push(Change::Secret(decode(key, value, unpack)?)),
            "keys" => self
                .last
                .push(Change::Key(rest.into(), decode(key, value, unpack)?)),
            "jobs" => {
                self.jobs
                    .insert(parse_id(key, rest)?, decode(key, value, unpack_job)?);
            }
            "specs" => {
                let spec = Arc::new(decode(key, value, unpack_spec)?);
                self.specs.insert(parse_id(key, rest)?, spec);
            }
            "tasks" | "attempts" | "lanes" | "sweeps" | "verifications" => {
                self.add_child(key, kind, rest, value)?
            }
            "agents" => self.agents.push(decode_named(key, value)?),
            "agent-programs" => self.first.push(Change::AgentProgram(
                parse_id(key, rest)?,
                decode_named(key, value)?,
            )),
            "agent-jobs" => self.last.push(Change::AgentJobUsage(
                parse_id(key, rest)?,
                decode_named(key, value)?,
            )),
            "results" | "events" | "blobs" => {}
            _ => self.last.push(decode_independent(key, kind, value)?),
        }
        Ok(())
    }

    fn add_child(
        &mut self,
        key: &[u8],
        kind: &str,
        rest: &str,
        value: &[u8],
    ) -> Result<(), CorruptRecord> {
        let (job, number) = rest
            .split_once('/')
            .map_or((rest, None), |(j, n)| (j, Some(n)));
        let job: JobId = parse_id(key, job)?;
        let number = number
            .map(|n| u32::from_str_radix(n, 16).map_err(|e| corrupt(key, e)))
            .transpose()?;
        let change = match (kind, number) {
            ("sweeps", None) => Change::Sweep(job, decode(key, value, unpack_v1_or_v2)?),
            ("sweeps", Some(beam)) => Change::Beam(job, beam, decode(key, value, unpack_v1_or_v2)?),
            ("attempts", Some(task)) => Change::Attempts(job, task, decode_named(key, value)?),
            ("verifications", Some(task)) => {
                Change::Verification(job, task, Some(decode_named(key, value)?))
            }
            ("lanes", Some(node)) => Change::Slots {
                job,
                node: NodeNo(node),
                slots: unpack(key, value)?,
            },
            ("tasks", Some(number)) => {
                let stored: StoredBlock = unpack(key, value)?;
                if stored.count() > u64::from(crate::BLOCK) {
                    return Err(corrupt(key, "it has more than 512 tasks"));
                }
                Change::Block {
                    job,
                    number,
                    block: Block::from_stored(&stored),
                }
            }
            _ => return Err(corrupt(key, "its number is missing")),
        };
        self.job_children.push((key.to_vec(), job, change));
        Ok(())
    }
}

/// Decodes a named record that needs nothing from its key and can be applied last.
fn decode_independent(key: &[u8], kind: &str, value: &[u8]) -> Result<Change, CorruptRecord> {
    Ok(match kind {
        "templates" => Change::Template(decode_named(key, value)?),
        "volumes" => Change::Volume(decode_named(key, value)?),
        "kept-mounts" => Change::KeptMounts(decode_named(key, value)?),
        "stacks" => Change::Stack(decode_named(key, value)?),
        "schedules" => Change::Schedule(decode_named(key, value)?),
        "pools" => Change::Pool(crate::PoolChange::Pool(decode_named(key, value)?)),
        "machines" => Change::Pool(crate::PoolChange::Machine(decode_named(key, value)?)),
        "clusters" | "remote-jobs" => {
            Change::Federation(crate::FederationChange::decode(key, value)?)
        }
        _ => return Err(corrupt(key, "this version does not recognise the key")),
    })
}

fn decode_revision(key: &[u8], rest: &str, value: &[u8]) -> Result<Change, CorruptRecord> {
    let (id, number) = rest.split_once('/').unwrap_or((rest, ""));
    let number = u64::from_str_radix(number, 16).map_err(|e| corrupt(key, e))?;
    let revision: Box<crate::RevisionRecord> = decode_named(key, value)?;
    if revision.number != number {
        return Err(corrupt(key, "its number does not match its key"));
    }
    Ok(Change::Revision(parse_id(key, id)?, revision))
}

fn parse_id<T: FromStr>(key: &[u8], text: &str) -> Result<T, CorruptRecord>
where
    T::Err: std::fmt::Display,
{
    text.parse().map_err(|e| corrupt(key, e))
}

fn decode_scheduled_spec(key: &[u8], id: &str, value: &[u8]) -> Result<Change, CorruptRecord> {
    let id = id
        .parse::<prism_types::ScheduleId>()
        .map_err(|error| corrupt(key, error))?;
    Ok(Change::ScheduledSpec(
        id,
        Arc::new(decode_named(key, value)?),
    ))
}
