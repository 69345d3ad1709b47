//! `workload logs`: print or follow both output streams of a workload's instances.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use prism_api::{InstanceView, Op, ReplicaState, Stream, WorkloadView};
use prism_client::{LogsQuery, RawRequest};
use prism_types::{InstanceId, Reason, WorkloadId};

use super::lines::LineBuffer;
use super::wait::find;
use crate::exit::{CliResult, Exit, Failure};
use crate::output::CliOutput;
use crate::output::screen::TerminalFilter;
use crate::server::{Server, typed};
use crate::verb::job::copy_to;

const STREAMS: [Stream; 2] = [Stream::Stdout, Stream::Stderr];
/// How often to look for new instances, or to reopen a stream.
const POLL: Duration = Duration::from_millis(500);
/// Maximum wait for the output of an instance that has failed or been removed.
const LAST_OUTPUT_WAIT: Duration = Duration::from_secs(5);
const TAIL_BYTES: usize = 4 << 10;
const TAIL_LINES: usize = 20;

/// Print the output of a workload's instances.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  prismctl workload logs web
  prismctl workload logs web --follow 2>&1 | grep ERROR
  prismctl workload logs web --slot 2

The program's standard error goes to standard error. With several replicas,
each line starts with its slot number. The exit code is 3 if the output of
some instances is unavailable.")]
pub struct LogsArgs {
    /// Workload name or ID
    pub workload: String,
    /// Keep printing, across restarts and replacements, until the workload is removed
    #[arg(short, long)]
    pub follow: bool,
    /// Print only this replica, counted from 0
    #[arg(long, value_name = "N")]
    slot: Option<u32>,
}

pub(super) async fn run(args: &LogsArgs, server: &Server, out: &CliOutput) -> CliResult {
    let view: WorkloadView = typed(
        &server
            .ask(RawRequest::new(Op::WorkloadGet).at(&args.workload))
            .await?,
    )?;
    if let Some(slot) = args.slot.filter(|slot| *slot >= view.replicas) {
        return Err(Failure::usage(format!(
            "workload {} has no slot {slot}: `replicas` is {}, and slots start at 0",
            view.name, view.replicas
        )));
    }
    let printer = LogPrinter {
        args,
        server,
        out,
        workload: view.id,
        replicas: Cell::new(view.replicas),
    };
    if !view.instances.iter().any(|i| printer.selects(i)) {
        out.note("no instance has started yet");
    }
    match args.follow {
        true => printer.follow(view).await,
        false => printer.print_once(&view).await,
    }
}

struct LogPrinter<'a> {
    args: &'a LogsArgs,
    server: &'a Server,
    out: &'a CliOutput,
    workload: WorkloadId,
    replicas: Cell<u32>,
}

