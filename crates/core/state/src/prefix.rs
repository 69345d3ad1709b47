//! Derives the lists of key prefixes from the areas' declarations. Numbers in keys, as in `tasks/01J…/0000002a`,
//! have a fixed width so that keys sort numerically.

use crate::access::key::owner;
use crate::area::AREAS;
use crate::cluster::key::node;
use crate::jobs::key::{job, spec, sweep};
use crate::workloads::key::workload;
use crate::{State, Subject};

const LOADED: u8 = 1;
const BACKED_UP: u8 = 2;
const STAGED: u8 = 4;
const ON_DEMAND: u8 = 8;

/// The key prefixes of everything in a backup, sorted.
pub const BACKUP_PREFIXES: &[&str] = &select::<{ count(BACKED_UP) }>(BACKED_UP);

/// The backup prefixes that an empty cluster has no keys under. An interrupted restore leaves only such keys.
pub const RESTORED_FIRST: &[&str] = &select::<{ count(STAGED) }>(STAGED);

impl State {
    /// The key prefixes that [`State::load`] needs. Other keys may be left out.
    pub const LOAD_PREFIXES: &[&str] = &select::<{ count(LOADED) }>(LOADED);
}

/// The start of the keys of one kind of record, and how loads and backups treat that kind.
pub(crate) struct Prefix {
    text: &'static str,
    flags: u8,
}

impl Prefix {
    /// Records that belong to this cluster only, and are left out of backups.
    pub const fn local(text: &'static str) -> Self {
        Self {
            text,
            flags: LOADED,
        }
    }

    /// Records that a restore writes in its final commit.
    pub const fn backed_up(text: &'static str) -> Self {
        Self {
            text,
            flags: LOADED | BACKED_UP,
        }
    }

    /// Records that a restore writes in advance; see [`RESTORED_FIRST`].
    pub const fn staged(text: &'static str) -> Self {
        Self {
            text,
            flags: LOADED | BACKED_UP | STAGED,
        }
    }

    /// Leaves the values in the store instead of loading them.
    pub const fn store_only(mut self) -> Self {
        self.flags &= !LOADED;
        self
    }

    /// Leaves the values in the store, where the state reads them when it needs them.
    pub const fn read_on_demand(mut self) -> Self {
        self.flags = (self.flags & !LOADED) | ON_DEMAND;
        self
    }

    /// Whether [`State::load`] keeps such records if it is given them.
    pub fn is_loaded(&self) -> bool {
        self.flags & (LOADED | ON_DEMAND) != 0
    }

    /// The prefix without its slash.
    pub fn kind(&self) -> &'static str {
        self.text.strip_suffix('/').unwrap_or(self.text)
    }
}

/// The prefix at `index` among those with `flag`.
const fn nth(flag: u8, mut index: usize) -> Option<&'static str> {
    let mut remaining = AREAS;
    while let [area, rest @ ..] = remaining {
        let mut prefixes = area.1;
        while let [prefix, rest @ ..] = prefixes {
            if prefix.flags & flag != 0 {
                if index == 0 {
                    return Some(prefix.text);
                }
                index -= 1;
            }
            prefixes = rest;
        }
        remaining = rest;
    }
    None
}

const fn count(flag: u8) -> usize {
    let mut count = 0;
    while nth(flag, count).is_some() {
        count += 1;
    }
    count
}

/// Sorts the prefixes with `flag`, so that scanning them yields keys in order.
const fn select<const N: usize>(flag: u8) -> [&'static str; N] {
    let mut sorted = [""; N];
    let mut len = 0;
    while let Some(text) = nth(flag, len) {
        let mut at = len;
        while at > 0 && is_before(text.as_bytes(), sorted[at - 1].as_bytes()) {
            sorted[at] = sorted[at - 1];
            at -= 1;
        }
        sorted[at] = text;
        len += 1;
    }
    sorted
}

const fn is_before(left: &[u8], right: &[u8]) -> bool {
    match (left, right) {
        ([a, left @ ..], [b, right @ ..]) => *a < *b || *a == *b && is_before(left, right),
        _ => !right.is_empty(),
    }
}

/// The key prefixes from which [`crate::State::load`] rebuilds one job, node or workload, without its placements.
/// The first is the key of the record itself. Other subjects have none.
pub fn record_prefixes(subject: &Subject) -> Vec<String> {
    match *subject {
        Subject::Job(id) => vec![
            job(id),
            spec(id),
            owner(id.0),
            sweep(id),
            format!("tasks/{id}/"),
        ],
        Subject::Node(id) => vec![node(id)],
        Subject::Workload(id) => vec![workload(id), format!("revisions/{id}/")],
        _ => Vec::new(),
    }
}

/// Like [`record_prefixes`], for a job that is cold. At any revision, a job has one form or the other.
pub fn cold_record_prefixes(subject: &Subject) -> Vec<String> {
    match *subject {
        Subject::Job(id) => vec![crate::cold_job_key(id), crate::cold::work::record_key(id.0)],
        _ => Vec::new(),
    }
}
