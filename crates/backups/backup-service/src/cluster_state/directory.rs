//! The cluster's data as a directory, for backups to a repository. Immutable objects have their own
//! files, so that a later backup reads and stores only the new ones.
//!
//! ```text
//! state.prism               a backup file without objects
//! keys                      the keys of the secrets, concatenated
//! agents/NAMESPACE/ID       agent data
//! images/SHA256             blobs of built images
//! uploads/NAMESPACE/SHA256  uploaded files and their manifests
//! ```

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufWriter};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use prism_control::restore::{RestoreOutcome, invalid};
use prism_control::{Control, Digests, ReadMode, key_ids, live_roots, retained_inputs};
use prism_protocol::{DataCall, RedactedBytes};
use prism_secret_cipher::SealingKey;
use prism_spec::ContentRange;
use prism_state::{Origin, State};
use prism_state_file::{BackupHeader, Writer};
use prism_types::{Name, Rejection};
use tokio::runtime::Handle;

use super::file::{copy, read_failed, write_failed};
use super::space::BackupSpace;
use super::{agent_directory, images, load, programs};

const STATE: &str = "state.prism";

/// The result of [`back_up`].
#[derive(Debug, Default)]
pub(crate) struct DirectoryBackup {
    /// The images that the state refers to.
    pub images: BTreeSet<String>,
    /// Describes the data that was unavailable.
    pub missing: Vec<String>,
}

pub(crate) struct DirectoryRestore {
    dir: PathBuf,
    prepare: PrepareState,
}

/// Brings a private directory up to date. Must run on a blocking thread of the runtime.
///
/// # Errors
/// After a failure the directory may have partial files, and must not be reused.
pub(crate) fn back_up(
    control: &Control,
    dir: &Path,
    space: &BackupSpace,
) -> Result<DirectoryBackup, Rejection> {
    let (runtime, blobs) = (Handle::current(), control.blobs());
    let suspension = runtime.block_on(blobs.suspend_collection());
    let read = control.read(|s| {
        (
            control.store().snapshot(),
            s.cluster(),
            live_roots(s),
            inputs(s),
            key_ids(s),
            Vec::from_iter(s.built_images().cloned()),
        )
    });
    let (pin, cluster, roots, inputs, used_keys, images) =
        runtime.block_on(ReadMode::BetweenRounds.scope(read));
    let pin = pin.map_err(|why| read_failed(&why))?;
    let roots = runtime.block_on(control.load_roots(roots))?;
    // This also fails if a cold record was unreadable, and the lists above are incomplete.
    runtime.block_on(control.confirm())?;
    let header = BackupHeader {
        cluster: cluster.unwrap_or_default().to_string(),
        revision: pin.revision.0,
        made_ms: control.now().0,
        prism: env!("CARGO_PKG_VERSION").to_owned(),
    };
    let file = File::create(dir.join(STATE)).map_err(write_failed)?;
    let mut writer =
        Writer::new(BufWriter::new(space.limit(file)), header).map_err(write_failed)?;
    copy(pin, &mut writer)?;
    writer.finish().map_err(write_failed)?;
    let (keys, mut missing) = (runtime.block_on(control.keys_in_use()), Vec::new());
    if !used_keys.is_subset(&keys.iter().map(|it| it.id()).collect()) {
        missing.push("the keys of some secrets".to_owned());
    }
    fs::write(
        dir.join("keys"),
        Vec::from_iter(keys.iter().flat_map(|it| it.0)),
    )
    .map_err(write_failed)?;
    missing.extend(agent_directory::export(
        &blobs,
        &roots,
        &dir.join("agents"),
        space,
    )?);
    drop(suspension);
    let (needed, finished) = inputs;
    let lost = export_uploads(
        control,
        &needed.trees | &finished,
        &dir.join("uploads"),
        space,
    )?;
    missing.extend(
        lost.intersection(&needed.trees)
            .map(|(namespace, _)| format!("some uploaded files of namespace {namespace}")),
    );
    missing.extend(images::export(
        control,
        &images,
        &dir.join("images"),
        space,
    )?);
    missing.dedup();
    Ok(DirectoryBackup {
        images: needed.images,
        missing,
    })
}

/// Restores such a directory. `prepare` edits the backup's state first.
pub(crate) async fn restore(
    control: &Control,
    dir: PathBuf,
    prepare: PrepareState,
    origin: Option<Origin>,
) -> Result<RestoreOutcome, Rejection> {
    let file = File::open(dir.join(STATE)).map_err(invalid)?;
    let directory = DirectoryRestore { dir, prepare };
    load::restore(control, Box::new(file), origin, Some(directory)).await
}

