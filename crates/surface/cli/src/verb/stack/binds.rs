//! Uploads bind sources and config files, each as one tree.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use prism_api::UploadedTree;
use prism_checkout::DiskFiles;
use prism_spec::Manifest;
use prism_stack::BindInput;
use prism_types::FailureCause;

use super::local_work::blocking;
use crate::exit::Failure;
use crate::output::CliOutput;
use crate::project::{scan, upload};
use crate::server::Server;

pub(super) struct ScannedBind {
    root: String,
    pub(super) file: Option<String>,
    pub(super) manifest: Manifest,
}

impl ScannedBind {
    /// Reads the source at `path`, which is absolute and not a symbolic link.
    pub(super) fn read(path: &Path, out: &CliOutput) -> io::Result<Self> {
        let text = path
            .to_str()
            .ok_or_else(|| io::Error::other("its path is not UTF-8"))?;
        let kind = path.metadata()?.file_type();
        let (root, file) = match text.rsplit_once('/') {
            _ if kind.is_dir() => (text.to_owned(), None),
            Some((parent, name)) if kind.is_file() => (format!("{parent}/"), Some(name.to_owned())),
            _ => return Err(io::Error::other("it is a socket, pipe or device")),
        };
        let skipped = |path: &Path| {
            out.note(&format!(
                "warning: {} is a socket, pipe or device, and is not uploaded",
                path.display()
            ))
        };
        let manifest = scan::bind_source(Path::new(&root), file.as_deref(), skipped)?;
        Ok(Self {
            root,
            file,
            manifest,
        })
    }
}

/// A missing source gets no tree; the server reports it or creates an empty volume.
pub(super) async fn upload_all(
    binds: &[BindInput],
    directory: &DiskFiles,
    server: &Server,
    out: &CliOutput,
) -> Result<BTreeMap<String, UploadedTree>, Failure> {
    let namespace = server
        .target()
        .namespace
        .as_ref()
        .map_or("default", |name| name.as_str());
    let mut trees = BTreeMap::new();
    for bind in binds {
        let Some(path) = directory.resolve(&bind.source)? else {
            continue;
        };
        let subject = format!("{}: cannot upload {}", bind.location, bind.source);
        let unreadable = move |e: io::Error| {
            Failure::file(format!("{subject}: {e}"))
                .next("use a named volume, or an absolute path to mount it from the node")
        };
        let out = out.clone();
        let scanned = blocking(move || ScannedBind::read(&path, &out).map_err(unreadable)).await?;
        let sent = upload::send(
            server,
            namespace,
            &scanned.root,
            &scanned.manifest,
            &BTreeMap::new(),
        )
        .await;
        sent.map_err(|e| match e.has_cause(FailureCause::DigestMismatch) {
            true => e.next(format!("stop the program that writes to {}", bind.source)),
            false => e,
        })?;
        let tree = UploadedTree {
            digest: scanned.manifest.tree_at("").sha256,
            file: scanned.file,
        };
        trees.insert(bind.source.clone(), tree);
    }
    Ok(trees)
}
