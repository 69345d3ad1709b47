//! Restores a backup into an empty cluster, which keeps its own id, nodes, members and tokens. Running tasks are
//! retried and running sandboxes are marked finished. Credentials of the old cluster grant no access.

use std::collections::BTreeMap;

use prism_agents::AgentCommand;
use prism_types::{AttemptCause, NodeNo, Outcome, Reason, Rejection, TimeMs};

use super::draft::ChangeBuilder;
use crate::cluster::decide::node::abandon_work;
use crate::{
    Change, Command, DataFormat, KeyValue, MetaRecord, Node, NodeRecord, Origin, Reply,
    RetentionRecord, State, Subject, event_key,
};

/// The complete list of key prefixes in a backup.
pub const BACKUP_PREFIXES: &[&str] = &[
    "agent-jobs/",
    "agent-programs/",
    "agents/",
    "attempts/",
    "blobs/",
    "clusters/",
    "events/",
    "history",
    "jobs/",
    "kept-mounts/",
    "keys/",
    "lanes/",
    "meta",
    "namespaces/",
    "nodes/",
    "owners/",
    "pools/",
    "remote-jobs/",
    "removed/",
    "results/",
    "retention",
    "revisions/",
    "sandboxes/",
    "scheduled/",
    "schedules/",
    "secrets/",
    "specs/",
    "stacks/",
    "sweeps/",
    "tasks/",
    "templates/",
    "verifications/",
    "volumes/",
    "webhooks/",
    "workloads/",
];

/// The prefixes that an empty cluster does not use. An interrupted restore leaves keys only under these.
pub const RESTORED_FIRST: &[&str] = &[
    "agent-jobs/",
    "agent-programs/",
    "agents/",
    "attempts/",
    "blobs/",
    "jobs/",
    "kept-mounts/",
    "lanes/",
    "remote-jobs/",
    "results/",
    "revisions/",
    "sandboxes/",
    "scheduled/",
    "schedules/",
    "specs/",
    "stacks/",
    "sweeps/",
    "tasks/",
    "templates/",
    "verifications/",
    "workloads/",
];

/// Identifies the source of a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupSource {
    /// The source cluster, for messages.
    pub cluster: String,
    /// Store revision of the backup.
    pub revision: u64,
}

/// The records that a restore writes, apart from the backup's results and files, which are copied unchanged.
#[derive(Debug)]
pub struct RestoredRecords {
    /// Records under [`RESTORED_FIRST`], which may be written in advance in several batches.
    pub first: Vec<KeyValue>,
    /// Records that must be committed atomically to complete the restore.
    pub last: Vec<KeyValue>,
    /// Number of restored jobs.
    pub jobs: u32,
    /// Number of tasks that were on nodes and will be retried.
    pub retried: u32,
    /// Number of sandboxes that were running and are now finished.
    pub ended: u32,
    /// Number of restored events.
    pub events: u32,
}

