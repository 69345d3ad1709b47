//! Serves the outputs of other jobs to the nodes that run a job with such `inputs`.

use std::ops::Range;

use futures::StreamExt;
use prism_protocol::{DataAnswer, InputPage, InputQuery, InputTask, RedactedBytes, rpc};
use prism_spec::{ContentRange, Manifest};
use prism_state::State;
use prism_types::{JobId, Millis, NodeId, NodeState, Reason, Rejection, TaskRef, TimeMs};

use crate::{Control, OutputsError};

/// A job waits this long for an offline node that has its input.
const OFFLINE_WAIT: Millis = Millis(10 * 60_000);
/// A page ends after the task that brings its manifests to this size.
const PAGE_BYTES: usize = 1 << 20;
/// Maximum number of tasks in a page.
const PAGE_TASKS: usize = 512;

/// The tasks that an input selects.
struct InputSource {
    producer: JobId,
    tasks: Range<u32>,
    has_task_directories: bool,
    required: Vec<String>,
}

impl InputSource {
    fn find(state: &State, job: JobId, position: usize) -> Result<Self, Rejection> {
        let refuse = |why: &str| Rejection::new(Reason::WrongState, why);
        let reader = state.job(job).filter(|it| !it.record().state.is_final());
        let reader = reader.ok_or_else(|| refuse("this job has finished"))?;
        let written = reader.spec().attached.job_inputs.get(position);
        let (input, resolved) = written
            .zip(reader.record().resolved.inputs.get(position))
            .filter(|(_, resolved)| resolved.version.is_some())
            .ok_or_else(|| refuse("they have not been selected"))?;
        let producer = state.job(resolved.job);
        let producer = producer.ok_or_else(|| refuse("that job was removed"))?;
        if resolved.is_outdated(producer) {
            return Err(refuse("that job has run again; submit this job again"));
        }
        let required = input.required_outputs(producer.spec());
        Ok(Self {
            producer: resolved.job,
            tasks: resolved.tasks(),
            has_task_directories: input.has_task_directories(producer.spec()),
            required: required.map(str::to_owned).collect(),
        })
    }

    /// Refuses a task's outputs if they are incomplete.
    fn check(&self, task: TaskRef, manifest: &Manifest) -> Result<(), Rejection> {
        let is_required = |path: &&String| self.required.contains(path);
        let problem = match manifest.missing.iter().find(is_required) {
            Some(path) => format!("did not write {path}, which is in its `outputs`"),
            None if manifest.refused.is_empty() => return Ok(()),
            None => format!("could not save all files: {}", manifest.refused.join("; ")),
        };
        let message = format!("task {} of job {} {problem}", task.index, task.job);
        Err(Rejection::new(Reason::NotFound, message))
    }
}

/// Whether the node that ran a task has been offline for too long to wait for it.
fn is_abandoned(state: &State, task: TaskRef, now: TimeMs) -> bool {
    let cell = state.job(task.job).and_then(|job| job.cell(task.index));
    let node = cell.and_then(|cell| state.node(state.node_id(cell.node()?)?));
    node.map(|node| node.record())
        .is_some_and(|it| it.state == NodeState::Offline && it.since.after(OFFLINE_WAIT) <= now)
}

impl Control {
    /// Answers a request that [`Self::authorize_request`] has allowed.
    pub(crate) async fn serve_input(&self, to: NodeId, query: InputQuery) -> DataAnswer {
        let answer = match query {
            InputQuery::List { job, input, from } => {
                let page = self.list_input(to, job, input as usize, from).await;
                page.map(|page| DataAnswer::InputPage(Box::new(page)))
            }
            InputQuery::Read {
                holder,
                producer,
                range,
            } => self.read_output(holder, producer, range).await,
        };
        answer.unwrap_or_else(|why| DataAnswer::InputUnavailable(Box::new(why)))
    }

    async fn list_input(
        &self,
        to: NodeId,
        job: JobId,
        input: usize,
        from: u32,
    ) -> Result<InputPage, Rejection> {
        let find = |state: &State| InputSource::find(state, job, input);
        let source = self.read(find).await?;
        let tasks = source.tasks.start.max(from)..source.tasks.end;
        let mut outputs = self.completed_outputs(source.producer, tasks);
        let (mut tasks, mut bytes, mut next) = (Vec::new(), 0, None);
        while next.is_none()
            && let Some((task, found)) = outputs.next().await
        {
            let saved = match found {
                Ok(saved) => saved,
                Err(error) => {
                    // The stream's other lookups may be queued for the state's lock.
                    drop(outputs);
                    return Err(self.input_failure(task, &error).await);
                }
            };
            source.check(task, &saved.manifest)?;
            let manifest = saved.manifest.to_bytes();
            bytes += manifest.len();
            tasks.push(InputTask {
                directory: source.has_task_directories.then_some(task.index),
                holder: Some(saved.node.id).filter(|holder| *holder != to),
                manifest: RedactedBytes(manifest.into()),
            });
            next = (bytes >= PAGE_BYTES || tasks.len() >= PAGE_TASKS).then_some(task.index + 1);
        }
        drop(outputs);
        // The list would end early if the job was cancelled and its producer removed in the meantime.
        self.read(find).await?;
        Ok(InputPage {
            producer: source.producer,
            tasks,
            next,
        })
    }

    async fn input_failure(&self, task: TaskRef, error: &OutputsError) -> Rejection {
        let (now, TaskRef { job, index, .. }) = (self.now(), task);
        let message = format!("task {index} of job {job}: {error}");
        let may_return = matches!(error, OutputsError::Unreachable(_))
            && !self.read(|state| is_abandoned(state, task, now)).await;
        match may_return {
            true => Rejection::retryable(Reason::Lost, message),
            false => Rejection::new(Reason::Lost, format!("{message}; submit both jobs again")),
        }
    }

    async fn read_output(
        &self,
        holder: NodeId,
        producer: JobId,
        range: ContentRange,
    ) -> Result<DataAnswer, Rejection> {
        let absent = || Rejection::retryable(Reason::Lost, "their node is not connected");
        let node = self.node(holder).ok_or_else(absent)?;
        match node.call(rpc::ReadJobOutput(producer, range)).await {
            Ok(data) => Ok(DataAnswer::bytes(data)),
            Err(e) if e.reason == Reason::NotFound => Err(Rejection::new(
                Reason::Lost,
                format!("the node of job {producer} has lost a file; submit both jobs again"),
            )),
            Err(e) => Err(Rejection::retryable(Reason::Lost, e.message)),
        }
    }
}