/// Runs on a blocking thread, once the keys of the secrets are stored.
type PrepareState = Box<dyn FnOnce(&mut State) -> Result<(), Rejection> + Send>;

/// The inputs of work that can still run, and the trees of finished jobs.
fn inputs(state: &State) -> (prism_protocol::RetainedInputs, Digests) {
    let mut needed = retained_inputs(state);
    for spec in state.active_jobs().map(|job| job.spec()) {
        let trees = spec.project.trees.iter();
        (needed.trees).extend(trees.map(|it| (spec.namespace.clone(), it.sha256.clone())));
    }
    needed.images.extend(state.job_image_names());
    (needed, state.finished_job_trees())
}

pub(crate) fn list(dir: &Path) -> io::Result<Vec<(String, PathBuf)>> {
    if !dir.try_exists()? {
        return Ok(Vec::new());
    }
    fs::read_dir(dir)?
        .map(|entry| entry.map(|it| (it.file_name().to_string_lossy().into_owned(), it.path())))
        .collect()
}

fn remove_others(root: &Path, kept: &BTreeSet<PathBuf>) -> io::Result<()> {
    for (_, dir) in list(root)? {
        list(&dir)?
            .into_iter()
            .filter(|it| !kept.contains(&it.1))
            .try_for_each(|it| fs::remove_file(it.1))?;
    }
    Ok(())
}

/// Returns the trees that are unavailable.
fn export_uploads(
    control: &Control,
    trees: Digests,
    root: &Path,
    space: &BackupSpace,
) -> Result<Digests, Rejection> {
    let (mut kept, mut missing) = (BTreeSet::new(), Digests::new());
    for (namespace, tree) in trees {
        let mut files = match programs::contents(control, &namespace, &tree) {
            Ok(files) => files,
            Err(error) if error.retryable => return Err(error),
            Err(_) => {
                missing.insert((namespace, tree));
                continue;
            }
        };
        let dir = root.join(namespace.as_str());
        fs::create_dir_all(&dir).map_err(write_failed)?;
        files.retain(|(digest, _)| kept.insert(dir.join(digest)) && !dir.join(digest).exists());
        for batch in ContentRange::batches(
            files
                .iter()
                .map(|(digest, size)| ContentRange::rest(digest, *size, 0)),
        ) {
            let mut data = programs::read(control, &namespace, &batch)?.0;
            space.admit(data.len()).map_err(write_failed)?;
            for piece in &batch {
                let file = File::options()
                    .write(true)
                    .create(true)
                    .truncate(false)
                    .open(dir.join(&piece.sha256));
                file.and_then(|it| {
                    it.write_all_at(&data.split_to(piece.length as usize), piece.offset)
                })
                .map_err(write_failed)?;
            }
        }
    }
    remove_others(root, &kept).map_err(write_failed)?;
    Ok(missing)
}

impl DirectoryRestore {
    /// Stores the keys and objects, and returns the digests of the uploads. Blocking.
    pub(crate) fn import(self, control: &Control, state: &mut State) -> Result<Digests, Rejection> {
        let runtime = Handle::current();
        for bytes in fs::read(self.dir.join("keys"))
            .map_err(invalid)?
            .chunks(size_of::<SealingKey>())
        {
            let key = SealingKey(bytes.try_into().map_err(invalid)?);
            if runtime.block_on(control.replicate_key(&key)) == 0 {
                return Err(invalid(
                    "the server could not store the keys of its secrets",
                ));
            }
        }
        agent_directory::import(&control.blobs(), &self.dir.join("agents"))?;
        let mut digests = Digests::new();
        for (namespace, dir) in list(&self.dir.join("uploads")).map_err(invalid)? {
            let namespace: Name = namespace.parse().map_err(invalid)?;
            let mut files = Vec::new();
            for (digest, path) in list(&dir).map_err(invalid)? {
                files.push(ContentRange::rest(
                    &digest,
                    path.metadata().map_err(invalid)?.len(),
                    0,
                ));
                digests.insert((namespace.clone(), digest));
            }
            for batch in ContentRange::batches(files) {
                let data = RedactedBytes(read_pieces(&dir, &batch).map_err(invalid)?.into());
                programs::call(control, DataCall::Write(namespace.clone(), batch, data))?;
            }
        }
        images::import(control, state, &self.dir.join("images"))?;
        (self.prepare)(state)?;
        Ok(digests)
    }
}

pub(crate) fn read_pieces(dir: &Path, pieces: &[ContentRange]) -> io::Result<Vec<u8>> {
    let mut data = Vec::new();
    for piece in pieces {
        let start = data.len();
        data.resize(start + piece.length as usize, 0);
        File::open(dir.join(&piece.sha256))?.read_exact_at(&mut data[start..], piece.offset)?;
    }
    Ok(data)
}
