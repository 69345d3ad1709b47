//! Reconciles a worker's tasks and instances with the cluster state when its session starts. The
//! worker sends either a full list or a summary, in which case only the differences are exchanged
//! ([`prism_protocol::resume`]).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use prism_protocol::resume::{
    Summary, SummaryMatch, SyncItem, SyncPhase, WorkerInventory, compare,
};
use prism_protocol::{ControlEnd, Hello, TaskPhase, ToControl, ToWorker};
use prism_state::{Command, DesiredJob, DesiredWork, State, TaskResult};
use prism_types::{JobId, NodeId, Reason, Rejection, RunReport, StopCause, TaskRef, TimeMs};
use tokio::sync::mpsc;

use crate::Control;
use crate::instance_resume::{HeldInstances, digest_items};

/// How long a worker may take to say what it holds where that differs.
const ANSWER_WAIT: Duration = Duration::from_secs(30);

/// Jobs that a worker is told of at once as its session begins: at most four messages each.
const JOBS: usize = 64;

/// Waits until half of a queue to a worker is free; false when nobody reads it any more.
async fn room(to: &mpsc::Sender<ToWorker>) -> bool {
    // Given back at once: it is room that others leave, not room that is kept from them.
    to.reserve_many(to.max_capacity() / 2).await.is_ok()
}

/// What a worker holds as its session begins.
#[derive(Debug, Default)]
pub(crate) struct WorkerState {
    tasks: BTreeSet<TaskRef>,
    /// Those that run and that the state may not know to.
    started: Vec<(TaskRef, TimeMs)>,
    instances: HeldInstances,
    /// Jobs whose spec it has, with their lanes.
    pub(crate) jobs: BTreeMap<JobId, u32>,
    /// Whether it was summed up: then what is wanted is not listed either.
    summed: bool,
}

impl WorkerState {
    /// By a greeting that lists it.
    fn listed(hello: &Hello) -> Self {
        Self {
            tasks: hello.tasks.iter().map(|(task, _)| *task).collect(),
            started: hello.tasks.iter().filter_map(running).collect(),
            instances: HeldInstances::listed(&hello.instances),
            ..Self::default()
        }
    }

    /// By a summary, once all of it is known.
    fn summed(items: BTreeSet<SyncItem>, differing: &WorkerInventory) -> Self {
        let mut held = Self {
            summed: true,
            instances: HeldInstances::summed(&items, &differing.instances),
            ..Self::default()
        };
        for item in items {
            match item {
                SyncItem::Task(task, _) => _ = held.tasks.insert(task),
                SyncItem::Instance(..) => {}
                SyncItem::Job(job, lanes) => _ = held.jobs.insert(job, lanes),
            }
        }
        held
    }
}

fn running((task, holding): &(TaskRef, TaskPhase)) -> Option<(TaskRef, TimeMs)> {
    match holding {
        TaskPhase::Running(at) => Some((*task, *at)),
        TaskPhase::Waiting | TaskPhase::Over => None,
    }
}

/// What a node holds as the state sees it.
fn seen(state: &State, node: NodeId) -> Vec<SyncItem> {
    let desired = state.desired_for(node);
    let phase = |started: bool| match started {
        true => SyncPhase::Running,
        false => SyncPhase::Waiting,
    };
    let mut items = Vec::new();
    for job in &desired.jobs {
        items.push(SyncItem::Job(job.job, job.lanes));
        let runs = job.runs();
        items.extend(runs.map(|(task, t)| SyncItem::Task(task, phase(t.started))));
    }
    items.extend(digest_items(state, node));
    items
}

