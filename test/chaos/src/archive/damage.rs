//! Damages a file of the repository, checks what Prism makes of it, and repairs the repository as the manual says.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use prism_api::{RepositoryCheckView, routes};
use prism_e2e::chaos::Random;

use super::load::NAMESPACE;
use super::{ArchiveLoad, KnownBackup, RestoreOutcome, RestoreTrial, VOLUME};
use crate::backups::REPOSITORY;
use crate::health;
use crate::operator::eventually;
use crate::site::TestCluster;
use crate::soak::SoakLoad;

const SECTOR_BYTES: usize = 512;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DamagedFile {
    /// The pack that every backup needs.
    SharedPack,
    /// A pack of a recent backup.
    NewPack,
    Index,
    Snapshot,
}

#[derive(Clone, Copy, Debug)]
enum DamageKind {
    BadSector,
    Truncated,
    Deleted,
}

const CASES: [(DamagedFile, DamageKind); 8] = [
    (DamagedFile::SharedPack, DamageKind::BadSector),
    (DamagedFile::SharedPack, DamageKind::Truncated),
    (DamagedFile::SharedPack, DamageKind::Deleted),
    (DamagedFile::NewPack, DamageKind::BadSector),
    (DamagedFile::NewPack, DamageKind::Truncated),
    (DamagedFile::NewPack, DamageKind::Deleted),
    (DamagedFile::Index, DamageKind::BadSector),
    (DamagedFile::Snapshot, DamageKind::BadSector),
];

impl DamagedFile {
    const fn directory(self) -> &'static str {
        match self {
            Self::SharedPack | Self::NewPack => "data",
            Self::Index => "index",
            Self::Snapshot => "snapshots",
        }
    }
}

impl DamageKind {
    /// Damages the file, and returns its earlier content.
    fn apply(self, file: &Path, random: &mut Random) -> Result<Vec<u8>> {
        let intact = fs::read(file)?;
        let offset = random.below(intact.len() as u64) as usize;
        let mut bytes = intact.clone();
        match self {
            Self::BadSector => {
                let sector = bytes[offset..].iter_mut().take(SECTOR_BYTES);
                sector.for_each(|byte| *byte = !*byte);
                fs::write(file, bytes)?;
            }
            Self::Truncated => fs::write(file, &bytes[..offset])?,
            Self::Deleted => fs::remove_file(file)?,
        }
        Ok(intact)
    }
}

/// The finished files below a directory, which are named after their SHA-256.
fn stored_files(directory: &Path) -> BTreeSet<PathBuf> {
    let mut files = BTreeSet::new();
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        match entry.path() {
            path if path.is_dir() => files.extend(stored_files(&path)),
            path if entry.file_name().len() == 64 => drop(files.insert(path)),
            _ => {}
        }
    }
    files
}

/// Returns a description of the damage.
pub fn damage_repository(
    site: &TestCluster,
    soak: &SoakLoad,
    random: &mut Random,
) -> Result<String> {
    let archive = &soak.archive;
    let (target, damage) = *random.choose(&CASES);
    let root = Path::new(&soak.backups.directory).join("namespaces");
    let directory = root.join(NAMESPACE).join(target.directory());
    let earlier = stored_files(&directory);
    let known = [
        archive.back_up_next_version()?,
        archive.back_up_next_version()?,
    ];
    let mut files = Vec::from_iter(stored_files(&directory));
    if target == DamagedFile::SharedPack {
        let size = |file: &PathBuf| fs::metadata(file).map_or(0, |it| it.len());
        files = Vec::from_iter(files.into_iter().max_by_key(size));
    } else {
        files.retain(|file| !earlier.contains(file));
    }
    ensure!(!files.is_empty(), "the backups wrote no {target:?}");
    let file = random.choose(&files);
    let intact = damage.apply(file, random)?;
    let description = format!("{target:?} ({damage:?})");

    let is_restore_first = random.below(2) == 0;
    let marked = check_detection(site, archive, file, &known, is_restore_first)
        .with_context(|| format!("{description}: {}", file.display()))?;
    // Prism replaces damaged packs by itself, but no other files.
    if matches!(target, DamagedFile::Index | DamagedFile::Snapshot) && file.exists() {
        fs::write(file, intact)?;
    }
    remove_damaged_backups(archive).with_context(|| description.clone())?;
    Ok(format!("{description}, {marked} backups marked,"))
}

/// Lets a restore or a check find the damage, then tries the backups. Returns how many were marked.
fn check_detection(
    site: &TestCluster,
    archive: &ArchiveLoad,
    file: &Path,
    known: &[KnownBackup; 2],
    is_restore_first: bool,
) -> Result<usize> {
    if is_restore_first && let RestoreOutcome::Failed(_) = archive.restore(Some(&known[1].id))? {
        archive
            .check_round_trip()
            .context("after a restore found the damage")?;
    }
    let findings = check_repository(archive)?;
    ensure!(
        !is_clean(&findings) || !file.exists(),
        "the check did not notice the damaged file"
    );
    let marked = try_earlier_backups(archive, known)?;
    health::wait_until_explained(site)?;
    archive
        .check_round_trip()
        .context("after a check found the damage")?;
    Ok(marked)
}

/// Restores the oldest backup and those since `known`. Returns the number of marked backups.
fn try_earlier_backups(archive: &ArchiveLoad, known: &[KnownBackup; 2]) -> Result<usize> {
    let all = archive.backups()?;
    let first = all.iter().position(|it| it.id == known[0].id);
    let (recent, older) = all.split_at(first.context("a recent backup is not listed")? + 1);
    for backup in recent.iter().chain(older.last()) {
        let id = &backup.id;
        let trial = RestoreTrial {
            version: known.iter().find(|it| it.id == *id).map(|it| it.version),
            is_new: false,
            is_marked: backup.damaged == Some(true),
            outcome: archive.restore(Some(id))?,
        };
        // Retention may have deleted the backup in the meantime.
        if archive.backups()?.iter().any(|it| it.id == *id) {
            trial.check().with_context(|| format!("{backup:?}"))?;
        }
    }
    Ok(all.iter().filter(|it| it.damaged == Some(true)).count())
}

/// Deletes the backups that remain damaged, and waits for a check without findings.
fn remove_damaged_backups(archive: &ArchiveLoad) -> Result<()> {
    eventually("the repository to be intact again", || {
        let findings = check_repository(archive)?;
        for backup in archive.backups()? {
            if backup.damaged == Some(true) {
                let request = routes::VolumeBackupDelete.at(VOLUME).at(backup.id);
                archive
                    .client
                    .request(0, request.query("namespace", NAMESPACE))?;
            }
        }
        ensure!(is_clean(&findings), "{findings:?}");
        Ok(())
    })
}

fn is_clean(findings: &RepositoryCheckView) -> bool {
    findings.damaged_files == 0 && findings.damaged_backups == 0 && findings.problems.is_empty()
}

fn check_repository(archive: &ArchiveLoad) -> Result<RepositoryCheckView> {
    let client = &archive.client;
    eventually("a check to start", || {
        client.call(routes::RepositoryCheck.at(REPOSITORY))
    })?;
    eventually("the check to finish", || {
        let mut all = client.list(routes::RepositoryList)?.into_iter();
        let check = all.find(|it| it.name.as_str() == REPOSITORY);
        let check = check.and_then(|it| it.check).context("it is not listed")?;
        ensure!(!check.pending, "{check:?}");
        Ok(check)
    })
}
