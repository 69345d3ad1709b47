//! Empties a server whose database is damaged, so that the leader sends it the state again.
//!
//! The server keeps its vote. It discards its log, so it also records where that log ended. Until
//! it has applied that much again, it starts no election and votes for no candidate with an older
//! log. The old files stay in `damaged/` until then.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Once};

use openraft::vote::RaftLeaderId;
use parking_lot::Mutex;
use prism_failpoints::point;
use prism_store_disk::DatabaseHome;

use crate::OpenError;
use crate::disk::{Disk, REBUILD, SNAPSHOT_FILE, TailFile, decode_with_crc, encode_with_crc};
use crate::log::{Log, create_first_segment};
use crate::raft::{LeaderId, LogId, Membership, Raft};

/// The finding of a running server, for its next start.
const DAMAGE_FILE: &str = "damage";
/// Holds the [`RebuildTarget`]. It is in the store while files are moved, and then joins them.
const TARGET_FILE: &str = "rebuild";
const OLD_FILES_DIR: &str = "damaged";

/// Whether other voters can supply the state.
pub(crate) fn has_peers(membership: &Membership, server: u64) -> bool {
    membership.membership().voter_ids().any(|id| id != server)
}

pub(crate) fn record_damage(disk: &Disk, why: &str) {
    disk.replace_with(&REBUILD, &disk.path(DAMAGE_FILE), why.as_bytes());
}

/// The damage that this server found while it last ran.
pub(crate) fn recorded_damage(disk: &Disk) -> Option<String> {
    fs::read_to_string(disk.path(DAMAGE_FILE)).ok()
}

pub(crate) fn forget_damage(disk: &Disk) -> Result<(), OpenError> {
    let path = disk.path(DAMAGE_FILE);
    unless_missing(fs::remove_file(&path)).map_err(OpenError::io("remove", &path))
}

fn unless_missing(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|e| (e.kind() == ErrorKind::NotFound).then_some(()).ok_or(e))
}

#[derive(Clone, Copy, Debug)]
struct RebuildTarget {
    /// The last entry of the old log.
    last: LogId,
    /// Whether a candidate needs that entry. Of two voters, the other has every committed entry.
    is_required: bool,
}

impl RebuildTarget {
    fn read(dir: &Path) -> Result<Option<Self>, OpenError> {
        let path = dir.join(TARGET_FILE);
        let bytes = match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            read => read.map_err(OpenError::io("read", &path))?,
        };
        let [term, node, index, is_required] = decode_with_crc(&bytes)
            .ok_or_else(|| OpenError::corrupt(&path, 0, "its checksum does not match"))?;
        let leader_id = LeaderId::new(term, node);
        let (last, is_required) = (LogId { leader_id, index }, is_required != 0);
        Ok(Some(Self { last, is_required }))
    }

    fn write(self, disk: &Disk) {
        let LogId { leader_id, index } = self.last;
        let is_required = u64::from(self.is_required);
        let bytes = encode_with_crc(&[leader_id.term, leader_id.node_id, index, is_required]);
        disk.replace_with(&REBUILD, &disk.path(TARGET_FILE), &bytes);
    }
}

/// Commits to a rebuild, which [`RebuildProgress::open`] performs. The log must be stopped.
pub(crate) fn start(disk: &Disk, last: LogId, membership: &Membership) -> Result<(), OpenError> {
    let voters = membership.membership().get_joint_config();
    let is_required = !matches!(&voters[..], [only] if only.len() == 2);
    let unfinished = RebuildTarget::read(&disk.path(OLD_FILES_DIR))?;
    let unfinished = unfinished.filter(|it| it.last > last);
    (unfinished.unwrap_or(RebuildTarget { last, is_required })).write(disk);
    Ok(())
}

