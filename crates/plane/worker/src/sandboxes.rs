//! The table of this node's sandboxes and execs, shared by the session loop and the node service.
//! It is persisted in `sandboxes/journal` to survive daemon restarts.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use prism_protocol::{ExecInfo, ExecRequest};
use prism_spec::SandboxSpec;
use prism_types::{InstanceId, RunId, RunReport, TimeMs};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::journal::Journal;

mod ending;
pub(crate) mod image;
mod old_output;
mod readers;
pub(crate) mod unknown;

pub(crate) use ending::Phase;
pub(crate) use readers::Readers;

/// What a run id of a sandbox or an exec stands for.
pub(crate) enum Run {
    /// A sandbox.
    Sandbox(InstanceId),
    /// An exec in one.
    Exec(InstanceId, String),
}

/// Reads a run id as a sandbox's or an exec's.
pub(crate) fn parse(id: &RunId) -> Option<Run> {
    if let Some(rest) = id.as_str().strip_prefix("s.") {
        return rest.parse().ok().map(Run::Sandbox);
    }
    let (sandbox, exec) = id.as_str().strip_prefix("e.")?.split_once('.')?;
    Some(Run::Exec(sandbox.parse().ok()?, exec.to_owned()))
}

/// What is kept of an exec.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct ExecRecord {
    /// What was asked.
    pub(crate) request: ExecRequest,
    /// When it was asked, for the order.
    pub(crate) asked: TimeMs,
    /// Since when it runs.
    pub(crate) started: Option<TimeMs>,
    /// Its report.
    pub(crate) report: Option<RunReport>,
}

impl ExecRecord {
    pub(crate) fn info(&self) -> ExecInfo {
        // One that ended while the daemon was down has only its report.
        let ran = self
            .report
            .as_ref()
            .filter(|report| report.cause != prism_types::StopCause::StartFailed);
        ExecInfo {
            id: self.request.id.clone(),
            argv: self.request.argv.clone(),
            started: self.started.or(ran.map(|report| report.started)),
            report: self.report.clone(),
        }
    }
}

/// A line of the journal.
#[derive(Clone, Debug, Serialize, Deserialize)]
enum Record {
    /// A sandbox came.
    Sandbox(InstanceId, SandboxSpec),
    /// It is gone, with its execs.
    Gone(InstanceId),
    /// An exec, as it is from here on.
    Exec(InstanceId, ExecRecord),
}

#[derive(Debug)]
struct Sandbox {
    spec: SandboxSpec,
    running: Option<TimeMs>,
    phase: Phase,
    output: old_output::OldOutput,
    execs: BTreeMap<String, watch::Sender<ExecRecord>>,
}

impl Sandbox {
    fn new(spec: SandboxSpec) -> Self {
        Self {
            spec,
            running: None,
            phase: Phase::Live,
            output: old_output::OldOutput::default(),
            execs: BTreeMap::new(),
        }
    }
}

/// The table.
#[derive(Debug)]
pub(crate) struct Table {
    held: Mutex<Held>,
}

#[derive(Debug)]
struct Held {
    sandboxes: BTreeMap<InstanceId, Sandbox>,
    /// Removed ones whose commands may still be read to their end, and since when.
    removed: BTreeMap<InstanceId, (Instant, Sandbox)>,
    journal: Journal,
    /// Whether a sandbox came since the journal was synced.
    unsynced: bool,
}

impl Held {
    fn exec(&self, id: InstanceId, exec: &str) -> Option<&watch::Sender<ExecRecord>> {
        let removed = || self.removed.get(&id).map(|(_, sandbox)| sandbox);
        self.sandboxes.get(&id).or_else(removed)?.execs.get(exec)
    }

    /// Writes a record down; before it the whole table anew, when the file is mostly of the past.
    fn note(&mut self, record: &Record) -> io::Result<()> {
        if self.journal.is_stale() {
            self.rewrite()?;
        }
        self.unsynced |= matches!(record, Record::Sandbox(..));
        self.journal.add(record)
    }

    fn rewrite(&mut self) -> io::Result<()> {
        let mut all = Vec::new();
        for (id, sandbox) in &self.sandboxes {
            all.push(Record::Sandbox(*id, sandbox.spec.clone()));
            let execs = sandbox.execs.values();
            all.extend(execs.map(|e| Record::Exec(*id, e.borrow().clone())));
        }
        self.journal.rewrite(&all)
    }
}

impl Table {
    /// Reads the table from disk.
    pub(crate) fn load(dir: &Path) -> io::Result<Self> {
        let (journal, records) = Journal::open(&dir.join("journal"))?;
        let mut sandboxes: BTreeMap<InstanceId, Sandbox> = BTreeMap::new();
        for record in records {
            match record {
                Record::Sandbox(id, spec) => {
                    let sandbox = Sandbox::new(spec);
                    sandboxes.insert(id, sandbox);
                }
                Record::Gone(id) => {
                    sandboxes.remove(&id);
                }
                Record::Exec(id, mut exec) => {
                    // Journals of earlier releases have no notes.
                    if let Some(report) = exec.report.as_mut().filter(|r| r.notes.is_empty()) {
                        report.infer_legacy_notes();
                    }
                    if let Some(sandbox) = sandboxes.get_mut(&id) {
                        let name = exec.request.id.clone();
                        sandbox.output.add(&exec);
                        sandbox.execs.insert(name, watch::channel(exec).0);
                    }
                }
            }
        }
        let mut held = Held {
            sandboxes,
            removed: BTreeMap::new(),
            journal,
            unsynced: false,
        };
        if held.journal.is_of_earlier_boot() {
            held.after_reboot()?;
        }
        Ok(Self {
            held: Mutex::new(held),
        })
    }

