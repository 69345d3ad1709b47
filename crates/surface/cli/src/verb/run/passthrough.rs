//! Streams the output of a single-task script or command, as if it were run directly.

use std::io::{Seek, Write};

use prism_api::Stream;
use prism_client::LogsQuery;
use prism_client::ViewNotes;
use prism_spec::Work;
use prism_types::{Reason, RunNote, TaskState};

use super::drive::RunDriver;
use super::result;

use crate::exit::{Exit, Failure};
use crate::missing_files::Origin;
use crate::output::screen::TerminalFilter;
use crate::output::{CliOutput, Format, spool};
use crate::server::Server;
use crate::verb::job;

/// Whether that is what was asked for.
pub fn is_so(work: &Work, origin: &Origin, out: &CliOutput) -> bool {
    matches!(work, Work::Array { count: 1, .. })
        && !origin.is_job_file()
        && out.format == Format::Table
}

/// Where printing stood when it was interrupted.
#[derive(Debug, Default)]
pub struct PrintPosition {
    job: String,
    output: LogsQuery,
    errors: LogsQuery,
    /// Whether standard output waits for the last attempt.
    is_held: bool,
}

impl PrintPosition {
    /// Prints what the task has said since, as when it saved its work.
    ///
    /// # Errors
    /// When that attempt has not begun, or its reader was interrupted too.
    pub async fn print(&self, server: &Server, out: &CliOutput) -> Result<(), Failure> {
        let output = (!self.is_held).then_some(&self.output);
        let followed = output
            .into_iter()
            .chain([&self.errors])
            .filter(|query| query.follow);
        for query in followed {
            let query = LogsQuery {
                follow: false,
                ..*query
            };
            let mut bytes = server.client().jobs().logs(&self.job, &query).await?;
            let mut screen = TerminalFilter::default();
            while let Some(piece) = bytes.next().await? {
                out.own(query.stream == Some(Stream::Stderr), &mut screen, &piece)
                    .await?;
            }
        }
        Ok(())
    }
}

/// Prints both streams until the job is over; as it comes on a terminal, and where there is one attempt only. Elsewhere standard output is that of
/// the last attempt, at the end: a file that it is written to would have lines of those that failed. Answers whether all of it was had.
///
/// # Errors
/// What the server says, or when the output cannot be written.
pub async fn until_over(
    drive: &RunDriver<'_>,
    id: &str,
    rest: &mut PrintPosition,
) -> Result<bool, Failure> {
    let (server, out) = (drive.server, drive.out);
    let (mut screen, mut errors) = (TerminalFilter::default(), TerminalFilter::default());
    let may_repeat = drive.submission.spec.retries > 0 || drive.is_resumed.get();
    let mut kept = match may_repeat && !out.terminal {
        true => Some(spool::unnamed_file()?),
        false => None,
    };
    id.clone_into(&mut rest.job);
    rest.is_held = kept.is_some();
    let mut mixed = job::MixedAttempts::default();
    let print = async |piece: &[u8]| match &mut kept {
        Some(kept) => Ok(spool::write(kept, piece)?),
        None => {
            mixed.see(piece);
            out.own(false, &mut screen, piece).await
        }
    };
    let mut follow = job::JobFollower::unseen();
    let followed = tokio::try_join!(
        job::follow_output(
            server,
            (id, 0),
            Stream::Stdout,
            out,
            &mut rest.output,
            print
        ),
        job::follow_output(
            server,
            (id, 0),
            Stream::Stderr,
            out,
            &mut rest.errors,
            async |piece: &[u8]| { out.own(true, &mut errors, piece).await }
        ),
        follow.until_over(server, id, drive.often),
    );
    let printed = match followed {
        // It was cancelled before it began.
        Err(e) if e.reason() == Some(Reason::WrongState) => {
            return follow
                .until_over(server, id, drive.often)
                .await
                .map(|_| true);
        }
        followed => followed?.0,
    };
    if let Some(mut kept) = kept {
        if kept.stream_position()? > 0 {
            crate::broken_pipe::before_write();
        }
        kept.rewind()?;
        let copy = move || std::io::copy(&mut kept, &mut crate::stdio::stdout());
        match prism_spawn::blocking(copy)
            .await
            .map_err(std::io::Error::other)?
        {
            // It is over, so a reader's end cuts nothing off.
            Err(e) if e.kind() != std::io::ErrorKind::BrokenPipe => return Err(e.into()),
            _ => {}
        }
    }
    let rest = (screen.finish(), errors.finish());
    out.bytes(rest.0.as_bytes())?;
    let _ = crate::stdio::stderr().write_all(rest.1.as_bytes());
    Ok(!mixed.tell(0, out) && printed.exit() == Exit::Ok)
}

/// Limits of the node that the program's own output does not show.
const OF_MACHINE: [RunNote; 4] = [
    RunNote::ProcessLimit,
    RunNote::SharedProcessLimit,
    RunNote::StartProcessLimit,
    RunNote::NoexecMount,
];

/// Says how it ended, if that was not well. Answers whether its work seems to be lost.
///
/// # Errors
/// What the server says.
pub async fn tell(server: &Server, id: &str, out: &CliOutput) -> Result<bool, Failure> {
    let tasks = result::first_tasks(server, id, None).await?;
    let has_failed = tasks.iter().any(|task| task.status != TaskState::Completed);
    let table = out.rendered(&job::task_table(&tasks));
    if has_failed {
        out.note(table.trim_end());
    }
    let notable = tasks.iter().filter(|task| {
        let notes = task.run_notes();
        // A local run reports its leftovers when it finishes.
        let stays = !server.is_embedded && notes.has(RunNote::ForeignOwner);
        notes.may_lack_work() || stays || notes.has_any(&OF_MACHINE)
    });
    let is_shown = |note: &str| has_failed && table.contains(note);
    for note in notable.filter_map(|task| task.message.as_deref()?.lines().next()) {
        if !is_shown(note) {
            out.note(note);
        }
    }
    Ok(result::seem_lost(&tasks))
}