/// Checks that the cluster has no data that would mix with a restore.
///
/// # Errors
/// Returns a conflict that names the existing resources.
pub fn check_empty(state: &State) -> Result<(), Rejection> {
    let mut existing: Vec<String> = Vec::new();
    let mut name = |count: usize, kind: &str, first: Option<String>| {
        if let Some(first) = first {
            let others = match count {
                1 => String::new(),
                n => format!(" and {} more", n - 1),
            };
            existing.push(format!("{kind} {first}{others}"));
        }
    };
    let job = state.jobs.values().next();
    let job = job.map(|j| j.spec.name.to_string());
    name(state.jobs.len(), "job", job);
    let sandbox = state.sandboxes().next().map(|s| {
        let name = s.spec.name.as_ref().map(ToString::to_string);
        name.unwrap_or_else(|| s.id.to_string())
    });
    name(state.index.instances.sandbox_count, "sandbox", sandbox);
    let workload = state.workloads().next().map(|w| w.name.to_string());
    name(state.workloads.len(), "workload", workload);
    let stack = state.stacks().next().map(|s| s.name.to_string());
    name(state.stacks.len(), "stack", stack);
    let template = state.templates.values().next().map(|t| t.name.to_string());
    name(state.templates.len(), "template", template);
    let schedule = state.schedules().next().map(|s| s.name.to_string());
    name(state.schedules.len(), "schedule", schedule);
    let agent = state.agents.agents().next().map(|a| a.name.to_string());
    name(state.agents.agents().len(), "agent", agent);
    let keys = || {
        state
            .namespaces
            .0
            .keys()
            .flat_map(|namespace| state.agents.keys(namespace, ""))
    };
    name(
        keys().count(),
        "shared key",
        keys().next().map(|key| key.key.to_string()),
    );
    let pool = state.pools().next().map(|p| p.spec.name.to_string());
    name(state.pools().len(), "pool", pool);
    let namespaces = state.namespaces.0.values();
    let namespaces =
        namespaces.filter(|n| **n != crate::NamespaceRecord::unconfigured(n.name.clone()));
    let namespaces: Vec<_> = namespaces.collect();
    let first = namespaces.first().map(|n| n.name.to_string());
    name(namespaces.len(), "namespace", first);
    // This server is itself a member once it accepts cluster connections.
    let members = state.members.len();
    if members > 1 {
        let last = state.members.values().max_by_key(|m| m.joined);
        name(members - 1, "member", last.map(|m| m.name.to_string()));
    }
    if existing.is_empty() {
        return Ok(());
    }
    Err(Rejection::new(
        Reason::Conflict,
        format!(
            "this cluster is not empty: it has {}; restore into a new single-server cluster before adding work or members",
            existing.join(", ")
        ),
    ))
}

/// Computes the records that restore a backup into the empty cluster `target`. `events` holds the
/// backup's events by key.
///
/// # Errors
/// Fails if `target` is not empty or the backup's state is inconsistent.
pub fn restore(
    backup: State,
    events: BTreeMap<Vec<u8>, Vec<u8>>,
    target: &State,
    source: &BackupSource,
    origin: Option<&Origin>,
    now: TimeMs,
) -> Result<RestoredRecords, Rejection> {
    check_empty(target)?;
    let inconsistent = |why: String| {
        let message = format!("the state in the backup is inconsistent: {why}");
        Rejection::new(Reason::Invalid, message)
    };
    backup.check_invariants().map_err(inconsistent)?;
    let mut builder = RestoreBuilder {
        state: backup,
        written: BTreeMap::new(),
        now,
        retried: 0,
        ended: 0,
    };
    // An older backup must not undo this cluster's upgrade.
    builder.state.meta.data_format = builder.state.data_format().max(target.data_format());
    builder.events(events, target);
    builder.apply(builder.state.skip_event_numbers());
    builder.remove_nodes(source);
    builder.apply(crate::pools::decide::after_restore(&builder.state, now));
    builder.end_agent_runs()?;
    builder.hold_agents()?;
    builder.apply(crate::agents::decide::runs::skip_fences(
        &builder.state,
        target,
    ));
    builder.adopt_target(target)?;
    builder.emit_restored_event(source, origin);
    builder.state.check_invariants().map_err(inconsistent)?;
    Ok(builder.finish(target))
}

struct RestoreBuilder {
    state: State,
    /// Results and events, which are not part of `State`. `None` deletes the key.
    written: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    now: TimeMs,
    retried: u32,
    ended: u32,
}

impl RestoreBuilder {
    /// Replaces the target cluster's events with the backup's.
    fn events(&mut self, events: BTreeMap<Vec<u8>, Vec<u8>>, target: &State) {
        let target_keys = target.index.events.seqs().map(event_key);
        let target_keys =
            target_keys.chain((target.meta.events_first..target.meta.events_next).map(event_key));
        let target_keys =
            target_keys.chain(target.removed.keys().map(|id| crate::key::removed(*id)));
        let single = [crate::key::HISTORY.to_owned()];
        self.written
            .extend(target_keys.chain(single).map(|key| (key.into(), None)));
        let next = event_key(self.state.meta.events_next).into_bytes();
        for (key, value) in events.into_iter().filter(|(key, _)| *key < next) {
            self.state.account(&key, &value);
            self.written.insert(key, Some(value));
        }
    }