impl LogPrinter<'_> {
    fn selects(&self, instance: &InstanceView) -> bool {
        instance.node_id.is_some() && self.args.slot.is_none_or(|slot| slot == instance.slot)
    }

    fn prefix(&self, slot: u32) -> String {
        match self.args.slot.is_none() && (self.replicas.get() > 1 || slot > 0) {
            true => format!("[{slot}] "),
            false => String::new(),
        }
    }

    async fn print_once(&self, view: &WorkloadView) -> CliResult {
        let instances: Vec<_> = view.instances.iter().filter(|i| self.selects(i)).collect();
        let mut failed = 0;
        for instance in &instances {
            for stream in STREAMS {
                let Err(e) = self.print_stream(instance.id, instance.slot, stream).await else {
                    continue;
                };
                failed += 1;
                if failed == instances.len() || !is_unavailable(&e) {
                    return Err(e);
                }
                self.out
                    .note(&format!("instance {}: {}", instance.id, e.message()));
                break;
            }
        }
        Ok(if failed == 0 { Exit::Ok } else { Exit::Partial })
    }

    async fn follow(&self, first: WorkloadView) -> CliResult {
        let mut followed = BTreeSet::new();
        let mut streams = FuturesUnordered::new();
        let mut latest = Some(first);
        while let Some(view) = latest {
            self.replicas.set(view.replicas);
            for instance in &view.instances {
                if self.selects(instance) && followed.insert(instance.id) {
                    streams
                        .extend(STREAMS.map(|s| self.print_stream(instance.id, instance.slot, s)));
                }
            }
            let mut refresh = std::pin::pin!(async {
                tokio::time::sleep(POLL).await;
                find(self.workload, self.server).await
            });
            latest = loop {
                tokio::select! {
                    found = &mut refresh => break found?,
                    Some(result) = streams.next() => result?,
                }
            };
        }
        while let Ok(Some(result)) = tokio::time::timeout(LAST_OUTPUT_WAIT, streams.next()).await {
            result?;
        }
        self.out
            .note(&format!("workload {} was removed", self.args.workload));
        Ok(Exit::Ok)
    }

    /// With `--follow`, reopens the stream at its last offset while the instance is active.
    async fn print_stream(&self, id: InstanceId, slot: u32, stream: Stream) -> Result<(), Failure> {
        let (workload, instance) = (self.workload.to_string(), id.to_string());
        let (follow, is_error) = (self.args.follow, stream == Stream::Stderr);
        let mut query = LogsQuery {
            stream: Some(stream),
            offset: Some(0),
            follow,
            ..LogsQuery::default()
        };
        let (mut buffer, mut screen) = (LineBuffer::default(), TerminalFilter::default());
        let workloads = self.server.client().workloads();
        let open = async |query: &LogsQuery| {
            workloads
                .logs(&workload, &instance, query)
                .await
                .map_err(Failure::from)
        };
        loop {
            let mut write = async |data: &[u8]| {
                let lines = buffer.push(data, &self.prefix(slot));
                self.out.own(is_error, &mut screen, &lines).await
            };
            match copy_to(self.out, &mut write, &mut query, &open).await {
                Ok(_) => {}
                Err(e) if follow && is_unavailable(&e) => self.out.detail(e.message()),
                Err(e) => return Err(e),
            }
            if !follow || !self.is_active(id).await? {
                break;
            }
            tokio::time::sleep(POLL).await;
        }
        let rest = buffer.flush(&self.prefix(slot));
        self.out.own(is_error, &mut screen, &rest).await
    }

    async fn is_active(&self, id: InstanceId) -> Result<bool, Failure> {
        let view = find(self.workload, self.server).await?;
        let instances = view.map(|view| view.instances).unwrap_or_default();
        Ok(instances.iter().any(|i| {
            i.id == id && !matches!(i.status, ReplicaState::Stopped | ReplicaState::Failed)
        }))
    }
}

/// Whether the error can come from one instance's node or state, leaving other logs readable.
fn is_unavailable(failure: &Failure) -> bool {
    failure.exit() == Exit::Unreachable
        || matches!(
            failure.reason(),
            Some(Reason::Lost | Reason::NotFound | Reason::WrongState | Reason::Timeout)
        )
}

/// Prints the end of both streams on standard error, as far as they are available.
pub(super) async fn note_last_output(
    workload: WorkloadId,
    instance: InstanceId,
    server: &Server,
    out: &CliOutput,
) {
    let (workload, instance) = (workload.to_string(), instance.to_string());
    for stream in STREAMS {
        let read = tail(&workload, &instance, stream, server);
        if let Ok(Ok(text)) = tokio::time::timeout(LAST_OUTPUT_WAIT, read).await
            && !text.is_empty()
        {
            out.note(&format!("last {stream} of instance {instance}:\n  {text}"));
        }
    }
}

async fn tail(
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
        .workloads()
        .logs(workload, instance, &query)
        .await?;
    let mut end = Vec::new();
    while let Some(data) = log.next().await? {
        end.extend_from_slice(&data);
        end.drain(..end.len().saturating_sub(TAIL_BYTES));
    }
    let text = String::from_utf8_lossy(&end);
    let lines: Vec<&str> = text.lines().collect();
    Ok(lines[lines.len().saturating_sub(TAIL_LINES)..].join("\n  "))
}
