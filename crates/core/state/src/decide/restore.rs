//! Restores a backup into an empty cluster, which keeps its own id, nodes, members and tokens. Running tasks are
//! retried and running sandboxes are marked finished. Credentials of the old cluster grant no access.

use std::collections::BTreeMap;

use prism_agents::AgentCommand;
use prism_types::{AttemptCause, NodeNo, Outcome, Reason, Rejection, TimeMs};

use super::draft::ChangeBuilder;
use super::node::lose;
use crate::{
    Change, Command, DataFormat, KeyValue, MetaRecord, Node, NodeRecord, Origin, Reply,
    RetentionRecord, State, Subject, event_key,
};

/// What the keys of a backup begin with; there is nothing else in one.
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

/// Those of them that are unknown in a cluster that has nothing in it: what a restore that broke off leaves begins so.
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

/// Where a backup comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupOf {
    /// The cluster, for people.
    pub cluster: String,
    /// The revision of its store.
    pub revision: u64,
}

/// What is to be written, results and files aside, which are taken as they are.
#[derive(Debug)]
pub struct RestoredRecords {
    /// What may be written piece by piece before; begins with one of [`RESTORED_FIRST`].
    pub first: Vec<KeyValue>,
    /// What makes the cluster the restored one, all at once.
    pub last: Vec<KeyValue>,
    /// Jobs.
    pub jobs: u32,
    /// Tasks that ran, and are tried again.
    pub retried: u32,
    /// Sandboxes that ran, and are over.
    pub ended: u32,
    /// Events.
    pub events: u32,
}