/// Moves the state aside and creates an empty log. It can be repeated after a crash at any point.
fn empty_store(disk: &Disk, home: &DatabaseHome) -> Result<(), OpenError> {
    let aside = disk.path(OLD_FILES_DIR);
    if aside.join(TARGET_FILE).exists() {
        fs::remove_dir_all(&aside).map_err(OpenError::io("remove", &aside))?;
    }
    fs::create_dir_all(&aside).map_err(OpenError::io("create", &aside))?;
    let state = [SNAPSHOT_FILE, "log", "tail"].map(|name| disk.path(name));
    for path in state.into_iter().chain(home.databases()) {
        let target = aside.join(path.file_name().unwrap_or_default());
        let moved = point!("raft.rebuild.before_move").and_then(|()| match target.exists() {
            // An earlier attempt has moved the original.
            true if path.is_dir() => fs::remove_dir_all(&path),
            true => fs::remove_file(&path),
            false => fs::rename(&path, &target),
        });
        unless_missing(moved).map_err(OpenError::io("move", &path))?;
    }
    forget_damage(disk)?;
    disk.sync_dir(&aside);
    let log = disk.log_dir();
    fs::create_dir(&log).map_err(OpenError::io("create", &log))?;
    create_first_segment(disk, &disk.path("format"))?;
    TailFile::create(disk);
    let marker = disk.path(TARGET_FILE);
    point!("raft.rebuild.before_finish")
        .and_then(|()| fs::rename(&marker, aside.join(TARGET_FILE)))
        .map_err(OpenError::io("move", &marker))?;
    disk.sync_dir(&aside);
    disk.sync_dir(&home.dir);
    Ok(())
}

/// The progress of this server's rebuild, if it has one.
#[derive(Debug)]
pub(crate) struct RebuildProgress {
    aside: PathBuf,
    target: Mutex<Option<RebuildTarget>>,
    refusal_logged: Once,
}

impl RebuildProgress {
    pub fn open(disk: &Disk, home: &DatabaseHome) -> Result<Arc<Self>, OpenError> {
        if disk.path(TARGET_FILE).exists() {
            empty_store(disk, home)?;
        }
        let aside = disk.path(OLD_FILES_DIR);
        let target = RebuildTarget::read(&aside)?;
        if target.is_none() {
            unless_missing(fs::remove_dir_all(&aside)).map_err(OpenError::io("remove", &aside))?;
        }
        Ok(Arc::new(Self {
            aside,
            target: Mutex::new(target),
            refusal_logged: Once::new(),
        }))
    }

    pub fn is_active(&self) -> bool {
        self.target.lock().is_some()
    }

    /// The entry that a candidate needs for this server's vote. It may be uncommitted, so other
    /// servers must not learn of it.
    pub fn required_entry(&self) -> Option<LogId> {
        let target = *self.target.lock();
        target.filter(|it| it.is_required).map(|it| it.last)
    }

    /// Logs once why a candidate whose log ends at `last` gets no vote, if this rebuild is the reason.
    pub fn explain_refusal(&self, last: Option<LogId>) {
        if let Some(required) = self.required_entry().filter(|it| last < Some(*it)) {
            self.refusal_logged.call_once(|| {
                tracing::warn!(
                    "this server is rebuilding its store, and votes only for a server that has log entry {}; if the cluster has no leader, start the servers that are down",
                    required.index
                );
            });
        }
    }

    /// Ends the rebuild once this server has caught up.
    pub async fn finish(self: Arc<Self>, raft: Raft, log: Log) {
        let Some(target) = *self.target.lock() else {
            return;
        };
        let wait = raft.wait(None);
        let caught_up = wait.metrics(|it| it.last_applied >= Some(target.last), "the rebuild");
        if caught_up.await.is_err() {
            return;
        }
        let finish = move || {
            if log.wait_until_written() {
                tracing::info!("the store has been rebuilt from the other servers");
                // The next start removes the files that remain.
                let _ = fs::remove_dir_all(&self.aside);
                *self.target.lock() = None;
            }
        };
        let _ = prism_spawn::blocking(finish).await;
    }
}
