//! Reports unsandboxed processes that this account cannot kill, such as those started with `sudo`.
//! The run finishes without them.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;
use std::time::Duration;

use prism_sys::process::ChildExit;
use prism_types::{MessageMarker, RunNote};

use super::state::{Supervisor, TimerAction};
use crate::procfs;

/// How long after a run was killed it is looked who is still there.
pub const AFTER: Duration = Duration::from_secs(1);

/// Processes that are told.
const NAMED: usize = 8;

/// The file of [`take_survivors`], and the size at which it is full.
const NOTES: &str = "survivors";
const NOTED_BYTES: u64 = 4 << 10;

impl Supervisor {
    /// A plain run was killed and is not over: ends it if it waits for some that never will be.
    pub(super) fn leave_survivors(&mut self, index: usize) {
        let run = self.runs.get(index).and_then(Option::as_ref);
        let Some(run) = run.filter(|run| run.stop_cause.is_some() || run.program_exit.is_some())
        else {
            return;
        };
        let mut all = self.processes_of(run);
        all.retain(|pid| procfs::stat(*pid).is_some_and(|family| !family.is_exiting));
        let survivors = self.signal_all(&all, libc::SIGKILL);
        let (id, pid, over) = (run.id.clone(), run.pid, run.program_exit);
        if survivors.is_empty() {
            return self.set_timer(id, AFTER, TimerAction::Survivors);
        }
        if over.is_none() {
            self.by_pid.remove(&pid);
            self.may_exit_soon.remove(&pid);
        }
        let told = told(&survivors);
        let _the_report_has_it = note(&self.home.dir, &told);
        let Some(run) = self.run(index) else { return };
        run.problem = Some((RunNote::ForeignOwner.into(), told));
        run.has_survivors = true;
        let unreaped = ChildExit {
            pid,
            status: libc::SIGKILL,
            cpu_us: 0,
            peak: 0,
        };
        self.finish(index, over.unwrap_or(unreaped));
    }
}

fn note(dir: &Path, line: &str) -> io::Result<()> {
    let mut file = File::options()
        .create(true)
        .append(true)
        .open(dir.join(NOTES))?;
    match file.metadata()?.len() < NOTED_BYTES {
        true => writeln!(file, "{line}"),
        false => Ok(()),
    }
}

/// What the supervisor of a directory has left running since this was last asked, a line for each run. A task that is to run again has
/// no result to tell of it.
pub fn take_survivors(dir: &Path) -> String {
    let notes = fs::read_to_string(dir.join(NOTES)).unwrap_or_default();
    let _none_as_a_rule = fs::remove_file(dir.join(NOTES));
    notes
}

fn told(survivors: &[u32]) -> String {
    let named = &survivors[..survivors.len().min(NAMED)];
    let names: Vec<String> = named.iter().filter_map(|pid| procfs::name(*pid)).collect();
    let numbers: Vec<String> = named.iter().map(u32::to_string).collect();
    let more = match survivors.len() - named.len() {
        0 => String::new(),
        n => format!(" and {n} more"),
    };
    format!(
        "processes started as another user ({}{more}) cannot be killed {by_account} and are still running; {}: sudo kill {}",
        names.join(", "),
        crate::hints::where_it_ran(),
        numbers.join(" "),
        by_account = MessageMarker::ForeignOwner
    )
}