impl Control {
    /// Determines a worker's work from its greeting. If a summary differs from the state, asks once.
    pub(crate) async fn worker_state(
        &self,
        hello: &Hello,
        summary: Option<Summary>,
        end: &mut ControlEnd,
    ) -> Result<WorkerState, Rejection> {
        let Some(summary) = summary else {
            return Ok(WorkerState::listed(hello));
        };
        let node = hello.node;
        let own = self.read(|s| seen(s, node)).await;
        let comparison = match compare(summary, own) {
            SummaryMatch::Known(items) => {
                return Ok(WorkerState::summed(items, &WorkerInventory::default()));
            }
            SummaryMatch::Differs(comparison) => comparison,
        };
        let gone = || {
            Rejection::retryable(
                Reason::Lost,
                "the worker disconnected during the session handshake",
            )
        };
        let question = ToWorker::Compare(comparison.sums());
        end.to_worker.send(question).await.map_err(|_| gone())?;
        let said = tokio::time::timeout(ANSWER_WAIT, end.from_worker.recv());
        let answer = match said.await {
            Ok(Some(ToControl::Held(answer))) => *answer,
            Ok(None) => return Err(gone()),
            Ok(Some(_)) => return Err(invalid("it sent an unexpected message")),
            Err(_) => return Err(invalid("it did not respond in time")),
        };
        let news = &answer.holdings;
        let unseen =
            |t: &&(TaskRef, TaskPhase)| !comparison.sees(SyncItem::Task(t.0, SyncPhase::Running));
        let started = news.tasks.iter().filter(unseen).filter_map(running);
        let started = started.collect();
        let items = comparison.settle(&answer);
        let items = items.map_err(|why| invalid(&why.to_string()))?;
        tracing::debug!(%node, holds = items.len(), buckets = answer.buckets.len(), "the work on a node differs from the cluster state");
        Ok(WorkerState {
            started,
            ..WorkerState::summed(items, news)
        })
    }

    /// Settles the differences between what the state says of a node and what the node holds.
    pub(crate) async fn reconcile(
        &self,
        node: NodeId,
        held: &WorkerState,
    ) -> Result<(), Rejection> {
        let desired = self.read(|s| s.desired_for(node)).await;
        let (mut returned, mut lost) = (Vec::new(), Vec::new());
        for job in &desired.jobs {
            let single = self.is_single(job.job).await;
            for (task, t) in job.runs() {
                // Of what may run once only, that it is not named is not enough to say that it never began.
                match (held.tasks.contains(&task), t.started || single) {
                    (true, _) => {}
                    (false, false) => returned.push(task),
                    (false, true) => lost.push(task),
                }
            }
        }
        if !returned.is_empty() {
            let tasks = returned;
            self.propose(Command::Returned { node, tasks }, None)
                .await?;
        }
        if !lost.is_empty() {
            let results = lost.into_iter().map(|task| self.lost(task)).collect();
            self.propose(Command::Finished { node, results }, None)
                .await?;
        }
        if !held.started.is_empty() {
            let tasks = held.started.clone();
            self.propose(Command::Started { node, tasks }, None).await?;
        }
        self.report_instances(node, held).await
    }

    /// Records the statuses that the leader missed. They are queued together to share commits.
    pub(crate) async fn report_instances(
        &self,
        node: NodeId,
        held: &WorkerState,
    ) -> Result<(), Rejection> {
        let mut answers = Vec::new();
        for report in self.read(|s| held.instances.reports(s, node)).await {
            answers.push(self.send(report.into()).await?);
        }
        for answer in answers {
            answer.await.map_err(|_| crate::handle::stopped())??;
        }
        Ok(())
    }

    async fn is_single(&self, job: JobId) -> bool {
        let single = |s: &State| s.job(job).is_some_and(|j| j.spec().single_instance);
        self.read(single).await
    }

    fn lost(&self, task: TaskRef) -> TaskResult {
        let detail =
            "the node reconnected without this task: its supervisor and task records were lost";
        let report = RunReport {
            cause: StopCause::Lost,
            ..RunReport::not_started(self.now(), detail)
        };
        TaskResult {
            task,
            report,
            result: None,
            stderr_tail: "".into(),
            error_summary: String::new(),
            output: None,
        }
    }

