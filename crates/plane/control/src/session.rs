//! One worker's session: reconciles its handshake with the state (`resume.rs`), then turns its
//! reports into proposals.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use prism_protocol::resume::Summary;
use prism_protocol::{ControlEnd, Hello, NodeRpc, ToControl, ToWorker};
use prism_scheduler::{JOBS_MAX, NodeView, Utilization};
use prism_state::{Command, DataFormat, Metric, Registration, Reply, State, TaskResult};
use prism_store::BoxFuture;
use prism_types::{JobId, NodeId, NodeState, Reason, Rejection, StopCause, TaskRef};
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use crate::instance_resume::has_disconnected;
use crate::resume::WorkerState;
use crate::services::SubscriptionGuard;
use crate::{Control, LiveNode};

/// Reports taken at once.
const TAKE: usize = 64;
/// How long a node may wait to hear that this server leads.
const CONFIRM_WAIT: Duration = Duration::from_secs(2);
/// Weight of one outcome in a node's reliability.
pub(crate) const RELIABILITY_STEP: f64 = 0.02;

/// What the leader keeps of a session.
pub(crate) struct Session {
    pub(crate) outbox: mpsc::Sender<ToWorker>,
    pub(crate) service: Arc<dyn NodeRpc>,
    pub(crate) live: LiveNode,
    pub(crate) credits: u32,
    /// Jobs whose spec the worker has: it said so, or it was sent in this session.
    /// Each with the revision that it has at least.
    pub(crate) jobs: BTreeMap<JobId, u32>,
    pub(crate) reliability: f64,
    /// Whether it is a member's, who is bound to what it joined as.
    pub(crate) bound: bool,
    /// Bounds what it asks for at once.
    pub(crate) wants: Arc<tokio::sync::Semaphore>,
    /// It offers nothing now, and keeps its room only to tell how its tasks have ended.
    reports_only: bool,
    /// Ends it, when the same node begins another.
    over: CancellationToken,
}

/// Messages that must fit into a session's queue before its node is given more: what one round may send it, a job and its tasks for
/// each that has some placed there, and a quarter more for what else is to be said.
const ROOM: usize = 2 * JOBS_MAX + JOBS_MAX / 2;

impl Session {
    /// What the scheduler is told.
    pub(crate) fn view(&self) -> NodeView {
        let load = match (self.live.readings.load, self.live.facts.cpus) {
            (Some(load), cpus @ 1..) => load[0] / f64::from(cpus),
            _ => 0.0,
        };
        NodeView {
            credits: self.credits,
            rtt_ms: self.service.round_trip().unwrap_or_default().as_secs_f64() * 1000.0,
            load,
            pressure: self.live.readings.pressure,
            behind: self.reports_only || self.outbox.capacity() < ROOM,
            reliability: self.reliability,
            leases: self.service.keeps_leases(),
            stages: self.service.stages(),
            current: self.is_current(),
            utilization: utilization(&self.live.readings),
        }
    }

    /// Whether the session has protocol version 10 or later. Earlier ones cannot report a data format.
    pub(crate) fn is_current(&self) -> bool {
        !self.bound || DataFormat::from_reported(self.live.facts.data_format) != DataFormat::Legacy
    }
}

fn utilization(readings: &prism_protocol::Readings) -> Utilization {
    Utilization::new(
        readings.cpu,
        readings.memory_used.zip(readings.memory_total),
        readings.disk_used.zip(readings.disk_total),
    )
}

/// What a worker says first.
struct WorkerGreeting {
    hello: Hello,
    /// Of all that it holds; `None`: the greeting lists that.
    summary: Option<Summary>,
}

/// What a worker says first; `None` when it says nothing.
async fn greeting(end: &mut ControlEnd) -> Result<Option<WorkerGreeting>, Rejection> {
    match end.from_worker.recv().await {
        Some(ToControl::Hello(hello)) => Ok(Some(WorkerGreeting {
            hello: *hello,
            summary: None,
        })),
        Some(ToControl::Resume(resume)) => Ok(Some(WorkerGreeting {
            hello: resume.hello,
            summary: Some(resume.summary),
        })),
        Some(other) => {
            let what = format!("expected a handshake at the start of the session, found {other:?}");
            let what: String = what.chars().take(200).collect();
            Err(Rejection::new(Reason::Invalid, what))
        }
        None => Ok(None),
    }
}

type PendingReport = (Vec<TaskRef>, oneshot::Receiver<Result<Reply, Rejection>>);

