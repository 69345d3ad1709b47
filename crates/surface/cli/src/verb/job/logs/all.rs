//! `job logs --all` and `--out`: the output of every task in index order, like `parallel -k`.

use std::fs::File;
use std::path::Path;

use futures::StreamExt;
use prism_api::Stream;
use prism_client::LogsQuery;
use prism_client::ViewNotes;
use prism_types::{Reason, RunNote};

use super::in_order::{BufferedOutput, PrintTurn};
use super::unavailable::UnavailableLogs;
use super::{LogsArgs, MixedAttempts, PrintedLog, follow_output, one};
use crate::exit::{CliResult, Exit, Failure};
use crate::output::{CliOutput, human, spool};
use crate::server::Server;

/// Tasks that are read at once.
const AHEAD: usize = 32;

/// What reads the outputs of one job.
struct Reader<'a> {
    args: &'a LogsArgs,
    server: &'a Server,
    out: &'a CliOutput,
    id: String,
    digits: usize,
    turn: PrintTurn,
}

impl Reader<'_> {
    /// Writes a task's output to its file, or prints as much as its turn allows.
    async fn task(&self, task: u32, held: &mut BufferedOutput) -> Result<PrintedLog, Failure> {
        let Some(folder) = &self.args.out else {
            let mut mixed = MixedAttempts::default();
            let (ahead, notes) = self.out.holding_notes();
            let copied = self.read(task, &ahead, |piece| {
                held.note(notes.try_iter());
                let is_turn = self.turn.get() == Some(task);
                if is_turn {
                    mixed.see(piece);
                }
                held.write(piece, is_turn, self.out)
            });
            let copied = copied.await;
            held.note(notes.try_iter());
            let mut copied = copied?;
            copied.is_not_one_attempt |= mixed.tell(task, self.out);
            return Ok(copied);
        };
        // The order of the names is that of the tasks.
        let name = format!("{task:0digits$}.{}", self.ending(), digits = self.digits);
        to_file(&folder.join(name), self, task).await
    }

    fn ending(&self) -> &'static str {
        if self.args.stderr { "err" } else { "out" }
    }

    async fn read(
        &self,
        task: u32,
        out: &CliOutput,
        mut write: impl FnMut(&[u8]) -> Result<(), Failure>,
    ) -> Result<PrintedLog, Failure> {
        let Self {
            args, server, id, ..
        } = self;
        if args.follow {
            let stream = if args.stderr {
                Stream::Stderr
            } else {
                Stream::Stdout
            };
            return follow_output(
                server,
                (id, task),
                stream,
                out,
                &mut LogsQuery::default(),
                async |piece: &[u8]| write(piece),
            )
            .await;
        }
        let open = async |query: &LogsQuery| Ok(server.client().jobs().logs(id, query).await?);
        one(
            args,
            task,
            out,
            |piece| {
                if piece.is_empty() {
                    Ok(())
                } else {
                    write(piece)
                }
            },
            open,
        )
        .await
    }

    /// Says so where the folder has outputs that are none of this job.
    fn note_others(&self, total: u32) {
        let Some(folder) = &self.args.out else {
            return;
        };
        let is_other = |name: &str| {
            name.rsplit_once('.').is_some_and(|(task, ending)| {
                ending == self.ending()
                    && task
                        .parse::<u32>()
                        .is_ok_and(|number| number >= total || task.len() != self.digits)
            })
        };
        let files = std::fs::read_dir(folder).into_iter().flatten().flatten();
        let others = files
            .filter(|file| is_other(&file.file_name().to_string_lossy()))
            .count();
        if others > 0 {
            self.out.note(&format!(
                "{} also contains {} from another job",
                folder.display(),
                human::plural(others as u64, "file")
            ));
        }
    }
}

