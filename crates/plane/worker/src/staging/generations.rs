//! Stores the generations of managed volumes beside their files, so that the leader can tell when
//! a disk has gone back in time. Blocking.

use std::collections::BTreeMap;
use std::{fs, io};

use prism_protocol::NodeError;
use prism_types::{Reason, Rejection};

use super::volumes;
use crate::Config;
use crate::service::data::io_rejection;
use crate::session::WorkerShared;

/// The file that a move, restore or import writes.
pub(crate) const COPY_FILE: &str = "generation";
/// The file that each backup updates before it starts.
pub(crate) const BACKUP_FILE: &str = "backup-generation";

/// The generations of the volumes that have one, by key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Generations {
    pub(crate) copies: BTreeMap<String, u64>,
    pub(crate) backups: BTreeMap<String, u64>,
}

pub(crate) fn read(config: &Config, key: &str, file: &str) -> io::Result<Option<u64>> {
    let text = prism_fs::if_found(fs::read_to_string(volumes::dir(config, key)?.join(file)))?;
    Ok(text.and_then(|it| it.trim().parse().ok()))
}

/// An I/O error does not show that a volume is older, so its generation stays as in `before`.
pub(super) fn scan<'a>(
    config: &Config,
    keys: impl Iterator<Item = &'a String> + Clone,
    before: &Generations,
) -> Generations {
    let read_all = |file: &str, before: &BTreeMap<String, u64>| {
        let found = keys.clone().filter_map(|key| {
            let generation = read(config, key, file).unwrap_or_else(|_| before.get(key).copied());
            Some((key.clone(), generation.filter(|it| *it > 0)?))
        });
        found.collect()
    };
    Generations {
        copies: read_all(COPY_FILE, &before.copies),
        backups: read_all(BACKUP_FILE, &before.backups),
    }
}

/// See [`prism_protocol::rpc::SetBackupGeneration`].
pub(crate) fn set_for_backup(
    shared: &WorkerShared,
    key: &str,
    known: u64,
    generation: u64,
) -> Result<(), NodeError> {
    let config = &shared.config;
    let stored = read(config, key, BACKUP_FILE).map_err(io_rejection)?;
    let result = match stored.unwrap_or(0) {
        stored if stored < known => Err(Rejection::new(
            Reason::Conflict,
            "the volume's files are missing or went back in time; see `prismctl volume ls`",
        )),
        stored => volumes::dir(config, key)
            .and_then(|dir| {
                let text = stored.max(generation).to_string();
                prism_fs::replace(&dir.join(BACKUP_FILE), text.as_bytes())
            })
            .map_err(|error| Rejection::new(Reason::Pressure, error.to_string())),
    };
    shared.offers_changed.notify_one();
    result
}