impl Control {
    /// Serves a worker of this process until it goes away.
    ///
    /// # Errors
    /// When its greeting is refused (its name is taken, say).
    pub fn serve_worker(
        &self,
        mut end: ControlEnd,
        service: Arc<dyn NodeRpc>,
    ) -> BoxFuture<'_, Result<(), Rejection>> {
        Box::pin(async move {
            match greeting(&mut end).await? {
                Some(greeting) => self.serve(greeting, false, end, service).await,
                None => Ok(()),
            }
        })
    }

    /// Serves a worker whose connection proves that it is this member. It speaks for nobody else: its name is the one that it
    /// joined with.
    ///
    /// # Errors
    /// As of [`Control::serve_worker`]; and `forbidden` when it says that it is somebody else.
    pub fn serve_member(
        &self,
        member: NodeId,
        mut end: ControlEnd,
        service: Arc<dyn NodeRpc>,
    ) -> BoxFuture<'_, Result<(), Rejection>> {
        Box::pin(async move {
            let Some(mut greeting) = greeting(&mut end).await? else {
                return Ok(());
            };
            self.bind(member, &mut greeting.hello).await?;
            self.serve(greeting, true, end, service).await
        })
    }

    /// Holds a greeting to what the member joined as.
    async fn bind(&self, member: NodeId, hello: &mut Hello) -> Result<(), Rejection> {
        let forbidden = |what: String| Err(Rejection::new(Reason::Forbidden, what));
        if hello.node != member {
            let node = hello.node;
            return forbidden(format!("node {member} claims to be node {node}"));
        }
        let record = self.read(|s| s.member(member).cloned()).await;
        let Some(record) = record else {
            return forbidden(format!("node {member} is not a member of this cluster"));
        };
        // A server runs work too, under the name that it joined with.
        if record.name != hello.name {
            return forbidden(format!(
                "node {member} joined as {} {}, not as {}",
                record.role, record.name, hello.name
            ));
        }

        Ok(())
    }

    async fn serve(
        &self,
        WorkerGreeting { hello, summary }: WorkerGreeting,
        bound: bool,
        mut end: ControlEnd,
        service: Arc<dyn NodeRpc>,
    ) -> Result<(), Rejection> {
        let node = hello.node;
        // A node whose connection broke may be back before that was noticed here.
        self.end_session(node);
        let over = CancellationToken::new();
        let (held, reports_only) = self.admit(&hello, summary, &mut end).await?;
        self.reconcile(node, &held).await?;
        let now = self.steady();
        let live = LiveNode {
            readings: Default::default(),
            facts: hello.facts.clone(),
            since: now,
            last_heartbeat: now,
            round_trip: None,
        };
        let session = Session {
            outbox: end.to_worker.clone(),
            service,
            live,
            credits: 0,
            jobs: held.jobs.keys().map(|job| (*job, 0)).collect(),
            reliability: self.past(node).reliability,
            bound,
            wants: Arc::new(tokio::sync::Semaphore::new(TAKE)),
            reports_only,
            over: over.clone(),
        };
        // First what it should hold, then the session: from then on the leader assigns, and nothing assigned may be dropped.
        self.send_desired(node, &held, &end.to_worker).await;
        let _subscription = self.read(|s| self.open_session(s, node, session)).await?;
        // What it still has to be told takes as long as it takes to read it; what it says is heard meanwhile.
        let to = end.to_worker.clone();
        let told = async {
            self.send_rest(node, &held, &to).await;
            self.share_keys(node).await;
            tokio::join!(self.share_trees(node), self.send_retained(node));
            std::future::pending().await
        };
        tokio::select! {
            () = told => {}
            () = self.read_reports(node, &mut end.from_worker) => {}
            () = over.cancelled() => return Ok(()),
        }
        let mut sessions = self.sessions();
        let own = |s: &Session| s.outbox.same_channel(&end.to_worker);
        if sessions.get(&node).is_some_and(own)
            && let Some(session) = sessions.remove(&node)
        {
            self.note_past(node, &session);
        }
        Ok(())
    }

    /// Queues the service table, and then makes the session visible, so that no order overtakes it.
    fn open_session(
        &self,
        state: &State,
        node: NodeId,
        session: Session,
    ) -> Result<SubscriptionGuard, Rejection> {
        let mut services = self.services();
        let number = services.begin_session(node);
        if session.is_current() {
            services.subscribe(state, node);
        }
        for (_, message) in services.take_messages() {
            if session.outbox.try_send(message).is_err() {
                services.unsubscribe(node);
                let why = "the worker did not accept the service table";
                return Err(Rejection::retryable(Reason::Lost, why));
            }
        }
        let mut sessions = self.sessions();
        if let Some(before) = sessions.insert(node, session) {
            self.note_past(node, &before);
            before.over.cancel();
        }
        Ok(SubscriptionGuard {
            control: self.clone(),
            node,
            number,
        })
    }

    /// Registers a node, and returns its work and [`Session::reports_only`].
    async fn admit(
        &self,
        hello: &Hello,
        summary: Option<Summary>,
        end: &mut ControlEnd,
    ) -> Result<(WorkerState, bool), Rejection> {
        let node = hello.node;
        // Until the session exists, a lease check would otherwise mark the node offline.
        self.note_there(node);
        if !self.read(|s| has_disconnected(s, node)).await {
            let reports_only = self.register(hello).await?;
            return Ok((self.worker_state(hello, summary, end).await?, reports_only));
        }
        let held = self.worker_state(hello, summary, end).await?;
        self.report_instances(node, &held).await?;
        self.note_there(node);
        let reports_only = self.register(hello).await?;
        Ok((held, reports_only))
    }

    /// Answers [`Session::reports_only`].
    async fn register(&self, hello: &Hello) -> Result<bool, Rejection> {
        // Without room its tasks would be taken from it, and those that are over run again.
        let kept = match hello.capacity == prism_types::Resources::default() {
            true => {
                self.read(|s| {
                    Some(
                        s.node(hello.node)
                            .filter(|n| n.tasks() > 0)?
                            .record()
                            .capacity,
                    )
                })
                .await
            }
            false => None,
        };
        let f = &hello.facts;
        let facts = prism_state::NodeFacts {
            os: f.os.clone(),
            kernel: f.kernel.clone(),
            arch: f.arch.clone(),
            cpus: f.cpus,
            memory: f.memory,
            disk: f.disk,
            version: f.version.clone(),
            isolation: f.isolation,
            images: f.images.iter().cloned().collect(),
            data_format: f.data_format,
        };
        let registration = Registration {
            id: hello.node,
            name: hello.name.clone(),
            labels: hello.labels.clone(),
            offers: hello.offers.clone(),
            capacity: kept.unwrap_or(hello.capacity),
            allow_plain: f.allow_plain,
            facts,
        };
        self.propose(Command::RegisterNode(Box::new(registration)), None)
            .await
            .map(|_| kept.is_some())
    }

    /// Turns reports into proposals: all that have arrived are queued together, so that they share a commit.
    async fn read_reports(&self, node: NodeId, from: &mut mpsc::Receiver<ToControl>) {
        let mut reports = Vec::new();
        while from.recv_many(&mut reports, TAKE).await > 0 {
            // A heartbeat can be queued behind thousands of statuses.
            if let Some(session) = self.sessions().get_mut(&node) {
                session.live.last_heartbeat = self.steady();
            }
            let mut pending: Vec<PendingReport> = Vec::new();
            for report in reports.drain(..) {
                match self.report(node, report).await {
                    Ok(Some(p)) => pending.push(p),
                    Ok(None) => {}
                    Err(e) => {
                        tracing::warn!(%node, error = %e, "cannot accept a worker's reports; closing its session");
                        return;
                    }
                }
            }
            for (tasks, answer) in pending {
                match answer.await {
                    Ok(Ok(_)) if tasks.is_empty() => {}
                    Ok(Ok(_)) => self.acknowledge(node, tasks),
                    Ok(Err(e)) => {
                        tracing::warn!(%node, error = %e, "a worker's report was refused")
                    }
                    Err(_) => return,
                }
            }
        }
    }

    async fn report(
        &self,
        node: NodeId,
        report: ToControl,
    ) -> Result<Option<PendingReport>, Rejection> {
        let (tasks, command) = match report {
            ToControl::Heartbeat { readings, credits } => {
                self.heartbeat(node, readings, credits).await;
                return Ok(None);
            }
            ToControl::Renew { sent } => {
                self.renew(node, sent).await;
                return Ok(None);
            }
            ToControl::Want(number, want) => {
                self.give(node, number, want);
                return Ok(None);
            }
            ToControl::Services(report) => {
                self.read(|s| self.change_services(|p| p.on_report(s, node, report)))
                    .await;
                return Ok(None);
            }
            ToControl::LogsHeld(ids) => {
                self.tell_log_owners(node, ids).await;
                return Ok(None);
            }
            ToControl::Hello(hello) => {
                self.register_again(node, *hello).await?;
                return Ok(None);
            }
            ToControl::Resume(_) | ToControl::Held(_) => {
                let what = "unexpected handshake message in an established session";
                return Err(Rejection::new(Reason::Invalid, what));
            }
            ToControl::Started(tasks) => (Vec::new(), Command::Started { node, tasks }),
            ToControl::Returned(tasks) => (Vec::new(), Command::Recalled { node, tasks }),
            ToControl::Progress(metrics) => {
                let metrics = metrics
                    .into_iter()
                    .map(|m| Metric {
                        task: m.task,
                        step: m.step,
                        value: m.value,
                        line: m.line.into(),
                    })
                    .collect();
                (Vec::new(), Command::Progress { node, metrics })
            }
            ToControl::Finished(outcomes) => {
                self.judge(node, &outcomes);
                let tasks = outcomes.iter().map(|o| o.task).collect();
                let results = outcomes.into_iter().map(task_result).collect();
                (tasks, Command::Finished { node, results })
            }
            ToControl::Drift(report) => (Vec::new(), Command::RecordDrift { node, report }),
            ToControl::Status { id, status } => {
                (Vec::new(), Command::InstanceReport { node, id, status })
            }
        };
        let answer = self.send(command.into()).await?;
        Ok(Some((tasks, answer)))
    }

    async fn register_again(&self, node: NodeId, mut hello: Hello) -> Result<(), Rejection> {
        let bound = self.sessions().get(&node).is_some_and(|s| s.bound);
        if bound {
            self.bind(node, &mut hello).await?;
        }
        let reports_only = self.register(&hello).await?;
        if let Some(session) = self.sessions().get_mut(&node) {
            session.live.facts = hello.facts;
            if std::mem::replace(&mut session.reports_only, reports_only) {
                self.shared.poke.notify_one();
            }
        }
        Ok(())
    }

    async fn heartbeat(&self, node: NodeId, readings: prism_protocol::Readings, credits: u32) {
        let now = self.steady();
        let wake = {
            let mut sessions = self.sessions();
            let Some(session) = sessions.get_mut(&node) else {
                return;
            };
            let wake = credits > session.credits
                || session.live.readings.pressure != readings.pressure
                || utilization(&session.live.readings).is_disk_low()
                    != utilization(&readings).is_disk_low();
            session.live.readings = readings;
            session.live.last_heartbeat = now;
            session.credits = credits;
            wake
        };
        if wake {
            self.shared.poke.notify_one();
        }
        let state = self.read(|s| s.node(node).map(|n| n.record().state)).await;
        match state {
            None | Some(NodeState::Healthy) => {}
            // What it runs was given to others meanwhile: it greets again, and is told what to stop.
            Some(NodeState::Offline) => self.end_session(node),
            Some(NodeState::Suspect) => {
                let back = Command::SetNodeState {
                    id: node,
                    state: NodeState::Healthy,
                };
                if let Err(e) = self.propose(back, None).await {
                    tracing::warn!(%node, error = %e, "could not mark a node healthy again");
                }
            }
        }
    }

    /// Gives a node more time for what it may run once only, from when it asked. What makes that safe is the order: first it is
    /// noted that the node was heard of, which holds back [`NodeState::Offline`] for as long as the lease lasts; then that its
    /// work was not given up before; then that this leader still led after it was asked.
    async fn renew(&self, node: NodeId, sent: u64) {
        match self.sessions().get_mut(&node) {
            Some(session) => session.live.last_heartbeat = self.steady(),
            None => return,
        }
        let state = self.read(|s| s.node(node).map(|n| n.record().state)).await;
        if matches!(state, None | Some(NodeState::Offline)) {
            return;
        }
        match tokio::time::timeout(CONFIRM_WAIT, self.confirm()).await {
            Ok(Ok(())) => self.tell(node, ToWorker::Renewed { sent }),
            Ok(Err(why)) => {
                tracing::info!(%node, %why, "node lease not renewed");
            }
            Err(_) => {
                tracing::info!(%node, "node lease not renewed: timed out confirming that this server is still the leader")
            }
        }
    }

    /// Ends a node's session, so that the node begins another.
    pub(crate) fn end_session(&self, node: NodeId) {
        // Under one lock: at no moment is it unknown when the node was heard of.
        let mut sessions = self.sessions();
        if let Some(session) = sessions.remove(&node) {
            self.note_past(node, &session);
            session.over.cancel();
        }
    }

    /// Folds outcomes into a node's reliability: what the node did wrong, not what the task did.
    fn judge(&self, node: NodeId, outcomes: &[prism_protocol::TaskOutcome]) {
        if let Some(session) = self.sessions().get_mut(&node) {
            for o in outcomes {
                let good = match o.report.cause {
                    StopCause::Lost | StopCause::StartFailed => 0.0,
                    _ => 1.0,
                };
                session.reliability += RELIABILITY_STEP * (good - session.reliability);
            }
        }
    }
}

fn task_result(o: prism_protocol::TaskOutcome) -> TaskResult {
    let error_summary = o.report.failure().map_or_else(String::new, |_| {
        // Summarise only the part that the state keeps.
        let excess = o.tail.len().saturating_sub(prism_state::STDERR_TAIL_MAX);
        let kept = &o.tail[o.tail.ceil_char_boundary(excess)..];
        prism_diagnostics::error_summary::summarize_tail(kept, o.report.notes)
    });
    TaskResult {
        task: o.task,
        report: o.report,
        result: o.result.map(Into::into),
        stderr_tail: o.tail.into(),
        error_summary,
        output: None,
    }
}
