//! Marks the meters whose final totals the leader has not committed. Each has an empty file, so a
//! new daemon finds them without visiting the journals of all others.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::PathBuf;

use prism_fs::if_found;
use prism_meter::MeterIdentity;
use prism_types::{Id, Name};

use super::journal::read_state;
use super::{RecordStore, children};
use crate::meter_state::MeterState;
use crate::paths::{journal_dir, unrecorded_dir};

struct MeterMarker {
    meter: Id,
    journal_dir: PathBuf,
    path: PathBuf,
}

impl RecordStore {
    fn marker_path(&self, identity: &MeterIdentity) -> PathBuf {
        let (meter, work, namespace) = (identity.meter, identity.work, &identity.namespace);
        unrecorded_dir(&self.data_dir).join(format!("{meter}.{work}.{namespace}"))
    }

    fn markers(&self) -> io::Result<Vec<MeterMarker>> {
        let parse = |(name, path): (String, PathBuf)| {
            let (meter, rest) = name.split_once('.')?;
            let (work, namespace) = rest.split_once('.')?;
            let namespace: Name = namespace.parse().ok()?;
            Some(MeterMarker {
                meter: meter.parse().ok()?,
                journal_dir: journal_dir(&self.data_dir, &namespace, work.parse().ok()?),
                path,
            })
        };
        let names = children(&unrecorded_dir(&self.data_dir))?;
        Ok(names.into_iter().filter_map(parse).collect())
    }

    pub(crate) fn mark_unrecorded(&self, identity: &MeterIdentity) -> io::Result<()> {
        prism_fs::private_dir(&unrecorded_dir(&self.data_dir))?;
        File::create(self.marker_path(identity)).map(drop)
    }

    pub(crate) fn mark_recorded(&self, meters: &[MeterIdentity]) -> io::Result<()> {
        for identity in meters {
            if_found(fs::remove_file(self.marker_path(identity)))?;
        }
        if_found(prism_fs::sync(unrecorded_dir(&self.data_dir)))?;
        let mut works = Vec::from_iter(meters.iter().map(|identity| identity.work));
        works.retain(|work| self.partly_removed.lock().remove(work));
        self.remove_works(&works)
    }

    pub(super) fn unrecorded_ids(&self) -> io::Result<BTreeSet<Id>> {
        Ok(self.markers()?.iter().map(|it| it.meter).collect())
    }

    /// Reads the unrecorded meters. One that cannot be read stays marked for the next daemon.
    pub(crate) fn unrecorded_meters(&self) -> io::Result<Vec<MeterState>> {
        let mut meters = Vec::new();
        for marker in self.markers()? {
            match read_state(&marker.journal_dir, marker.meter) {
                Ok(Some(state)) => meters.push(state),
                // The meter has made no call. If it is alive, it connects and is marked again.
                Ok(None) => drop(fs::remove_file(marker.path)),
                Err(error) => {
                    let path = marker.journal_dir.display();
                    tracing::error!(%error, %path, "could not read a meter's journal, so its last model calls may not be counted");
                }
            }
        }
        Ok(meters)
    }
}
