//! `job logs`: print or follow the output of a task.

mod all;
mod in_order;
mod unavailable;

use std::cell::Cell;
use std::path::PathBuf;

use clap::Args;
use prism_api::{JobKind, Stream, TaskView};
use prism_client::{ByteStream, ListQuery, LogsQuery};
use prism_types::{Reason, TaskState};

use super::id_of;
use crate::exit::{CliResult, Exit, Failure};
use crate::output::CliOutput;
use crate::server::Server;

/// Print the output of one task or of all tasks.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  prismctl job logs digits --all > digits.txt
  prismctl job logs digits --out digits-logs
  prismctl job logs digits --task 3
  prismctl job logs digits --task 3 --stderr --follow
  prismctl job logs digits --task 3 --attempt 1 > first-try.log

Control characters are escaped on a terminal. Piped output is unchanged.")]
pub struct LogsArgs {
    /// Job ID or name; `NAME.3` selects task 3
    pub(super) job: String,
    /// Task index or name [default: the first task]
    #[arg(long, value_name = "N")]
    task: Option<String>,
    /// Attempt number, starting at 1 [default: the latest]
    #[arg(long, value_name = "N")]
    attempt: Option<u32>,
    /// Print the output of every task, in index order
    #[arg(long, conflicts_with_all = ["task", "attempt"])]
    all: bool,
    /// Write each task's output to a file in this directory: 0.out, 1.out and so on
    #[arg(long, value_name = "DIR", conflicts_with_all = ["task", "attempt"])]
    out: Option<PathBuf>,
    /// Print standard error instead of standard output
    #[arg(long)]
    stderr: bool,
    /// Stream output until the task finishes, including retries
    #[arg(short, long)]
    pub(super) follow: bool,
}

/// Times that a broken stream is taken up again without anything new in between.
const TRIES: u32 = 5;

/// Prints it.
///
/// # Errors
/// What the server says, or when the output cannot be written.
pub async fn run(args: &LogsArgs, server: &Server, out: &CliOutput) -> CliResult {
    if args.all || args.out.is_some() {
        return all::run(args, server, out).await;
    }
    let job = &*id_of(&args.job, server).await?;
    let task = match &args.task {
        None => 0,
        Some(text) => index_of(server, job, text).await?,
    };
    let open = async |q: &LogsQuery| Ok(server.client().jobs().logs(job, q).await?);
    let copied = one(args, task, out, |data| out.foreign(data), open).await?;
    let _the_output_is_whole_without_it =
        hint((args, job), server, out, (task, copied.bytes)).await;
    let _only_a_note = note_end(args, (job, task), server, out).await;
    Ok(copied.exit())
}

/// What a task printed before it failed or was ended looks like all of it; so does the output of two attempts.
async fn note_end(
    args: &LogsArgs,
    (job, task): (&str, u32),
    server: &Server,
    out: &CliOutput,
) -> Result<(), Failure> {
    let found = server.client().jobs().task(job, task).await?;
    let waits = |it: &&TaskView| matches!(it.status, TaskState::Queued | TaskState::Retrying);
    if let Some(it) = found
        .as_ref()
        .filter(waits)
        .filter(|_| args.attempt.is_none())
    {
        out.note(&format!(
            "this is attempt {} of task {task}, which will be retried",
            it.attempt
        ));
    }
    let is_it =
        |it: &TaskView| it.status.is_final() && args.attempt.is_none_or(|n| n == it.attempt);
    let Some(over) = found.filter(is_it) else {
        return Ok(());
    };
    if over.status != TaskState::Completed {
        out.note(&format!(
            "task {task} is {}: {}",
            over.status,
            super::results::said(&over)
        ));
    }
    if args.follow && args.attempt.is_none() && over.attempt > 1 {
        out.note(&format!(
            "the task had {} attempts; omit --follow to print only the last",
            over.attempt
        ));
    }
    Ok(())
}

/// Follows what a task of a job writes to a stream, through all its attempts; `write` gets nothing but an empty piece where one begins.
/// Whoever gives up finds in `query` where the rest begins.
///
/// # Errors
/// What the server says, or `write`.
pub async fn follow_output(
    server: &Server,
    (job, task): (&str, u32),
    stream: Stream,
    out: &CliOutput,
    query: &mut LogsQuery,
    mut write: impl AsyncFnMut(&[u8]) -> Result<(), Failure>,
) -> Result<PrintedLog, Failure> {
    *query = LogsQuery {
        task: Some(task),
        stream: Some(stream),
        offset: Some(0),
        follow: true,
        ..LogsQuery::default()
    };
    let mut all = PrintedLog::default();
    loop {
        let begun = Cell::new(false);
        let open = async |q: &LogsQuery| {
            let bytes = server.client().jobs().logs(job, q).await?;
            // Not where it goes on after a broken connection.
            begun.set(q.offset == Some(0));
            Ok(bytes)
        };
        let mut each = async |data: &[u8]| {
            if begun.take() {
                write(&[]).await?;
            }
            write(data).await
        };
        match copy_to(out, &mut each, query, &open).await {
            Ok(copied) => {
                if begun.take() {
                    // It printed nothing.
                    write(&[]).await?;
                }
                all = copied.after(&all);
            }
            // Where it is over the server has no more attempts.
            Err(e) if e.reason() == Some(Reason::WrongState) && all.attempt.is_some() => {
                return Ok(all);
            }
            Err(e) => return Err(e),
        }
        let Some(last) = all.attempt else {
            return Ok(all);
        };
        (query.attempt, query.offset) = (Some(last + 1), Some(0));
    }
}