    fn apply(&mut self, changes: Vec<Change>) {
        self.state.apply(&changes);
        let store_only = changes.iter().filter(|change| {
            let events = matches!(change, Change::Event(_) | Change::EventsRemoved(..));
            events || matches!(change, Change::Results { .. })
        });
        let format = self.state.data_format();
        self.written
            .extend(store_only.flat_map(|c| c.encode(format)));
    }

    /// Abandons all running work and removes the backup's nodes.
    fn remove_nodes(&mut self, source: &BackupSource) {
        let nodes: Vec<Node> = self.state.nodes.values().cloned().collect();
        for node in nodes {
            let mut draft = ChangeBuilder::new(&self.state, self.now);
            self.retried += node.tasks;
            for id in &node.instances {
                let Some(instance) = self.state.instances.get(id) else {
                    continue;
                };
                self.ended += u32::from(instance.is_sandbox());
                let why = format!(
                    "it was running on node {} of cluster {} when the restored backup was taken",
                    node.record.name, source.cluster
                );
                crate::instances::decide::instance::abandon(&mut draft, instance, why);
            }
            let without_instances = Node {
                instances: std::collections::BTreeSet::new(),
                ..node.clone()
            };
            abandon_work(&mut draft, &without_instances, AttemptCause::Restored);
            let changes = draft.finish(Reply::Ok).changes;
            self.apply(changes);
            let mut draft = ChangeBuilder::new(&self.state, self.now);
            crate::instances::decide::disconnect::node_removed(&mut draft, &without_instances);
            let changes = draft.finish(Reply::Ok).changes;
            self.apply(changes);
            self.apply(vec![Change::NodeRemoved(node.record.id)]);
        }
    }

    /// Also ends pending runs, because their specs hold fences from before the restore.
    fn end_agent_runs(&mut self) -> Result<(), Rejection> {
        let runs = self
            .state
            .instances()
            .filter_map(|run| Some((run.parent.agent()?, run.clone())));
        for (agent, mut run) in runs.collect::<Vec<_>>() {
            run.expires = None;
            self.apply(vec![Change::Instance(run)]);
            self.apply(Vec::from_iter(crate::agents::decide::runs::stop_meter(
                &self.state,
                agent,
            )));
            for command in [Command::StopAgentRun(agent), Command::EndAgentRun(agent)] {
                self.apply(super::decide(&self.state, &command, self.now)?.changes);
            }
        }
        Ok(())
    }

    /// Pauses the agents' jobs here, because the scheduler could otherwise start them first.
    fn hold_agents(&mut self) -> Result<(), Rejection> {
        let table = &self.state.agents;
        let agents = table
            .agents()
            .map(|agent| Command::Agent(AgentCommand::MarkRestored(agent.id)));
        let jobs = table.job_steps().filter_map(|step| step.job());
        let commands = Vec::from_iter(agents.chain(jobs.map(Command::SyncAgentJob)));
        if !commands.is_empty() {
            // An older server would ignore the marks, and this server is the only one so far.
            self.state.meta.data_format = self.state.data_format().max(DataFormat::Volumes);
        }
        for command in commands {
            self.apply(super::decide(&self.state, &command, self.now)?.changes);
        }
        Ok(())
    }

