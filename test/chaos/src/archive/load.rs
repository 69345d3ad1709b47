//! Writes, backs up and restores the archive volume.

use std::fs;
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use prism_api::{BackupView, OperationStatus, VolumeOperationView, routes};
use prism_client::ClientError;
use prism_types::Reason;
use serde_json::{Value, json};

use super::{FileContents, RestoreOutcome, RestoreTrial, files_of, version_of};
use crate::backups::REPOSITORY;
use crate::cluster_client::{ClusterAccess, ClusterClient};
use crate::operator::{Operator, eventually};

pub const VOLUME: &str = "archive";
/// Each namespace has its own files in a repository, so damage to these spares the database's backups.
pub const NAMESPACE: &str = "archive";
/// Behind NAT, and never the database's node.
const NODE: &str = "w4";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// A backup whose contents are known.
#[derive(Debug)]
pub struct KnownBackup {
    pub id: String,
    pub version: u64,
}

#[derive(Debug)]
pub struct ArchiveLoad {
    operator: Operator,
    pub client: ClusterClient,
    versions: AtomicU64,
    restores: AtomicU64,
    failed_restores: AtomicU64,
}

impl ArchiveLoad {
    pub fn deploy(access: &ClusterAccess) -> Result<Self> {
        let load = Self {
            operator: Operator::new(access),
            client: ClusterClient::with_timeout(access, REQUEST_TIMEOUT)?,
            versions: AtomicU64::new(0),
            restores: AtomicU64::new(0),
            failed_restores: AtomicU64::new(0),
        };
        load.operator.run(&["namespace", "create", NAMESPACE])?;
        load.back_up_next_version()?;
        Ok(load)
    }

    /// Repeats a subcommand of `prismctl volume` until it succeeds.
    pub fn volume(&self, args: &[&str]) -> Result<()> {
        let prefix = ["--namespace", NAMESPACE, "volume"];
        self.operator.retry(&[&prefix, args].concat())
    }

    fn tar(&self, args: &[&str]) -> Result<()> {
        let mut command = Command::new("tar");
        command.args(args).current_dir(self.operator.place.work());
        ensure!(command.status()?.success(), "tar {args:?} failed");
        Ok(())
    }

    /// Replaces the volume's files with the next version, and returns its number.
    pub fn write(&self) -> Result<u64> {
        let version = self.versions.fetch_add(1, Ordering::Relaxed);
        for (name, content) in files_of(version) {
            self.operator.place.write(&format!("in/{name}"), content);
        }
        self.tar(&["-cf", "in.tar", "-C", "in", "."])?;
        self.volume(&["import", VOLUME, "in.tar", "--node", NODE])?;
        Ok(version)
    }

    fn read(&self) -> Result<FileContents> {
        self.volume(&["export", VOLUME, "out.tar"])?;
        let directory = self.operator.place.work().join("out");
        fs::create_dir(&directory)?;
        self.tar(&["-xf", "out.tar", "-C", "out"])?;
        let mut files = FileContents::new();
        for entry in fs::read_dir(&directory)? {
            let entry = entry?;
            let content = String::from_utf8_lossy(&fs::read(entry.path())?).into_owned();
            files.insert(entry.file_name().to_string_lossy().into_owned(), content);
        }
        fs::remove_dir_all(directory)?;
        Ok(files)
    }

    pub fn request_backup(&self, repository: &str) -> Result<VolumeOperationView> {
        let request = routes::VolumeBackup
            .at(VOLUME)
            .query("namespace", NAMESPACE);
        self.client
            .call(request.any_json(&json!({"repository": repository})))
    }

    /// Waits for an operation to end, with or without success.
    fn wait(&self, operation: &VolumeOperationView) -> Result<VolumeOperationView> {
        eventually(&format!("the {}", operation.description), || {
            let request = routes::VolumeOperationGet.at(operation.id.to_string());
            let view = self.client.call(request)?;
            ensure!(view.status.is_final(), "{view:?}");
            Ok(view)
        })
    }

    /// Waits for a backup of this version, which must complete.
    pub fn wait_for_backup(
        &self,
        operation: &VolumeOperationView,
        version: u64,
    ) -> Result<KnownBackup> {
        let view = self.wait(operation)?;
        let backup = view.backups.first();
        let backup = backup.filter(|_| view.status == OperationStatus::Completed);
        let backup = backup.with_context(|| format!("the backup failed: {:?}", view.message))?;
        Ok(KnownBackup {
            id: backup.id.clone(),
            version,
        })
    }

    pub fn back_up_next_version(&self) -> Result<KnownBackup> {
        let version = self.write()?;
        eventually("a backup of the archive", || {
            self.wait_for_backup(&self.request_backup(REPOSITORY)?, version)
        })
    }

    /// Lists the backups, newest first.
    pub fn backups(&self) -> Result<Vec<BackupView>> {
        eventually("the archive's backups", || {
            let request = routes::BackupList.query("namespace", NAMESPACE);
            self.client.list(request.query("volume", VOLUME))
        })
    }

    /// Returns the message of a failure that is due to the backup. Other failures are errors.
    fn try_restore(&self, id: Option<&str>) -> Result<Option<String>> {
        let request = routes::VolumeRestore
            .at(VOLUME)
            .query("namespace", NAMESPACE);
        let (reason, message) = match self.client.call(request.any_json(&json!({"backup": id}))) {
            Ok(operation) => match self.wait(&operation)? {
                view if view.status == OperationStatus::Completed => return Ok(None),
                view => (view.reason, view.message.unwrap_or_default()),
            },
            Err(error) => {
                let reason = error.downcast_ref().and_then(ClientError::reason);
                (reason, format!("{error:#}"))
            }
        };
        match reason {
            Some(Reason::Invalid | Reason::NotFound) => Ok(Some(message)),
            _ => bail!(message),
        }
    }

    /// Restores a backup, by default the latest, and reads the volume.
    pub fn restore(&self, id: Option<&str>) -> Result<RestoreOutcome> {
        self.restores.fetch_add(1, Ordering::Relaxed);
        if let Some(message) = eventually("a restore of the archive", || self.try_restore(id))? {
            self.failed_restores.fetch_add(1, Ordering::Relaxed);
            return Ok(RestoreOutcome::Failed(message));
        }
        Ok(version_of(&self.read()?).map_or(RestoreOutcome::Corrupted, RestoreOutcome::Version))
    }

    /// Checks that a new backup is intact, and that a restore without an ID returns its files.
    pub fn check_latest(&self, backup: &KnownBackup) -> Result<()> {
        let listed = self.backups()?.into_iter().find(|it| it.id == backup.id);
        let listed = listed.with_context(|| format!("{backup:?} is not listed"))?;
        let trial = RestoreTrial {
            version: Some(backup.version),
            is_new: true,
            is_marked: listed.damaged == Some(true),
            outcome: self.restore(None)?,
        };
        trial.check().with_context(|| format!("{backup:?}"))
    }

    /// Checks that a new backup can be written and restored, and that no earlier one counts as the latest.
    pub fn check_round_trip(&self) -> Result<()> {
        self.check_latest(&self.back_up_next_version()?)
    }

    pub fn report(&self) -> Value {
        json!({
            "versions": self.versions.load(Ordering::Relaxed),
            "restores": self.restores.load(Ordering::Relaxed),
            "restores_of_damaged_backups": self.failed_restores.load(Ordering::Relaxed),
        })
    }
}