/// Writes the output of one task; when it is followed, that of all its attempts.
async fn one(
    args: &LogsArgs,
    task: u32,
    out: &CliOutput,
    mut write: impl FnMut(&[u8]) -> Result<(), Failure>,
    open: impl AsyncFn(&LogsQuery) -> Result<ByteStream, Failure>,
) -> Result<PrintedLog, Failure> {
    let mut query = args.query(task);
    let mut is_empty = true;
    let mut first = async |bytes: &[u8]| {
        is_empty &= bytes.is_empty();
        write(bytes)
    };
    let mut copied = copy_to(out, &mut first, &mut query, &open).await?;
    if let Some(attempt) = args
        .attempt
        .filter(|_| is_empty && !args.all && args.out.is_none())
    {
        out.note(&format!(
            "attempt {attempt} printed nothing on this stream, or its node has been removed"
        ));
    }
    while let (true, None, Some(last)) = (args.follow, args.attempt, copied.attempt) {
        // It may be tried again. Where it is over the server has no more attempts.
        (query.attempt, query.offset) = (Some(last + 1), Some(0));
        match copy_to(out, &mut async |data: &[u8]| write(data), &mut query, &open).await {
            Ok(next) => copied = next.after(&copied),
            Err(e) if e.reason() == Some(Reason::WrongState) => break,
            Err(e) => return Err(e),
        }
    }
    Ok(copied)
}

impl LogsArgs {
    /// Whether it follows, and to standard output.
    pub fn follows(&self) -> bool {
        self.follow && self.out.is_none()
    }

    /// Takes `NAME.3` for `NAME --task 3`.
    pub(super) fn split_task(&mut self) {
        let is_one = self.task.is_none() && !self.all && self.out.is_none();
        if let Some((job, task)) = self.job.rsplit_once('.').filter(|_| is_one) {
            (self.job, self.task) = (job.to_owned(), Some(task.to_owned()));
        }
    }

    fn query(&self, task: u32) -> LogsQuery {
        LogsQuery {
            task: Some(task),
            attempt: self.attempt,
            stream: Some(if self.stderr {
                Stream::Stderr
            } else {
                Stream::Stdout
            }),
            offset: Some(0),
            follow: self.follow,
        }
    }
}

/// The index of the task that a text names: by its name, which may be a number too, or by that.
pub(super) async fn index_of(server: &Server, job: &str, text: &str) -> Result<u32, Failure> {
    let number = text.parse();
    let kind = server.client().jobs().get(job).await?.kind;
    match (number, kind) {
        (Ok(index), JobKind::List) => Ok(named(server, job, text).await.unwrap_or(index)),
        (Ok(index), _) => Ok(index),
        (Err(_), _) => named(server, job, text).await,
    }
}

/// The index of the task of a name.
async fn named(server: &Server, job: &str, name: &str) -> Result<u32, Failure> {
    let mut query = ListQuery::default();
    loop {
        let page = server.client().jobs().tasks(job, &query).await?;
        let mut tasks = page.items.iter();
        if let Some(task) = tasks.find(|task| task.name.as_deref() == Some(name)) {
            return Ok(task.index);
        }
        query.cursor = page.next;
        if query.cursor.is_none() {
            let text = format!("job {job} has no task {name:?}");
            return Err(Failure::usage(text).next(format!("prismctl job results {job}")));
        }
    }
}

/// Says where more is than was printed.
async fn hint(
    (args, job): (&LogsArgs, &str),
    server: &Server,
    out: &CliOutput,
    (task, bytes): (u32, u64),
) -> Result<(), Failure> {
    let jobs = server.client().jobs();
    if !args.stderr {
        let query = LogsQuery {
            task: Some(task),
            attempt: args.attempt,
            stream: Some(Stream::Stderr),
            ..LogsQuery::default()
        };
        let mut errors = jobs.logs(job, &query).await?;
        if errors.next().await?.is_some() {
            out.note(match bytes {
                0 => "the task wrote only to standard error: add --stderr",
                _ => "the task also wrote to standard error: add --stderr",
            });
        } else if let (0, None, Some(attempt @ 2..)) = (bytes, args.attempt, errors.attempt()) {
            out.note(&format!(
                "attempt {attempt} has printed nothing; for the previous one, use --attempt {}",
                attempt - 1
            ));
        }
    }
    if args.task.is_none() {
        let counts = jobs.get(job).await?.counts;
        if counts.total > 1 {
            out.note(&format!(
                "this is task 0 of {}; use --task N for another, or --all for every task",
                counts.total
            ));
        }
    }
    Ok(())
}

