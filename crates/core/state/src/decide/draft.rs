//! Overlays a decision's pending writes on the state. `finish` updates the affected jobs and returns the changes. Cost
//! depends on the records touched, not on job or cluster size.

use std::collections::BTreeMap;
use std::sync::Arc;

use prism_types::{
    Id, JobId, Name, NodeId, NodeNo, Outcome, PublishedPort, Reason, Rejection, Resources, TimeMs,
};

use super::job_draft::JobDraft;
use super::settle;
use crate::codec::encode_event;
use crate::ports::PortTable;
use crate::{
    AUDIT_PREFIX, Action, Audit, Change, Changes, Command, EventRecord, Job, Node, Origin, Reply,
    State, Subject, Usage, audit_digest,
};

pub(crate) struct ChangeBuilder<'a> {
    pub state: &'a State,
    pub now: TimeMs,
    pub changes: Vec<Change>,
    pub actions: Vec<Action>,
    pub meta: crate::MetaRecord,
    events: Vec<EventRecord>,
    /// Goes after the other events, if this decision changes anything.
    audit: Option<EventRecord>,
    noted: bool,
    /// Who asks, if somebody does through the API.
    pub asked_by: Option<String>,
    /// Their token.
    pub actor: Option<crate::OwnerRecord>,
    /// Whether events go by their age too.
    pub ages_events: bool,
    jobs: BTreeMap<JobId, JobDraft<'a>>,
    /// What is granted on the nodes that this decision touches.
    reserved: BTreeMap<NodeNo, Resources>,
    /// The ports that this decision grants.
    ports: BTreeMap<NodeNo, PortTable>,
    /// What is in use in the namespaces that this decision touches.
    used: BTreeMap<Name, Usage>,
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
            noted: false,
            asked_by: None,
            actor: None,
            ages_events: false,
            jobs: BTreeMap::new(),
            reserved: BTreeMap::new(),
            ports: BTreeMap::new(),
            used: BTreeMap::new(),
        }
    }

    /// The job as this decision has left it so far.
    pub fn job(&mut self, id: JobId) -> Option<&mut JobDraft<'a>> {
        let state = self.state;
        match self.jobs.entry(id) {
            std::collections::btree_map::Entry::Occupied(e) => Some(e.into_mut()),
            std::collections::btree_map::Entry::Vacant(e) => {
                state.jobs.get(&id).map(|job| e.insert(JobDraft::new(job)))
            }
        }
    }

    /// Its record, without touching the job.
    pub fn record(&self, id: JobId) -> Option<&crate::JobRecord> {
        let drafted = self.jobs.get(&id).map(JobDraft::record);
        drafted.or_else(|| self.state.jobs.get(&id).map(Job::record))
    }

    /// The job in the state.
    pub fn known_job(&self, id: JobId) -> Result<&'a Job, Rejection> {
        let job = self.state.jobs.get(&id);
        job.ok_or_else(|| Rejection::new(Reason::NotFound, format!("there is no job {id}")))
    }

    /// The node in the state.
    pub fn known_node(&self, id: NodeId) -> Result<&'a Node, Rejection> {
        let node = self.state.nodes.get(&id);
        node.ok_or_else(|| Rejection::new(Reason::NotFound, format!("there is no node {id}")))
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

    /// An event of a namespace whose subject may be forgotten already.
    pub fn event_in(&mut self, namespace: &Name, kind: &str, subject: Subject, message: String) {
        self.event(kind, subject, None, message);
        if let Some(event) = self.events.last_mut() {
            event.namespace = Some(namespace.clone());
        }
    }

    /// Who asks, as it follows "was removed".
    pub fn by_whom(&self) -> String {
        format!("by {}", self.asked_by.as_deref().unwrap_or("request"))
    }

    /// Keeps who did it.
    pub fn audit(&mut self, origin: &Origin, command: &Command) {
        let (subject, namespace) = crate::audit::about(self.state, command);
        let outcome = match command {
            Command::Note { outcome, .. } => *outcome,
            _ => Outcome::Applied,
        };
        let who = origin.who();
        self.noted = matches!(command, Command::Note { .. });
        self.audit = Some(EventRecord {
            seq: 0,
            at: self.now,
            kind: format!("{AUDIT_PREFIX}{}", origin.op).into(),
            subject,
            reason: None,
            message: format!("by {who:?} from {}", origin.from),
            attempt: None,
            namespace,
            audit: Some(Box::new(Audit {
                origin: origin.clone(),
                outcome,
                prev: self.meta.audit_head,
            })),
        });
    }

    /// What is in use in a namespace so far.
    pub fn used(&self, namespace: &Name) -> Usage {
        let drafted = self.used.get(namespace).copied();
        drafted.unwrap_or_else(|| self.state.usage(namespace))
    }

    /// How many more lanes of `each` the quota of a namespace allows.
    pub fn quota_lanes(&self, namespace: &Name, each: &Resources, most: u32) -> u32 {
        let Some(record) = self.state.namespace(namespace) else {
            return most;
        };
        if record.quota.is_unlimited() {
            return most;
        }
        record.quota.room(&self.used(namespace)).lanes(each, most)
    }

    /// Whether the quota of a namespace has room for one more instance's resources.
    pub fn quota_holds(&self, namespace: &Name, need: &Resources) -> bool {
        let record = self.state.namespace(namespace);
        record.is_none_or(|r| r.quota.used_up(&self.used(namespace), need, 0).is_none())
    }

    /// Notes an instance's resources as in use.
    pub fn use_resources(&mut self, namespace: &Name, more: &Resources) {
        let mut used = self.used(namespace);
        used.resources = used.resources.plus(more, 1);
        self.used.insert(namespace.clone(), used);
    }

    /// What is granted on a node so far.
    pub fn reserved(&self, node: &Node) -> Resources {
        let drafted = self.reserved.get(&node.record.no);
        drafted.copied().unwrap_or(node.reserved)
    }

    pub fn set_reserved(&mut self, node: &Node, reserved: Resources) {
        self.reserved.insert(node.record.no, reserved);
    }

    /// The first of `ports` that is in use on a node so far.
    pub fn taken_port(&self, node: &Node, ports: &[PublishedPort]) -> Option<PublishedPort> {
        let granted = self.ports.get(&node.record.no);
        ports.iter().copied().find(|port| {
            node.port_in_use(port) || granted.is_some_and(|table| table.conflicts(port, |_| true))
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

    /// Sets the lanes of a job on a node, and what they reserve there.
    pub fn set_lanes(&mut self, job: JobId, no: NodeNo, lanes: u32) {
        let Some(draft) = self.job(job) else {
            return;
        };
        let before = draft.lanes_on(no);
        if before == lanes {
            return;
        }
        let granted = draft.granted_on(no);
        draft.set_lanes(no, lanes);
        let grants = draft.granted_on(no);
        let spec = &draft.job.spec;
        let mut used = self.used(&spec.namespace);
        used.instances = used.instances.saturating_sub(before).saturating_add(lanes);
        used.resources = used.resources.minus(&granted, 1).plus(&grants, 1);
        self.used.insert(spec.namespace.clone(), used);
        if let Some(node) = self.state.node_by_no(no) {
            let reserved = self.reserved(node);
            let reserved = reserved.minus(&granted, 1).plus(&grants, 1);
            self.set_reserved(node, reserved);
        }
    }

    pub fn touched_jobs(&self) -> Vec<JobId> {
        self.jobs.keys().copied().collect()
    }

    /// Settles what was touched and lists the changes.
    pub fn finish(mut self, reply: Reply) -> Changes {
        settle::settle(&mut self);
        let mut changes = std::mem::take(&mut self.changes);
        for (id, job) in std::mem::take(&mut self.jobs) {
            job.into_changes(id, &mut changes);
        }
        changes.extend(self.state.owner_changes(self.actor.as_ref(), &changes));
        changes.extend(super::remove::unused_files(self.state, &changes));
        changes.extend(super::workload::unused_revisions(self.state, &changes));
        changes.extend(super::agent::programs::unused(self.state, &changes));
        changes.extend(super::volume::of_removed_owners(self.state, &changes));
        changes.extend(self.state.obsolete_mounts(&changes));
        self.number_events(&mut changes);
        if self.meta != self.state.meta {
            changes.push(Change::Meta(self.meta));
        }
        Changes {
            changes,
            actions: self.actions,
            reply,
        }
    }

    /// Adds the audit event, chained to the one before, if anything changes or nothing else is wanted.
    fn number_audit(&mut self, changes: &mut Vec<Change>, wanted: bool) {
        let Some(mut event) = self.audit.take().filter(|_| wanted) else {
            return;
        };
        event.seq = self.meta.events_next;
        self.meta.events_next += 1;
        self.meta.audit_head = audit_digest(&encode_event(&event, self.meta.data_format));
        changes.push(Change::Event(event));
    }

    fn number_events(&mut self, changes: &mut Vec<Change>) {
        let something = self.noted || !changes.is_empty() || !self.events.is_empty();
        for event in std::mem::take(&mut self.events) {
            let seq = self.meta.events_next;
            self.meta.events_next += 1;
            let of_subject = || namespace_of(self.state, changes, &event.subject);
            let namespace = event.namespace.clone().or_else(of_subject);
            changes.push(Change::Event(EventRecord {
                seq,
                namespace,
                ..event
            }));
        }
        self.number_audit(changes, something);
        // A decision that writes this record itself leaves the trimming to the next.
        if !changes.iter().any(|c| matches!(c, Change::History(_))) {
            changes.extend(
                self.state
                    .trim_events(&mut self.meta, self.now, self.ages_events),
            );
        }
    }

    /// Replaces a node's record.
    pub fn put_node(&mut self, record: crate::NodeRecord) {
        self.changes.push(Change::Node(Arc::new(record)));
    }
}

/// The namespace of what an event is about: in the state, or made by this very decision.
fn namespace_of(state: &State, changes: &[Change], subject: &Subject) -> Option<Name> {
    let added = |id: &JobId| {
        changes.iter().find_map(|c| match c {
            Change::JobAdded(record, spec) if record.id == *id => Some(spec.namespace.clone()),
            _ => None,
        })
    };
    match subject {
        Subject::Job(id) | Subject::Task(id, _) => {
            let known = state.jobs.get(id).map(|j| j.spec.namespace.clone());
            known.or_else(|| added(id))
        }
        Subject::Sandbox(id) => {
            let known = state.instances.get(id).map(|s| s.spec.namespace.clone());
            known.or_else(|| {
                changes.iter().find_map(|c| match c {
                    Change::Instance(s) if s.id == *id => Some(s.spec.namespace.clone()),
                    _ => None,
                })
            })
        }
        Subject::Schedule(id) => state.schedule(*id).map(|s| s.namespace.clone()),
        Subject::Workload(id) => state.workload(*id).map(|w| w.namespace.clone()),
        Subject::Agent(id) => state.agents.agent(*id).map(|a| a.namespace.clone()),
        Subject::Namespace(name) => Some(name.clone()),
        Subject::Token(id) => {
            let added = || {
                changes.iter().find_map(|c| match c {
                    Change::Token(token) if token.id == *id => Some(token),
                    _ => None,
                })
            };
            crate::audit::sole_namespace(&state.tokens.get(id).or_else(added)?.scope)
        }
        Subject::Cluster | Subject::Node(_) => None,
    }
}
