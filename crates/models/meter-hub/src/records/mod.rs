//! The meters' journals on the node's disk. All functions block.

mod journal;
mod listing;
mod retention;
mod unrecorded;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::SystemTime;
use std::{fs, io};

use parking_lot::Mutex;
use prism_fs::if_found;
use prism_types::{Id, TimeMs};

use crate::paths::journals_dir;
pub use retention::RecordLimits;

/// A file's time lags behind the clock, and some file systems round it to seconds.
const FILE_TIME_LAG_MS: u64 = 1_000;

/// The records of the model calls that were made on one node. Its methods block.
#[derive(Debug)]
pub struct RecordStore {
    data_dir: PathBuf,
    /// Deleted work that still has the journal of an unrecorded meter.
    partly_removed: Mutex<BTreeSet<Id>>,
}

/// The journals of one job, sandbox, workload or agent.
#[derive(Debug)]
struct WorkDir {
    namespace: String,
    work: Id,
    path: PathBuf,
}

/// One file of a journal.
#[derive(Debug)]
struct Segment {
    meter: Id,
    number: u64,
    path: PathBuf,
}

impl Segment {
    fn new(dir: &Path, meter: Id, number: u64) -> Self {
        let path = dir.join(format!("{meter}.{number}.jsonl"));
        Self {
            meter,
            number,
            path,
        }
    }

    fn list(dir: &Path) -> io::Result<Vec<Self>> {
        let parse = |(name, path): (String, PathBuf)| {
            let (meter, number) = name.strip_suffix(".jsonl")?.split_once('.')?;
            Some(Self {
                meter: meter.parse().ok()?,
                number: number.parse().ok()?,
                path,
            })
        };
        Ok(children(dir)?.into_iter().filter_map(parse).collect())
    }

    /// The time of the last write and the size, or `None` if the file was deleted.
    fn stat(&self) -> io::Result<Option<(TimeMs, u64)>> {
        let Some(metadata) = if_found(self.path.metadata())? else {
            return Ok(None);
        };
        Ok(Some((time_of(metadata.modified()?), metadata.len())))
    }
}

pub(crate) fn time_of(time: SystemTime) -> TimeMs {
    let since = time.duration_since(SystemTime::UNIX_EPOCH);
    TimeMs(u64::try_from(since.unwrap_or_default().as_millis()).unwrap_or(u64::MAX))
}

/// Unlike [`prism_fs::entries`], fails if an existing directory cannot be read.
fn children(dir: &Path) -> io::Result<Vec<(String, PathBuf)>> {
    let mut found = Vec::new();
    for entry in if_found(fs::read_dir(dir))?.into_iter().flatten() {
        let entry = entry?;
        let name = entry.file_name().into_string().ok();
        found.extend(name.map(|name| (name, entry.path())));
    }
    Ok(found)
}

impl RecordStore {
    pub(crate) fn new(data_dir: &Path) -> Self {
        Self {
            data_dir: data_dir.to_owned(),
            partly_removed: Mutex::default(),
        }
    }

    pub(crate) fn data_dir(&self) -> &Path {
        &self.data_dir
    }

    /// The jobs, sandboxes, workloads and agents that have records here.
    ///
    /// # Errors
    /// Fails if a directory cannot be read.
    pub fn works(&self) -> io::Result<Vec<Id>> {
        let dirs = self.work_dirs(None)?;
        Ok(dirs.into_iter().map(|dir| dir.work).collect())
    }

    /// The directories of the given work, or of all.
    fn work_dirs(&self, only: Option<&[Id]>) -> io::Result<Vec<WorkDir>> {
        let mut dirs = Vec::new();
        for (namespace, parent) in children(&journals_dir(&self.data_dir))? {
            let works = match only {
                Some(works) => works.to_vec(),
                None => {
                    let names = children(&parent)?.into_iter();
                    names.filter_map(|(name, _)| name.parse().ok()).collect()
                }
            };
            for work in works {
                let path = parent.join(work.to_string());
                if only.is_none() || path.try_exists()? {
                    dirs.push(WorkDir {
                        namespace: namespace.clone(),
                        work,
                        path,
                    });
                }
            }
        }
        Ok(dirs)
    }
}