    /// Tells a worker what it should hold, or, if it has summed up what it holds, what of that it should not.
    pub(crate) async fn send_desired(
        &self,
        node: NodeId,
        held: &WorkerState,
        to: &mpsc::Sender<ToWorker>,
    ) {
        let desired = self.read(|s| s.desired_for(node)).await;
        let tasks: Vec<TaskRef> = desired
            .jobs
            .iter()
            .flat_map(DesiredJob::runs)
            .map(|(task, _)| task)
            .collect();
        let message = if held.summed {
            let tasks: BTreeSet<_> = tasks.into_iter().collect();
            ToWorker::Unwanted {
                tasks: held.tasks.difference(&tasks).copied().collect(),
                instances: self.read(|s| held.instances.unwanted(s, node)).await,
            }
        } else {
            ToWorker::Desired {
                tasks,
                instances: desired.instances,
            }
        };
        // A worker that is gone already ends its session at once.
        let _gone = to.send(message).await;
    }

    /// Tells a worker what it needs for what it holds, and what of it to stop or to start: of a few jobs at a time, so that what is
    /// said never fills the queue that everything else is said through, however many jobs there are.
    pub(crate) async fn send_rest(
        &self,
        node: NodeId,
        held: &WorkerState,
        to: &mpsc::Sender<ToWorker>,
    ) {
        if !self.forget_jobs(node, held, to).await {
            return;
        }
        // What changes after this is said by the leader as it happens.
        let lacking = |s: &State| -> Vec<JobId> {
            let jobs = s.desired_for(node).jobs;
            let jobs = jobs
                .iter()
                .filter(|j| j.is_news_to(held.jobs.get(&j.job).copied()));
            jobs.map(|job| job.job).collect()
        };
        let lacking = self.read(lacking).await;
        for jobs in lacking.chunks(JOBS) {
            if !room(to).await {
                return;
            }
            for job in jobs {
                self.send_job(node, *job).await;
            }
            // As it is at the moment at which it is said: the leader says what changes later after this.
            let say = |desired: &DesiredWork| {
                let these = desired.jobs.iter().filter(|j| jobs.contains(&j.job));
                these.for_each(|job| self.tell_job(node, job));
            };
            self.read(|s| say(&s.desired_for(node))).await;
        }
        if !room(to).await {
            return;
        }
        // Sent under the state lock, so that no later order can overtake these.
        self.read(|s| {
            for message in held.instances.messages(s, node) {
                self.tell(node, message);
            }
        })
        .await;
    }

    /// Tells a worker which of the jobs that it has are over: they may have come to their end while it was away. False when nobody
    /// reads it any more.
    async fn forget_jobs(
        &self,
        node: NodeId,
        held: &WorkerState,
        to: &mpsc::Sender<ToWorker>,
    ) -> bool {
        let over = |s: &State| -> Vec<JobId> {
            let live = |job: &JobId| s.job(*job).is_some_and(|j| !j.record().state.is_final());
            held.jobs.keys().copied().filter(|job| !live(job)).collect()
        };
        for jobs in self.read(over).await.chunks(JOBS) {
            if !room(to).await {
                return false;
            }
            for job in jobs {
                // Under one lock: what is sent of the job after this is sent with its spec.
                let mut sessions = self.sessions();
                let Some(session) = sessions.get_mut(&node) else {
                    return false;
                };
                let over = ToWorker::JobOver(*job);
                if session.jobs.remove(job).is_some() && session.outbox.try_send(over).is_err() {
                    drop(sessions);
                    self.end_session(node);
                    return false;
                }
            }
        }
        true
    }

    /// How many of a job's tasks may run on a node at once, and which of them are to go.
    fn tell_job(&self, node: NodeId, desired: &DesiredJob) {
        let (job, lanes) = (desired.job, desired.lanes);
        let tasks = Vec::new();
        self.tell(node, ToWorker::Assign { job, lanes, tasks });
        if desired.recall {
            self.tell(node, ToWorker::Recall(job));
        }
        let stop = desired.runs().filter(|(_, t)| t.stop.is_some());
        let tasks: Vec<TaskRef> = stop.map(|(task, _)| task).collect();
        if !tasks.is_empty() {
            let why = prism_protocol::StopWhy::Cancelled;
            self.tell(node, ToWorker::Stop { tasks, why });
        }
    }
}

fn invalid(what: &str) -> Rejection {
    let what = format!("cannot start a session: the worker was asked to list its work, but {what}");
    Rejection::new(Reason::Invalid, what)
}
