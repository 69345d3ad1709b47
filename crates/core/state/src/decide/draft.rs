//! Overlays a decision's pending writes on the state. `finish` updates the affected jobs and returns the changes. Cost
//! depends on the records touched, not on job or cluster size.

use std::collections::BTreeMap;
use std::sync::Arc;

use prism_types::{
    Id, JobId, Name, NodeId, NodeNo, Outcome, PublishedPort, Reason, Rejection, Resources, TimeMs,
};

use crate::cluster::codec::encode_event;
use crate::cluster::ports::PortTable;
use crate::jobs::decide::job_draft::JobDraft;
use crate::jobs::decide::settle;
use crate::{
    AUDIT_PREFIX, AccessChange, AccessCommand, Action, Audit, Change, Changes, ClusterChange,
    Command, EventRecord, InstanceChange, Job, JobChange, Node, Origin, Reply, State, Subject,
    Usage, audit_digest,
};

pub(crate) struct ChangeBuilder<'a> {
    pub state: &'a State,
    pub now: TimeMs,
    pub changes: Vec<Change>,
    pub actions: Vec<Action>,
    pub meta: crate::MetaRecord,
    events: Vec<EventRecord>,
    /// The audit event. Appended after the other events if this decision changes anything.
    audit: Option<EventRecord>,
    audit_only: bool,
    /// Name of the API caller, if any.
    pub caller_name: Option<String>,
    /// The API caller's token.
    pub actor: Option<crate::OwnerRecord>,
    /// Whether events are also trimmed by age.
    pub trims_events_by_age: bool,
    jobs: BTreeMap<JobId, JobDraft<'a>>,
    /// Reserved resources of the nodes that this decision touches.
    reserved: BTreeMap<NodeNo, Resources>,
    /// The ports that this decision grants.
    ports: BTreeMap<NodeNo, PortTable>,
    /// Usage of the namespaces that this decision touches.
    usage: BTreeMap<Name, Usage>,
}

impl<'a> ChangeBuilder<'a> {
    pub fn new(state: &'a State, now: TimeMs) -> Self {
        Self {
            state,
            now,
            changes: Vec::new(),
            actions: Vec::new(),
            meta: state.meta.clone(),
            events: Vec::new(),
            audit: None,
            audit_only: false,
            caller_name: None,
            actor: None,
            trims_events_by_age: false,
            jobs: BTreeMap::new(),
            reserved: BTreeMap::new(),
            ports: BTreeMap::new(),
            usage: BTreeMap::new(),
        }
    }

