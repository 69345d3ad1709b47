//! API calls for jobs.

use std::time::{Duration, Instant};

use bytes::Bytes;
use prism_api::{JobView, Page, TaskView};

use crate::stream::{ByteStream, Lines};
use crate::transport::Call;
use crate::url::Target;
use crate::{Client, ClientError, ListQuery, Result};

const JOBS: &str = "/api/v1/jobs";

/// The job API.
#[derive(Clone, Copy, Debug)]
pub struct Jobs<'a>(&'a Client);

/// Selects a task's log.
#[derive(Clone, Debug, Default)]
pub struct LogsQuery {
    /// Index of the task.
    pub task: Option<u32>,
    /// Attempt number. Defaults to the latest.
    pub attempt: Option<u32>,
    /// `stdout` (the default) or `stderr`.
    pub stream: Option<prism_api::Stream>,
    /// Byte offset to start from.
    pub offset: Option<u64>,
    /// Whether to keep streaming until the log ends.
    pub follow: bool,
}

impl Client {
    /// Returns the job API.
    pub fn jobs(&self) -> Jobs<'_> {
        Jobs(self)
    }
}

impl Jobs<'_> {
    /// Submits a job, as the JSON that `prism-spec` produces from a job file. `key` is an
    /// idempotency key for repeating the call.
    pub async fn submit(&self, body: impl Into<Bytes>, key: Option<String>) -> Result<JobView> {
        let call = Call::post(Target::new(JOBS))
            .raw(body.into(), "application/json")
            .with_key(key);
        self.0.fetch(call).await
    }

    /// Lists one page of jobs, including sweeps, newest first.
    pub async fn list(&self, query: &ListQuery) -> Result<Page<JobView>> {
        self.0.fetch(Call::get(query.target(JOBS))).await
    }

    /// Lists the jobs on all pages.
    pub async fn all(&self, query: ListQuery) -> Result<Vec<JobView>> {
        self.0.all_pages(query, async |q| self.list(q).await).await
    }

    /// Gets a job by ID, or the newest job with a name.
    pub async fn get(&self, id: &str) -> Result<JobView> {
        self.0.fetch(Call::get(Target::new(JOBS).push(id))).await
    }

    /// Waits up to `limit` for a job to finish, and returns its current state.
    pub async fn wait(&self, id: &str, limit: Duration) -> Result<JobView> {
        let wait = format!("{}ms", limit.as_millis());
        let target = Target::new(JOBS).push(id).maybe("wait", Some(wait));
        self.0.fetch(Call::get(target).extra_timeout(limit)).await
    }

    /// Lists one page of a job's tasks by index, filtered by `query.state`.
    pub async fn tasks(&self, id: &str, query: &ListQuery) -> Result<Page<TaskView>> {
        let target = Target::new(JOBS)
            .push(id)
            .push("tasks")
            .maybe("limit", query.limit)
            .maybe("cursor", query.cursor.as_ref())
            .maybe("state", query.state.as_ref());
        self.0.fetch(Call::get(target)).await
    }

    /// Gets one task of a job.
    pub async fn task(&self, id: &str, index: u32) -> Result<Option<TaskView>> {
        let query = ListQuery {
            limit: Some(1),
            cursor: index.checked_sub(1).map(|before| format!("t.{before}")),
            ..ListQuery::default()
        };
        Ok(self.tasks(id, &query).await?.items.pop())
    }

    /// Streams a job's recorded results. With `follow`, continues until the job finishes.
    pub async fn results(
        &self,
        id: &str,
        state: Option<&str>,
        follow: bool,
    ) -> Result<Lines<TaskView>> {
        let target = Target::new(JOBS)
            .push(id)
            .push("results")
            .maybe("state", state)
            .flag("follow", follow);
        let response = self.0.send(Call::get(target)).await?;
        Ok(Lines::new(ByteStream::new(self.0.clone(), response)))
    }

    /// Streams a task's log.
    pub async fn logs(&self, id: &str, query: &LogsQuery) -> Result<ByteStream> {
        let target = Target::new(JOBS)
            .push(id)
            .push("logs")
            .maybe("task", query.task)
            .maybe("attempt", query.attempt)
            .maybe("stream", query.stream)
            .maybe("offset", query.offset)
            .flag("follow", query.follow);
        loop {
            let sent_at = Instant::now();
            match self.0.send(Call::get(target.clone())).await {
                Ok(response) => return Ok(ByteStream::new(self.0.clone(), response)),
                // The server sends nothing while the task is queued, so a timeout is normal. Check
                // that the server is alive, then retry.
                Err(ClientError::Lost { .. })
                    if query.follow && sent_at.elapsed() >= self.0.timeout() =>
                {
                    drop(self.get(id).await?)
                }
                Err(e) => return Err(e),
            }
        }
    }

    async fn post_action(&self, id: &str, action: &str) -> Result<JobView> {
        self.0
            .fetch(Call::post(Target::new(JOBS).push(id).push(action)))
            .await
    }

    /// Cancels a job.
    pub async fn cancel(&self, id: &str) -> Result<JobView> {
        self.post_action(id, "cancel").await
    }

    /// Retries a job's failed and cancelled tasks.
    pub async fn retry(&self, id: &str) -> Result<JobView> {
        self.post_action(id, "retry").await
    }

    /// Stops scheduling a job's tasks.
    pub async fn pause(&self, id: &str) -> Result<JobView> {
        self.post_action(id, "pause").await
    }

    /// Resumes a paused job.
    pub async fn resume(&self, id: &str) -> Result<JobView> {
        self.post_action(id, "resume").await
    }
}