/// Writes them.
///
/// # Errors
/// What the server says, or when the output cannot be written.
pub async fn run(args: &LogsArgs, server: &Server, out: &CliOutput) -> CliResult {
    let job = server.client().jobs().get(&args.job).await?;
    // The name may mean another one before all is read.
    let id = job.id.to_string();
    let total = u32::try_from(job.counts.total).unwrap_or(u32::MAX);
    if let Some(folder) = &args.out {
        std::fs::create_dir_all(folder).map_err(|e| cannot_write(folder, &e))?;
    }
    let absent = &UnavailableLogs::find(server, &job, args).await;
    // A file or pipe must not get the lines of an attempt that fails.
    let may_repeat = args.follow && job.spec.as_ref().is_some_and(|spec| spec["retries"] != 0);
    let is_live = out.terminal || !may_repeat;
    let reader = &Reader {
        args,
        server,
        out,
        id,
        digits: total.saturating_sub(1).to_string().len(),
        turn: PrintTurn::new(is_live.then_some(0)),
    };
    let each = futures::stream::iter(0..total).map(|task| async move {
        let mut held = BufferedOutput::default();
        let written = match absent.why(task, &reader.id) {
            Some(why) => Err(why),
            None => reader.task(task, &mut held).await,
        };
        (task, held, written)
    });
    let mut each = each.buffered(AHEAD);
    let (mut missing, mut partial) = (0, false);
    let mut printed = vec![0; total as usize];
    while let Some((task, mut held, written)) = each.next().await {
        held.print(out)?;
        reader.turn.set(is_live.then_some(task + 1));
        match written {
            Ok(copied) => {
                partial |= copied.exit() != Exit::Ok;
                printed[task as usize] = copied.attempt.unwrap_or(0);
            }
            Err(e)
                if matches!(
                    e.reason(),
                    Some(Reason::WrongState | Reason::NotFound | Reason::Lost)
                ) =>
            {
                left_out(&mut missing, e.message().to_owned(), out);
            }
            Err(e) => return Err(e),
        }
    }
    reader.note_others(total);
    if !args.follow && !job.status.is_final() {
        out.note(&format!(
            "the job has not finished{}",
            crate::verb::job::or_follow(server)
        ));
    }
    if args.follow {
        partial |= note_retried(server, &reader.id, &printed, out).await?;
    }
    partial |= note_cut(server, &reader.id, out).await;
    if missing > 0 {
        out.note(&format!(
            "output is missing for {}",
            human::plural(missing, "task")
        ));
    }
    Ok(match missing > 0 || partial {
        true => Exit::Partial,
        false => Exit::Ok,
    })
}

/// A `job retry` takes up tasks whose turn is over. Answers whether any has got further than the attempt that was `printed`.
async fn note_retried(
    server: &Server,
    id: &str,
    printed: &[u32],
    out: &CliOutput,
) -> Result<bool, Failure> {
    let mut results = server.client().jobs().results(id, None, false).await?;
    let mut retried = 0;
    while let Some(task) = results.next().await? {
        let attempt = printed.get(task.index as usize).copied().unwrap_or(0);
        retried += u64::from(attempt > 0 && task.attempt > attempt);
    }
    let job = server.client().jobs().get(id).await?;
    retried += job.counts.total.saturating_sub(job.counts.done());
    if retried > 0 {
        out.note(&format!(
            "{} restarted in the meantime, so some output is missing; to see all of it: prismctl job logs {id} --all --follow",
            human::plural(retried, "task")
        ));
    }
    Ok(retried > 0)
}

/// What a task printed before it failed or was cancelled looks like all of it. Answers whether any was cancelled.
async fn note_cut(server: &Server, id: &str, out: &CliOutput) -> bool {
    let Ok(job) = server.client().jobs().get(id).await else {
        return false;
    };
    if let Some(doubt) = &job.message
        && job.run_notes().has(RunNote::IgnoredError)
    {
        out.note(doubt);
    }
    let is_sweep = job.kind == prism_api::JobKind::Sweep;
    // A sweep ends beams early by its plan.
    let cancelled = if is_sweep { 0 } else { job.counts.cancelled };
    for (count, how) in [(job.counts.failed, "failed"), (cancelled, "cancelled")] {
        if count > 0 {
            let tasks = human::plural(count, "task");
            out.note(&format!(
                "{tasks} {how}, so the output may be incomplete: prismctl job results {id}"
            ));
        }
    }
    cancelled > 0
}

/// Says so at its place, of the first ones.
fn left_out(missing: &mut u64, why: String, out: &CliOutput) {
    *missing += 1;
    if *missing <= 20 {
        out.note(&why);
    }
}

/// A file that is there may be the only copy by now: it is replaced by a whole one only.
async fn to_file(path: &Path, reader: &Reader<'_>, task: u32) -> Result<PrintedLog, Failure> {
    let fail = |e| cannot_write(path, &e);
    let new = if path.exists() {
        path.with_added_extension("part")
    } else {
        path.to_owned()
    };
    let mut file = File::create(&new).map_err(fail)?;
    if let Some(old) = path.metadata().ok().filter(|_| new != path) {
        let _some_disks_have_no_modes = file.set_permissions(old.permissions());
    }
    let copied = reader
        .read(task, reader.out, |piece| {
            spool::write(&mut file, piece).map_err(fail)
        })
        .await;
    match &copied {
        Ok(copied) if copied.exit() == Exit::Ok || new == path => {
            std::fs::rename(&new, path).map_err(fail)?
        }
        Ok(_) => reader.out.note(&format!(
            "{} is unchanged; the partial output is in {}",
            path.display(),
            new.display()
        )),
        Err(_) => {
            std::fs::remove_file(&new).map_err(fail)?;
            if new != path {
                let path = path.display();
                reader
                    .out
                    .note(&format!("{path} is unchanged and may be from another job"));
            }
        }
    }
    copied
}

fn cannot_write(path: &Path, e: &std::io::Error) -> Failure {
    Failure::file(format!("cannot write {}: {e}", path.display()))
}