    /// Returns the job's draft, creating it on first access.
    pub fn job(&mut self, id: JobId) -> Option<&mut JobDraft<'a>> {
        let state = self.state;
        match self.jobs.entry(id) {
            std::collections::btree_map::Entry::Occupied(e) => Some(e.into_mut()),
            std::collections::btree_map::Entry::Vacant(e) => {
                state.job(id).map(|job| e.insert(JobDraft::new(job)))
            }
        }
    }

    /// Changes the tasks of a job that this decision adds, which [`Self::job`] cannot find yet.
    pub fn edit_added_job(&mut self, job: &Job, edit: impl FnOnce(&mut ChangeBuilder<'_>)) {
        let mut inner = ChangeBuilder::new(self.state, self.now);
        inner.jobs.insert(job.id(), JobDraft::new(job));
        edit(&mut inner);
        settle::settle(&mut inner);
        self.changes.append(&mut inner.changes);
        self.events.append(&mut inner.events);
        if let Some(draft) = inner.jobs.remove(&job.id()) {
            draft.into_changes(job.id(), &mut self.changes);
        }
    }

    /// Returns the job's current record without creating a draft.
    pub fn record(&self, id: JobId) -> Option<&crate::JobRecord> {
        let drafted = self.jobs.get(&id).map(JobDraft::record);
        drafted.or_else(|| self.state.job(id).map(Job::record))
    }

    /// Looks up a job in the committed state, or rejects with `not_found`.
    pub fn require_job(&self, id: JobId) -> Result<&'a Job, Rejection> {
        let job = self.state.job(id);
        job.ok_or_else(|| Rejection::new(Reason::NotFound, format!("there is no job {id}")))
    }

    /// Looks up a node in the committed state, or rejects with `not_found`.
    pub fn require_node(&self, id: NodeId) -> Result<&'a Node, Rejection> {
        let node = self.state.nodes.get(&id);
        node.ok_or_else(|| Rejection::new(Reason::NotFound, format!("there is no node {id}")))
    }

    pub fn push(&mut self, change: impl Into<Change>) {
        self.changes.push(change.into());
    }

    pub fn event(&mut self, kind: &str, subject: Subject, reason: Option<Reason>, message: String) {
        self.events.push(EventRecord {
            seq: 0,
            at: self.now,
            kind: kind.into(),
            subject,
            reason,
            message,
            attempt: None,
            resource: None,
            namespace: None,
            audit: None,
        });
    }

    /// Records which attempt the newest event reports.
    pub fn set_event_attempt(&mut self, attempt: crate::FailedAttempt) {
        if let Some(event) = self.events.last_mut() {
            event.attempt = Some(attempt);
        }
    }

    /// Names the object of the newest event, for kinds that [`Subject`] cannot express.
    pub fn set_event_resource(&mut self, kind: &str, name: &str) {
        if let Some(event) = self.events.last_mut() {
            event.resource = Some(format!("{kind}/{name}"));
        }
    }

    /// The name to store with an event. Earlier data formats have none.
    fn resource_of(&self, event: &EventRecord, changes: &[Change]) -> Option<String> {
        if self.meta.data_format < crate::DataFormat::Volumes {
            return None;
        }
        event
            .resource
            .clone()
            .or_else(|| self.state.subject_name(&event.subject))
            .or_else(|| super::subject_names::of_created(&event.subject, changes))
    }

    /// Emits an event with an explicit namespace, for a subject that may already have been removed.
    pub fn event_in(&mut self, namespace: &Name, kind: &str, subject: Subject, message: String) {
        self.event(kind, subject, None, message);
        if let Some(event) = self.events.last_mut() {
            event.namespace = Some(namespace.clone());
        }
    }

    /// Returns "by CALLER" or "by request", for use in messages.
    pub fn by_caller(&self) -> String {
        format!("by {}", self.caller_name.as_deref().unwrap_or("request"))
    }

    /// Prepares the command's audit event.
    pub fn audit(&mut self, origin: &Origin, command: &Command) {
        let (subject, namespace) = command.of_area().audit_subject(self.state);
        let outcome = match command {
            Command::Access(AccessCommand::RecordAudit { outcome, .. }) => *outcome,
            _ => Outcome::Applied,
        };
        let caller = origin.actor_name();
        self.audit_only = matches!(command, Command::Access(AccessCommand::RecordAudit { .. }));
        let mut event = EventRecord {
            seq: 0,
            at: self.now,
            kind: format!("{AUDIT_PREFIX}{}", origin.op).into(),
            subject,
            reason: None,
            message: format!("by {caller:?} from {}", origin.from),
            attempt: None,
            resource: None,
            namespace,
            audit: Some(Box::new(Audit {
                origin: origin.clone(),
                outcome,
                prev: self.meta.audit_head,
            })),
        };
        command.of_area().refine_audit(self, &mut event);
        self.audit = Some(event);
    }

    /// A namespace's usage, including pending changes.
    pub fn usage(&self, namespace: &Name) -> Usage {
        let drafted = self.usage.get(namespace).copied();
        drafted.unwrap_or_else(|| self.state.usage(namespace))
    }

    /// Number of additional concurrency slots of size `each` that a namespace's quota allows, up to `limit`.
    pub fn quota_slots(&self, namespace: &Name, each: &Resources, limit: u32) -> u32 {
        let Some(record) = self.state.namespace(namespace) else {
            return limit;
        };
        if record.quota.is_unlimited() {
            return limit;
        }
        record
            .quota
            .headroom(&self.usage(namespace))
            .slots(each, limit)
    }

    /// Whether a namespace's quota allows another instance with these resources.
    pub fn quota_allows(&self, namespace: &Name, need: &Resources) -> bool {
        let record = self.state.namespace(namespace);
        record.is_none_or(|r| {
            r.quota
                .exhausted_reason(&self.usage(namespace), need, 0)
                .is_none()
        })
    }

    /// Adds an instance's resources to a namespace's usage.
    pub fn use_resources(&mut self, namespace: &Name, more: &Resources) {
        let mut usage = self.usage(namespace);
        usage.resources = usage.resources.plus(more, 1);
        self.usage.insert(namespace.clone(), usage);
    }

    /// A node's reserved resources, including pending changes.
    pub fn reserved(&self, node: &Node) -> Resources {
        let drafted = self.reserved.get(&node.record.no);
        drafted.copied().unwrap_or(node.reserved)
    }

    pub fn set_reserved(&mut self, node: &Node, reserved: Resources) {
        self.reserved.insert(node.record.no, reserved);
    }

    /// The first of `ports` that is in use on a node so far.
    pub fn taken_port(&self, node: &Node, ports: &[PublishedPort]) -> Option<PublishedPort> {
        let old_grant = self.ports.get(&node.record.no);
        ports.iter().copied().find(|port| {
            node.port_in_use(port) || old_grant.is_some_and(|table| table.conflicts(port, |_| true))
        })
    }

    pub fn take_ports(&mut self, node: &Node, holder: Id, ports: &[PublishedPort]) {
        if !ports.is_empty() {
            self.ports
                .entry(node.record.no)
                .or_default()
                .insert(holder, ports);
        }
    }

    /// Sets a job's concurrency slots on a node, and updates the node's reservations and the namespace's usage.
    pub fn set_slots(&mut self, job: JobId, no: NodeNo, slots: u32) {
        let Some(draft) = self.job(job) else {
            return;
        };
        let before = draft.slots_on(no);
        if before == slots {
            return;
        }
        let old_grant = draft.granted_on(no);
        draft.set_slots(no, slots);
        let new_grant = draft.granted_on(no);
        let spec = &draft.job.spec;
        let mut usage = self.usage(&spec.namespace);
        usage.instances = usage.instances.saturating_sub(before).saturating_add(slots);
        usage.resources = usage.resources.minus(&old_grant, 1).plus(&new_grant, 1);
        self.usage.insert(spec.namespace.clone(), usage);
        if let Some(node) = self.state.node_by_no(no) {
            let reserved = self.reserved(node);
            let reserved = reserved.minus(&old_grant, 1).plus(&new_grant, 1);
            self.set_reserved(node, reserved);
        }
    }

    pub fn touched_jobs(&self) -> Vec<JobId> {
        self.jobs.keys().copied().collect()
    }

    /// Updates the state of the affected jobs, and returns all changes.
    pub fn finish(mut self, reply: Reply) -> Changes {
        settle::settle(&mut self);
        let mut changes = std::mem::take(&mut self.changes);
        for (id, job) in std::mem::take(&mut self.jobs) {
            job.into_changes(id, &mut changes);
        }
        changes.extend(self.state.owner_changes(self.actor.as_ref(), &changes));
        changes.extend(
            self.state
                .attribution_changes(self.actor.as_ref(), &changes, self.now),
        );
        changes.extend(self.state.model_changes(&changes, self.now));
        changes.extend(crate::jobs::decide::remove::unused_files(
            self.state, &changes,
        ));
        changes.extend(crate::workloads::decide::unused_revisions(
            self.state, &changes,
        ));
        changes.extend(crate::agents::decide::programs::unused(
            self.state, &changes,
        ));
        changes.extend(crate::volumes::decide::orphan_removals(
            self.state, &changes,
        ));
        changes.extend(crate::backups::decide::catalog::after_volume_removals(
            self.state, &changes,
        ));
        changes.extend(self.state.obsolete_mounts(&changes));
        self.append_events(&mut changes);
        if self.meta != self.state.meta {
            changes.push(Change::Cluster(ClusterChange::Meta(self.meta)));
        }
        Changes {
            changes,
            actions: self.actions,
            reply,
        }
    }

    /// Appends the audit event to the hash chain. `wanted` is set if the decision changes anything or is audit-only.
    fn append_audit(&mut self, changes: &mut Vec<Change>, wanted: bool) {
        let Some(mut event) = self.audit.take().filter(|_| wanted) else {
            return;
        };
        event.resource = self.resource_of(&event, changes);
        event.seq = self.meta.events_next;
        self.meta.events_next += 1;
        self.meta.audit_head = audit_digest(&encode_event(&event, self.meta.data_format));
        changes.push(Change::Cluster(ClusterChange::Event(event)));
    }

    fn append_events(&mut self, changes: &mut Vec<Change>) {
        let needs_audit = self.audit_only || !changes.is_empty() || !self.events.is_empty();
        for event in std::mem::take(&mut self.events) {
            let seq = self.meta.events_next;
            self.meta.events_next += 1;
            let of_subject = || namespace_of(self.state, changes, &event.subject);
            let namespace = event.namespace.clone().or_else(of_subject);
            let resource = self.resource_of(&event, changes);
            changes.push(Change::Cluster(ClusterChange::Event(EventRecord {
                seq,
                resource,
                namespace,
                ..event
            })));
        }
        self.append_audit(changes, needs_audit);
        // If this decision already writes the history record, leave trimming to the next one.
        if !changes
            .iter()
            .any(|c| matches!(c, Change::Cluster(ClusterChange::History(_))))
        {
            changes.extend(self.state.trim_events(
                &mut self.meta,
                self.now,
                self.trims_events_by_age,
            ));
        }
    }

    /// Replaces a node's record.
    pub fn put_node(&mut self, record: crate::NodeRecord) {
        self.changes
            .push(Change::Cluster(ClusterChange::Node(Arc::new(record))));
    }
}