/// What was printed of a stream.
#[derive(Debug, Default)]
pub struct PrintedLog {
    bytes: u64,
    dropped: u64,
    pub(crate) attempt: Option<u32>,
    /// Whether it is a part of an attempt, or more than one.
    is_not_one_attempt: bool,
}

impl PrintedLog {
    /// How whoever printed it ends: what is not all of it is no success.
    pub fn exit(&self) -> Exit {
        match self.dropped {
            0 if !self.is_not_one_attempt => Exit::Ok,
            _ => Exit::Partial,
        }
    }

    fn after(mut self, before: &Self) -> Self {
        self.dropped += before.dropped;
        self
    }
}

/// Prints a stream to its end; takes it up where it stood when the connection breaks.
///
/// # Errors
/// What the server says, or when the output cannot be written.
pub async fn copy(
    out: &CliOutput,
    query: &mut LogsQuery,
    open: impl AsyncFn(&LogsQuery) -> Result<ByteStream, Failure>,
) -> Result<PrintedLog, Failure> {
    copy_to(
        out,
        &mut async |data: &[u8]| out.foreign(data),
        query,
        &open,
    )
    .await
}

/// Like [`copy`], but passes the output to `write`.
///
/// # Errors
/// If the request or `write` fails.
pub async fn copy_to(
    out: &CliOutput,
    write: &mut impl AsyncFnMut(&[u8]) -> Result<(), Failure>,
    query: &mut LogsQuery,
    open: &impl AsyncFn(&LogsQuery) -> Result<ByteStream, Failure>,
) -> Result<PrintedLog, Failure> {
    let mut tries = 0;
    let mut copied = PrintedLog::default();
    loop {
        let mut bytes = match open(query).await {
            Ok(bytes) => bytes,
            // It went with its node, and who follows goes on with the next.
            Err(_) if query.follow && has_later_attempt(&copied, query, open).await => {
                out.note(
                    "the rest of this attempt's output is unavailable; the task was restarted",
                );
                copied.is_not_one_attempt = true;
                return Ok(copied);
            }
            Err(e) => return Err(e),
        };
        let opened = std::time::Instant::now();
        copied.attempt = bytes.attempt();
        let mut at = query.offset.unwrap_or(0);
        if let Some(first) = bytes.offset().filter(|first| *first > at) {
            out.note(&format!(
                "{} bytes before this were dropped: the log reached its size limit{}",
                first - at,
                query
                    .task
                    .map_or(String::new(), |task| format!(" (task {task})"))
            ));
            copied.dropped += first - at;
            at = first;
        }
        loop {
            match bytes.next().await {
                Ok(Some(data)) => {
                    at += data.len() as u64;
                    (query.attempt, query.offset) = (copied.attempt, Some(at));
                    write(&data).await?;
                    copied.bytes += data.len() as u64;
                    tries = 0;
                }
                Ok(None) => return Ok(copied),
                // A proxy cuts an output that is silent.
                Err(_) if query.follow && opened.elapsed().as_secs() > 0 => break,
                Err(e) if tries < TRIES => {
                    tries += 1;
                    out.detail(&e.to_string());
                    break;
                }
                Err(e) => return Err(e.into()),
            }
        }
        // The last attempt may be another one by now.
        (query.attempt, query.offset) = (copied.attempt, Some(at));
    }
}

async fn has_later_attempt(
    copied: &PrintedLog,
    query: &LogsQuery,
    open: &impl AsyncFn(&LogsQuery) -> Result<ByteStream, Failure>,
) -> bool {
    let last = LogsQuery {
        attempt: None,
        offset: None,
        ..*query
    };
    copied.attempt.is_some()
        && open(&last)
            .await
            .is_ok_and(|last| last.attempt() > copied.attempt)
}

/// Notices when a file or pipe that was written to at once gets a second attempt, which a task without `retries` has when its node ends.
#[derive(Debug, Default)]
pub struct MixedAttempts {
    has_printed: bool,
    is_mixed: bool,
}

impl MixedAttempts {
    /// Takes a piece as [`follow_output`] gives it, which is printed now.
    pub fn see(&mut self, piece: &[u8]) {
        self.is_mixed |= self.has_printed && piece.is_empty();
        self.has_printed |= !piece.is_empty();
    }

    /// Says so, and answers whether it happened. A terminal shows all attempts anyway.
    pub fn tell(&self, task: u32, out: &CliOutput) -> bool {
        let is_wrong = self.is_mixed && !out.terminal;
        if is_wrong {
            out.note(&format!("task {task} was restarted, so the output mixes both attempts; `prismctl job logs` prints only the last"));
        }
        is_wrong
    }
}