    fn lock(&self) -> MutexGuard<'_, Held> {
        // A panic while something is written down leaves the table as it was before, which is true.
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes in a new sandbox, or a stopped one that starts again. Blocking.
    pub(crate) fn add(&self, id: InstanceId, spec: SandboxSpec) -> io::Result<()> {
        let mut held = self.lock();
        if let Some(known) = held.sandboxes.get_mut(&id) {
            known.phase = Phase::Live;
            return Ok(());
        }
        held.note(&Record::Sandbox(id, spec.clone()))?;
        let sandbox = Sandbox::new(spec);
        held.sandboxes.insert(id, sandbox);
        Ok(())
    }

    /// Notes that a sandbox runs.
    pub(crate) fn running(&self, id: InstanceId, since: TimeMs) {
        if let Some(s) = self.lock().sandboxes.get_mut(&id) {
            s.running = Some(since);
        }
    }

    /// The spec of a sandbox, and since when it runs.
    pub(crate) fn get(&self, id: InstanceId) -> Option<(SandboxSpec, Option<TimeMs>)> {
        self.lock()
            .sandboxes
            .get(&id)
            .map(|s| (s.spec.clone(), s.running))
    }

    /// Whether a sandbox runs or is about to.
    pub(crate) fn holds(&self, id: InstanceId) -> bool {
        self.phase(id).is_some_and(Phase::runs)
    }

    /// Ids of all that do.
    pub(crate) fn ids(&self) -> Vec<InstanceId> {
        self.those(Phase::runs)
    }

    /// How many there are.
    pub(crate) fn len(&self) -> u32 {
        u32::try_from(self.lock().sandboxes.len()).unwrap_or(u32::MAX)
    }

    /// Takes an exec in, or finds the one with its id. The flag says whether it is new. Blocking.
    pub(crate) fn add_exec(
        &self,
        id: InstanceId,
        request: &ExecRequest,
        now: TimeMs,
    ) -> io::Result<Option<(bool, watch::Receiver<ExecRecord>)>> {
        let record = ExecRecord {
            request: request.clone(),
            asked: now,
            started: None,
            report: None,
        };
        let mut held = self.lock();
        let Some(sandbox) = held.sandboxes.get(&id) else {
            return Ok(None);
        };
        if let Some(found) = sandbox.execs.get(&request.id) {
            return Ok(Some((false, found.subscribe())));
        }
        held.note(&Record::Exec(id, record.clone()))?;
        let (sender, receiver) = watch::channel(record);
        if let Some(sandbox) = held.sandboxes.get_mut(&id) {
            sandbox.execs.insert(request.id.clone(), sender);
        }
        Ok(Some((true, receiver)))
    }

    /// Watches an exec.
    pub(crate) fn exec(&self, id: InstanceId, exec: &str) -> Option<watch::Receiver<ExecRecord>> {
        self.lock().exec(id, exec).map(watch::Sender::subscribe)
    }

    /// Every exec of a sandbox, oldest first.
    pub(crate) fn execs(&self, id: InstanceId) -> Option<Vec<ExecRecord>> {
        let mut all: Vec<ExecRecord> = self
            .lock()
            .sandboxes
            .get(&id)?
            .execs
            .values()
            .map(|s| s.borrow().clone())
            .collect();
        all.sort_by_key(|r| (r.asked, r.request.id.clone()));
        Some(all)
    }

    /// Notes that an exec runs.
    pub(crate) fn exec_started(&self, id: InstanceId, exec: &str, at: TimeMs) {
        if let Some(sender) = self
            .lock()
            .sandboxes
            .get(&id)
            .and_then(|s| s.execs.get(exec))
        {
            sender.send_modify(|r| r.started = Some(at));
        }
    }

    /// Notes that an exec is over; its record is on disk when this returns. Blocking. With an error only those who wait for it
    /// know; the runtime, which must not forget it then, tells of it again.
    pub(crate) fn exec_over(
        &self,
        id: InstanceId,
        exec: &str,
        report: RunReport,
    ) -> io::Result<()> {
        let mut held = self.lock();
        let Some(sender) = held.exec(id, exec) else {
            return Ok(());
        };
        let record = ExecRecord {
            report: Some(report),
            ..sender.borrow().clone()
        };
        let noted = held.note(&Record::Exec(id, record.clone()));
        if let Some(sandbox) = held.sandboxes.get_mut(&id) {
            sandbox.output.add(&record);
        }
        if let Some(sender) = held.exec(id, exec) {
            sender.send_replace(record);
        }
        noted
    }
}