/// The namespace of an event's subject, which is either in the state or created by this decision.
fn namespace_of(state: &State, changes: &[Change], subject: &Subject) -> Option<Name> {
    let added = |id: &JobId| {
        changes.iter().find_map(|c| match c {
            Change::Job(JobChange::Added(record, spec)) if record.id == *id => {
                Some(spec.namespace.clone())
            }
            _ => None,
        })
    };
    match subject {
        Subject::Job(id) | Subject::Task(id, _) => {
            let known = state.job(*id).map(|j| j.spec.namespace.clone());
            known.or_else(|| added(id))
        }
        Subject::Sandbox(id) => {
            let known = state.instances.get(id).map(|s| s.spec.namespace.clone());
            known.or_else(|| {
                changes.iter().find_map(|c| match c {
                    Change::Instance(InstanceChange::Put(s)) if s.id == *id => {
                        Some(s.spec.namespace.clone())
                    }
                    _ => None,
                })
            })
        }
        Subject::Schedule(id) => state.schedule(*id).map(|s| s.namespace.clone()),
        Subject::Pipeline(id) => state.pipeline_run(*id).map(|it| it.namespace.clone()),
        Subject::Workload(id) => state.workload(*id).map(|w| w.namespace.clone()),
        Subject::Agent(id) => state.agents.agent(*id).map(|a| a.namespace.clone()),
        Subject::Namespace(name) => Some(name.clone()),
        Subject::Token(id) => {
            let added = || {
                changes.iter().find_map(|c| match c {
                    Change::Access(AccessChange::Token(token)) if token.id == *id => Some(token),
                    _ => None,
                })
            };
            crate::access::audit::sole_namespace(&state.tokens.get(id).or_else(added)?.scope)
        }
        Subject::Cluster | Subject::Node(_) => None,
    }
}