    /// Carries over the target cluster's ID, nodes, members, credentials and settings.
    fn adopt_target(&mut self, target: &State) -> Result<(), Rejection> {
        let is_still_valid = |reply: &Reply| {
            matches!(reply, Reply::Ok | Reply::Retried { .. })
                || matches!(
                    reply,
                    Reply::JobCreated { .. }
                        | Reply::SandboxCreated { .. }
                        | Reply::WorkloadApplied { .. }
                        | Reply::ScheduleApplied { .. }
                        | Reply::StackApplied { .. }
                        | Reply::Agent(_)
                )
        };
        let stale_keys = self.state.keys.iter();
        let stale_keys = stale_keys.filter(|(_, record)| !is_still_valid(&record.reply));
        let stale_keys: Vec<Change> = stale_keys
            .map(|(key, _)| Change::KeyRemoved(key.clone()))
            .collect();
        self.apply(stale_keys);
        let cluster = target.meta.cluster.ok_or_else(|| {
            let why = "this cluster has no id yet: try again";
            Rejection::retryable(Reason::Internal, why)
        })?;
        let meta = MetaRecord {
            cluster: Some(cluster),
            created: target.meta.created,
            ..self.state.meta.clone()
        };
        self.apply(vec![Change::Meta(meta)]);
        for node in target.nodes.values() {
            self.add_node(&node.record);
        }
        let tokens = target.tokens.values().cloned().map(Change::Token);
        let joins = target.join_tokens.values().cloned().map(Change::JoinToken);
        let members = target.members.values().cloned().map(Change::Member);
        let servers = target.servers.values().cloned().map(Change::Server);
        let denied = target.denied.values().cloned().map(Change::Denied);
        let all = tokens.chain(joins).chain(members).chain(servers);
        let owners = target
            .owners
            .iter()
            .map(|(id, by)| Change::Owner(*id, by.clone()));
        self.apply(all.chain(denied).chain(owners).collect());
        let progress = crate::WebhookProgress {
            next: self.state.meta.events_next,
            ..Default::default()
        };
        let renumbered = target.webhooks().cloned().map(|hook| crate::WebhookRecord {
            progress: progress.clone(),
            ..hook
        });
        self.apply(renumbered.map(Box::new).map(Change::Webhook).collect());
        self.apply(target.secrets().cloned().map(Change::Secret).collect());
        self.apply(self.state.stray_owners().collect());
        let backup_retention = self
            .state
            .retention
            .unwrap_or_else(|| RetentionRecord::first(true, self.now));
        self.apply(vec![Change::Retention(RetentionRecord {
            rule: target
                .retention
                .unwrap_or_default()
                .rule
                .or(backup_retention.rule),
            restored: self.now,
            ..backup_retention
        })]);
        Ok(())
    }

    /// Adds a node of the new cluster, which may have volumes of the backup.
    fn add_node(&mut self, node: &NodeRecord) {
        let mut draft = ChangeBuilder::new(&self.state, self.now);
        // Assign a new number, because restored results refer to the backup's node numbers.
        let mut record = NodeRecord {
            no: NodeNo(draft.meta.next_node),
            ..node.clone()
        };
        draft.meta.next_node = draft.meta.next_node.saturating_add(1);
        crate::volumes::decide::node_registered(&mut draft, &mut record);
        draft.put_node(record);
        let changes = draft.finish(Reply::Ok).changes;
        self.apply(changes);
    }

    fn emit_restored_event(&mut self, source: &BackupSource, origin: Option<&Origin>) {
        let (retried, ended) = (self.retried, self.ended);
        let mut draft = ChangeBuilder::new(&self.state, self.now);
        let message = format!(
            "restored from a backup of cluster {} at revision {}: {retried} tasks that were on nodes will be retried, and {ended} sandboxes are no longer running",
            source.cluster, source.revision
        );
        draft.event("cluster.restored", Subject::Cluster, None, message);
        if let Some(origin) = origin {
            let note = Command::RecordAudit {
                subject: Subject::Cluster,
                outcome: Outcome::Applied,
            };
            draft.audit(origin, &note);
        }
        let changes = draft.finish(Reply::Ok).changes;
        self.apply(changes);
    }

    fn finish(self, target: &State) -> RestoredRecords {
        let mut all = self.written;
        for key in target.keys.keys() {
            all.insert(format!("keys/{key}").into_bytes(), None);
        }
        for volume in target.volumes.all() {
            all.insert(
                crate::key::volume(&volume.key, volume.node).into_bytes(),
                None,
            );
        }
        let entries = self.state.entries().into_iter();
        all.extend(entries.map(|(key, value)| (key, Some(value))));
        let is_staged = |key: &[u8]| RESTORED_FIRST.iter().any(|p| key.starts_with(p.as_bytes()));
        let (first, last) = all.into_iter().partition(|(key, _)| is_staged(key));
        let events = self.state.index.events.seqs().count();
        RestoredRecords {
            first,
            last,
            jobs: u32::try_from(self.state.jobs.len()).unwrap_or(u32::MAX),
            retried: self.retried,
            ended: self.ended,
            events: u32::try_from(events).unwrap_or(u32::MAX),
        }
    }
}