/// Whether a cluster has nothing in it that a restore would mix with.
///
/// # Errors
/// What it has, by name.
pub fn is_empty(state: &State) -> Result<(), Rejection> {
    let mut has: Vec<String> = Vec::new();
    let mut name = |count: usize, what: &str, first: Option<String>| {
        if let Some(first) = first {
            let others = match count {
                1 => String::new(),
                n => format!(" and {} more", n - 1),
            };
            has.push(format!("{what} {first}{others}"));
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
    let made = state.namespaces.0.values();
    let made = made.filter(|n| **n != crate::NamespaceRecord::untouched(n.name.clone()));
    let made: Vec<_> = made.collect();
    let first = made.first().map(|n| n.name.to_string());
    name(made.len(), "namespace", first);
    // The one that is asked is a member, once it listens for others.
    let members = state.members.len();
    if members > 1 {
        let last = state.members.values().max_by_key(|m| m.joined);
        name(members - 1, "member", last.map(|m| m.name.to_string()));
    }
    if has.is_empty() {
        return Ok(());
    }
    Err(Rejection::new(
        Reason::Conflict,
        format!(
            "this cluster is not empty: it has {}; restore into a new single-server cluster before adding work or members",
            has.join(", ")
        ),
    ))
}

/// Makes a backup's state that of the cluster `own`, which is empty. `events` are the backup's, by key.
///
/// # Errors
/// When `own` is not empty, or the backup's state does not hold together.
pub fn restore(
    backup: State,
    events: BTreeMap<Vec<u8>, Vec<u8>>,
    own: &State,
    of: &BackupOf,
    origin: Option<&Origin>,
    now: TimeMs,
) -> Result<RestoredRecords, Rejection> {
    is_empty(own)?;
    let wrong = |why: String| {
        let message = format!("the state in the backup is inconsistent: {why}");
        Rejection::new(Reason::Invalid, message)
    };
    backup.check_invariants().map_err(wrong)?;
    let mut work = RestoreBuilder {
        state: backup,
        written: BTreeMap::new(),
        now,
        retried: 0,
        ended: 0,
    };
    // An older backup must not undo this cluster's upgrade.
    work.state.meta.data_format = work.state.data_format().max(own.data_format());
    work.events(events, own);
    work.take(work.state.skip_event_numbers());
    work.leave_nodes(of);
    work.take(super::pool::after_restore(&work.state, now));
    work.end_agent_runs()?;
    work.hold_agents()?;
    work.take(super::agent::runs::skip_fences(&work.state, own));
    work.become_of(own)?;
    work.tell(of, origin);
    work.state.check_invariants().map_err(wrong)?;
    Ok(work.done(own))
}

struct RestoreBuilder {
    state: State,
    /// What is not in a state: results and events; `None` is to be removed.
    written: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    now: TimeMs,
    retried: u32,
    ended: u32,
}

impl RestoreBuilder {
    /// The backup's events take the place of those that the new cluster has had.
    fn events(&mut self, events: BTreeMap<Vec<u8>, Vec<u8>>, own: &State) {
        let own_keys = own.index.events.seqs().map(event_key);
        let own_keys = own_keys.chain((own.meta.events_first..own.meta.events_next).map(event_key));
        let own_keys = own_keys.chain(own.removed.keys().map(|id| crate::key::removed(*id)));
        let single = [crate::key::HISTORY.to_owned()];
        self.written
            .extend(own_keys.chain(single).map(|key| (key.into(), None)));
        let next = event_key(self.state.meta.events_next).into_bytes();
        for (key, value) in events.into_iter().filter(|(key, _)| *key < next) {
            self.state.account(&key, &value);
            self.written.insert(key, Some(value));
        }
    }

    fn take(&mut self, changes: Vec<Change>) {
        self.state.apply(&changes);
        let beside = changes.iter().filter(|change| {
            let events = matches!(change, Change::Event(_) | Change::EventsRemoved(..));
            events || matches!(change, Change::Results { .. })
        });
        let format = self.state.data_format();
        self.written.extend(beside.flat_map(|c| c.encode(format)));
    }

    /// Whatever ran is given up, and the nodes are none any more.
    fn leave_nodes(&mut self, of: &BackupOf) {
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
                    node.record.name, of.cluster
                );
                super::instance::abandon(&mut draft, instance, why);
            }
            let without = Node {
                instances: std::collections::BTreeSet::new(),
                ..node.clone()
            };
            lose(&mut draft, &without, AttemptCause::Restored);
            let changes = draft.finish(Reply::Ok).changes;
            self.take(changes);
            let mut draft = ChangeBuilder::new(&self.state, self.now);
            super::disconnect::node_removed(&mut draft, &without);
            let changes = draft.finish(Reply::Ok).changes;
            self.take(changes);
            self.take(vec![Change::NodeRemoved(node.record.id)]);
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
            self.take(vec![Change::Instance(run)]);
            self.take(Vec::from_iter(super::agent::runs::stop_meter(
                &self.state,
                agent,
            )));
            for command in [Command::StopAgentRun(agent), Command::EndAgentRun(agent)] {
                self.take(super::decide(&self.state, &command, self.now)?.changes);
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
            self.take(super::decide(&self.state, &command, self.now)?.changes);
        }
        Ok(())
    }

    /// Takes over what is the new cluster's own.
    fn become_of(&mut self, own: &State) -> Result<(), Rejection> {
        let answers_stay = |reply: &Reply| {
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
        let forgotten = self.state.keys.iter();
        let forgotten = forgotten.filter(|(_, record)| !answers_stay(&record.reply));
        let forgotten: Vec<Change> = forgotten
            .map(|(key, _)| Change::KeyRemoved(key.clone()))
            .collect();
        self.take(forgotten);
        let cluster = own.meta.cluster.ok_or_else(|| {
            let why = "this cluster has no id yet: try again";
            Rejection::retryable(Reason::Internal, why)
        })?;
        let meta = MetaRecord {
            cluster: Some(cluster),
            created: own.meta.created,
            ..self.state.meta.clone()
        };
        self.take(vec![Change::Meta(meta)]);
        for node in own.nodes.values() {
            self.add_node(&node.record);
        }
        let tokens = own.tokens.values().cloned().map(Change::Token);
        let joins = own.join_tokens.values().cloned().map(Change::JoinToken);
        let members = own.members.values().cloned().map(Change::Member);
        let servers = own.servers.values().cloned().map(Change::Server);
        let denied = own.denied.values().cloned().map(Change::Denied);
        let all = tokens.chain(joins).chain(members).chain(servers);
        let owners = own
            .owners
            .iter()
            .map(|(id, by)| Change::Owner(*id, by.clone()));
        self.take(all.chain(denied).chain(owners).collect());
        let progress = crate::WebhookProgress {
            next: self.state.meta.events_next,
            ..Default::default()
        };
        let renumbered = own.webhooks().cloned().map(|hook| crate::WebhookRecord {
            progress: progress.clone(),
            ..hook
        });
        self.take(renumbered.map(Box::new).map(Change::Webhook).collect());
        self.take(own.secrets().cloned().map(Change::Secret).collect());
        self.take(self.state.stray_owners().collect());
        let of_backup = self
            .state
            .retention
            .unwrap_or_else(|| RetentionRecord::first(true, self.now));
        self.take(vec![Change::Retention(RetentionRecord {
            rule: own.retention.unwrap_or_default().rule.or(of_backup.rule),
            restored: self.now,
            ..of_backup
        })]);
        Ok(())
    }

    /// Adds a node of the new cluster, which may have volumes of the backup.
    fn add_node(&mut self, node: &NodeRecord) {
        let mut draft = ChangeBuilder::new(&self.state, self.now);
        // Results name their node by number, so the backup's numbers are taken.
        let mut record = NodeRecord {
            no: NodeNo(draft.meta.next_node),
            ..node.clone()
        };
        draft.meta.next_node = draft.meta.next_node.saturating_add(1);
        super::volume::node_registered(&mut draft, &mut record);
        draft.put_node(record);
        let changes = draft.finish(Reply::Ok).changes;
        self.take(changes);
    }

    fn tell(&mut self, of: &BackupOf, origin: Option<&Origin>) {
        let (retried, ended) = (self.retried, self.ended);
        let mut draft = ChangeBuilder::new(&self.state, self.now);
        let message = format!(
            "restored from a backup of cluster {} at revision {}: {retried} tasks that were on nodes will be retried, and {ended} sandboxes are no longer running",
            of.cluster, of.revision
        );
        draft.event("cluster.restored", Subject::Cluster, None, message);
        if let Some(origin) = origin {
            let note = Command::Note {
                subject: Subject::Cluster,
                outcome: Outcome::Applied,
            };
            draft.audit(origin, &note);
        }
        let changes = draft.finish(Reply::Ok).changes;
        self.take(changes);
    }

    fn done(self, own: &State) -> RestoredRecords {
        let mut all = self.written;
        for key in own.keys.keys() {
            all.insert(format!("keys/{key}").into_bytes(), None);
        }
        for volume in own.volumes.all() {
            all.insert(
                crate::key::volume(&volume.key, volume.node).into_bytes(),
                None,
            );
        }
        let held = self.state.entries().into_iter();
        all.extend(held.map(|(key, value)| (key, Some(value))));
        let early = |key: &[u8]| RESTORED_FIRST.iter().any(|p| key.starts_with(p.as_bytes()));
        let (first, last) = all.into_iter().partition(|(key, _)| early(key));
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
