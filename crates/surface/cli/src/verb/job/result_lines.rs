//! Streams a job's results, reporting each finished attempt once despite reconnects and server restarts.

use std::collections::BTreeSet;

use prism_api::TaskView;
use prism_client::Lines;
use serde_json::Value;

use super::resolve_id;
use super::results::parse_line;
use crate::exit::Failure;
use crate::server::Server;

/// Times that they are asked for again without a new one in between.
const TRIES: u32 = 20;

pub(super) struct ResultLines<'a> {
    server: &'a Server,
    id: String,
    state: Option<&'a str>,
    follow: bool,
    lines: Lines<TaskView>,
    told: BTreeSet<[Option<u64>; 2]>,
}

impl<'a> ResultLines<'a> {
    pub(super) async fn open(
        server: &'a Server,
        job: &str,
        state: Option<&'a str>,
        follow: bool,
    ) -> Result<Self, Failure> {
        let id = resolve_id(job, server).await?;
        let lines = server.client().job_results(&id, state, follow).await?;
        Ok(Self {
            server,
            id,
            state,
            follow,
            lines,
            told: BTreeSet::new(),
        })
    }

    /// The next one as it was sent, and as it is read.
    pub(super) async fn next(&mut self) -> Result<Option<(Vec<u8>, Value)>, Failure> {
        let mut tries = 0..TRIES;
        loop {
            match self.lines.next_raw().await {
                Ok(None) => return Ok(None),
                Ok(Some(line)) => {
                    let value = parse_line(&line)?;
                    if !self.follow
                        || self
                            .told
                            .insert(["index", "attempt"].map(|field| value[field].as_u64()))
                    {
                        return Ok(Some((line.to_vec(), value)));
                    }
                }
                Err(_) if self.follow && tries.next().is_some() => {
                    tokio::time::sleep(std::time::Duration::from_millis(200)).await;
                    self.lines = self
                        .server
                        .client()
                        .job_results(&self.id, self.state, true)
                        .await?;
                }
                Err(e) => return Err(e.into()),
            }
        }
    }
}
