//! Multiplies the samples in a stopped server's store.
//!
//! Each job goes through the state machine's commands, from submission to result, without a
//! process. Each agent gets the records of a sample under a new name, so it shares that sample's
//! program and saved directory, and can really run.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use prism_agents::{AgentChange, AgentRecord, Record, StepRecord};
use prism_spec::JobSpec;
use prism_state::{
    AccessChange, Actor, AgentStateChange, Change, Command, JobCommand, Origin, OwnerRecord,
    Placement, Plan, Proposal, Reply, State, Submission, TaskResult,
};
use prism_types::{
    AgentId, ExitStatus, Id, JobId, JobState, NodeId, RunReport, StopCause, TaskRef, TimeMs,
};

use super::StateSize;
use super::samples::JOB_SAMPLES;
use super::stopped_store::StoppedStore;

/// The jobs, and also the agents, in one commit.
const BATCH: u64 = 1_000;
/// Jobs that hold their reservation at the same time. They must fit on one CPU.
const JOBS_AT_ONCE: usize = 50;
const PROGRESS_EVERY: u64 = 50_000;

/// The records of the samples.
struct SampleRecords {
    population: StateSize,
    /// Each job's spec and exit status.
    jobs: Vec<(Arc<JobSpec>, ExitStatus)>,
    /// Each agent, with the step that it waits in.
    agents: Vec<(Arc<AgentRecord>, Arc<StepRecord>)>,
    owner: OwnerRecord,
    node: NodeId,
}

pub async fn add(data: &Path, population: StateSize) -> Result<()> {
    let began = Instant::now();
    let mut store = StoppedStore::open(data, wall_time()?).await?;
    let samples = SampleRecords::read(&store.state, population)?;
    for first in (0..population.records).step_by(BATCH as usize) {
        let (now, end) = (wall_time()?, population.records.min(first + BATCH));
        store.state.set_time(now);
        let jobs = Vec::from_iter(first.max(JOB_SAMPLES)..end);
        for numbers in jobs.chunks(JOBS_AT_ONCE) {
            samples.run_jobs(&mut store, numbers, now)?;
        }
        store.apply(samples.copy_agents(first.max(population.samples)..end, now)?);
        store.commit_new_records(now).await?;
        if end.is_multiple_of(PROGRESS_EVERY) {
            let seconds = began.elapsed().as_secs();
            eprintln!("{end} jobs and agents stored after {seconds} s");
        }
    }
    store.close().await
}

fn wall_time() -> Result<TimeMs> {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH)?;
    Ok(TimeMs(since_epoch.as_millis().try_into()?))
}

/// An ID that differs from those of other numbers and kinds.
fn new_id(now: TimeMs, kind: u128, number: u64) -> Id {
    Id::new(now.0, kind << 64 | u128::from(number))
}

impl SampleRecords {
    fn read(state: &State, population: StateSize) -> Result<Self> {
        let jobs = state.jobs().skip(1).map(|job| {
            let code = (job.record().state != JobState::Completed).into();
            (Arc::clone(job.spec()), ExitStatus::Code(code))
        });
        let table = state.agents();
        let mut agents = Vec::new();
        for agent in table.agents() {
            let step = table.steps(agent.id).next();
            let step = step.with_context(|| format!("agent {} has no step", agent.name))?;
            agents.push((Arc::clone(agent), Arc::clone(step)));
        }
        agents.sort_by(|(left, _), (right, _)| left.name.cmp(&right.name));
        let first = agents.first().context("the store has no agent")?;
        let owner = state.owner(first.0.id.0).context("a sample has no owner")?;
        let node = state.nodes().next().context("the store has no node")?;
        Ok(Self {
            population,
            jobs: jobs.collect(),
            agents,
            owner: owner.clone(),
            node: node.record().id,
        })
    }

    fn run_jobs(&self, store: &mut StoppedStore, numbers: &[u64], now: TimeMs) -> Result<()> {
        let (node, mut plan, mut results) = (self.node, Plan::default(), Vec::new());
        for &number in numbers {
            let (spec, exit) = &self.jobs[number as usize % self.jobs.len()];
            let job = JobId(new_id(now, 1, number));
            store.decide(self.submission(job, spec), now)?;
            plan.placements.push(Placement {
                job,
                node,
                slots: 1,
                tasks: vec![0],
            });
            results.push(task_result(job, *exit, now));
        }
        let tasks = results.iter().map(|result| (result.task, now)).collect();
        store.decide(Command::Job(JobCommand::Assign(plan)), now)?;
        store.decide(Command::Job(JobCommand::Started { node, tasks }), now)?;
        let reply = store.decide(Command::Job(JobCommand::Finished { node, results }), now)?;
        ensure!(
            matches!(reply, Reply::Recorded { duplicates: 0, .. }),
            "the results of the copied jobs were not recorded: {reply:?}"
        );
        Ok(())
    }

    fn submission(&self, id: JobId, spec: &Arc<JobSpec>) -> Proposal {
        let submission = Submission {
            id,
            spec: Arc::clone(spec),
            blobs: Vec::new(),
            seed: 0,
        };
        let origin = Origin {
            actor: Actor::Token {
                id: self.owner.token,
                name: Arc::clone(&self.owner.name),
            },
            op: "job_submit".into(),
            from: "127.0.0.1".into(),
            request_id: "copy".into(),
        };
        Proposal {
            command: Command::Job(JobCommand::Submit(submission)),
            key: None,
            origin: Some(origin),
        }
    }

    fn copy_agents(&self, numbers: Range<u64>, now: TimeMs) -> Result<Vec<Change>> {
        let put = |record| Change::Agent(AgentStateChange::Table(AgentChange::Put(record)));
        let mut changes = Vec::new();
        for number in numbers {
            let (agent, step) = &self.agents[self.population.sample_of(number) as usize];
            let id = AgentId(new_id(now, 2, number));
            changes.push(put(Record::Agent(Arc::new(AgentRecord {
                id,
                name: StateSize::agent_name(number).parse()?,
                created: now,
                updated: now,
                ..AgentRecord::clone(agent)
            }))));
            changes.push(put(Record::Step(Arc::new(StepRecord {
                agent: id,
                effect_key: new_id(now, 3, number),
                started: now,
                due: step.due.map(|due| now.after(due.since(step.started))),
                ..StepRecord::clone(step)
            }))));
            changes.push(Change::Access(AccessChange::Owner(
                id.0,
                self.owner.clone(),
            )));
        }
        Ok(changes)
    }
}

fn task_result(job: JobId, exit: ExitStatus, now: TimeMs) -> TaskResult {
    TaskResult {
        task: TaskRef {
            job,
            index: 0,
            attempt: 1,
        },
        report: RunReport {
            exit,
            cause: StopCause::None,
            ..RunReport::not_started(now, "")
        },
        result: Some(r#"{"rows":1}"#.into()),
        stderr_tail: "".into(),
        error_summary: String::new(),
        output: None,
        digests: None,
    }
}
