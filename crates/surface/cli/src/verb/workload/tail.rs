//! Finds the end of an instance's output. Logs are bounded, so the client reads them in full.

use std::collections::VecDeque;
use std::time::Duration;

use prism_api::{Stream, routes};
use prism_client::{ByteStream, LogsQuery};
use prism_types::{InstanceId, WorkloadId};

use super::logs::STREAMS;
use crate::exit::Failure;
use crate::output::CliOutput;
use crate::server::Server;

/// Maximum wait for one stream of a failed instance.
const EXCERPT_WAIT: Duration = Duration::from_secs(15);
const EXCERPT_BYTES: usize = 16 << 10;
const EXCERPT_LINES: usize = 50;

/// Tracks where the last lines of a stream start, without keeping their text.
struct LineStarts {
    count: usize,
    starts: VecDeque<u64>,
    end: u64,
    is_mid_line: bool,
}

impl LineStarts {
    fn new(count: usize, offset: u64) -> Self {
        Self {
            count,
            starts: VecDeque::new(),
            end: offset,
            is_mid_line: false,
        }
    }

    fn push(&mut self, data: &[u8]) {
        for part in data.split_inclusive(|byte| *byte == b'\n') {
            if !self.is_mid_line {
                self.starts.push_back(self.end);
            }
            if self.starts.len() > self.count {
                self.starts.pop_front();
            }
            self.end += part.len() as u64;
            self.is_mid_line = !part.ends_with(b"\n");
        }
    }

    fn first(&self) -> u64 {
        self.starts.front().copied().unwrap_or(self.end)
    }
}

/// The offset of the last `lines` lines.
pub(crate) async fn offset(mut log: ByteStream, lines: u32) -> Result<u64, Failure> {
    let mut starts = LineStarts::new(lines as usize, log.offset().unwrap_or(0));
    while let Some(data) = log.next().await? {
        starts.push(&data);
    }
    Ok(starts.first())
}

/// Prints the end of both streams on standard error, or why they are unavailable.
pub(super) async fn note_last_output(
    workload: WorkloadId,
    instance: InstanceId,
    server: &Server,
    out: &CliOutput,
) {
    let (workload, instance) = (workload.to_string(), instance.to_string());
    for stream in STREAMS {
        let read = excerpt(&workload, &instance, stream, server);
        let problem = match tokio::time::timeout(EXCERPT_WAIT, read).await {
            Ok(Ok(text)) if text.is_empty() => continue,
            Ok(Ok(text)) => {
                out.note(&format!("last {stream} of instance {instance}:\n  {text}"));
                continue;
            }
            Ok(Err(e)) => e.message().to_owned(),
            Err(_) => "the request timed out".to_owned(),
        };
        out.note(&format!(
            "cannot read the output of instance {instance}: {problem}"
        ));
        break;
    }
}

async fn excerpt(
    workload: &str,
    instance: &str,
    stream: Stream,
    server: &Server,
) -> Result<String, Failure> {
    let query = LogsQuery {
        stream: Some(stream),
        ..LogsQuery::default()
    };
    let mut log = server
        .client()
        .logs(
            routes::WorkloadLogs
                .at(workload)
                .query("instance", instance),
            &query,
        )
        .await?;
    let mut end = Vec::new();
    while let Some(data) = log.next().await? {
        end.extend_from_slice(&data);
        end.drain(..end.len().saturating_sub(EXCERPT_BYTES));
    }
    let text = String::from_utf8_lossy(&end);
    let lines: Vec<&str> = text.lines().collect();
    Ok(lines[lines.len().saturating_sub(EXCERPT_LINES)..].join("\n  "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tail_starts_at_the_same_line_for_every_chunk_size() {
        for (text, count, expected) in [
            ("a\nbb\nc\n", 2, 102),
            ("a\nbb\nc", 1, 105),
            ("a\n", 9, 100),
            ("a\nb", 0, 103),
            ("", 1, 100),
        ] {
            for size in 1..8 {
                let mut starts = LineStarts::new(count, 100);
                text.as_bytes()
                    .chunks(size)
                    .for_each(|data| starts.push(data));
                assert_eq!(starts.first(), expected, "{text:?}");
            }
        }
    }
}
