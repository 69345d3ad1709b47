//! Reachability analysis for the blob store: finds the objects that the cluster state references,
//! directly or through other objects.

use std::collections::HashSet;

use bytes::Bytes;
use prism_types::Name;

use crate::marks::LiveMarks;
use crate::pages::chunks_of;
use crate::{
    BlobError, BlobRef, FULL_BATCH, LiveRoots, OBJECT_BYTES, ObjectId, PageRef, ReplicatedBlobs,
    parts,
};

const ARCHIVE_FORMAT: u8 = 1;
/// An archive that also references directory versions. It needs data format 5.
const POINT_ARCHIVE_FORMAT: u8 = 2;
/// The roots that are read from their file at once.
const ROOT_BATCH: usize = 4096;
/// The most pages that a traversal remembers. A forgotten page is read again.
const KNOWN_PAGES: usize = 50_000;

/// A blob that the cluster state references directly. Traversal starts from these.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Root {
    /// A value that references nothing.
    Payload(BlobRef),
    /// A directory version, which references chunks directly or through pages.
    Directory(BlobRef),
    /// An agent's archived journal or fork points, which reference payloads and directory versions.
    Archive(BlobRef),
}

impl Root {
    fn blob(self) -> BlobRef {
        let (Self::Payload(blob) | Self::Directory(blob) | Self::Archive(blob)) = self;
        blob
    }
}

pub(crate) fn encode_archive(body: &[u8], references: &[BlobRef]) -> Bytes {
    let header = postcard::serialize_with_flavor(references, vec![ARCHIVE_FORMAT])
        .expect("lists and numbers always encode");
    [&header, body].concat().into()
}

pub(crate) fn encode_point_archive(
    body: &[u8],
    payloads: &[BlobRef],
    directories: &[BlobRef],
) -> Bytes {
    let header =
        postcard::serialize_with_flavor(&(payloads, directories), vec![POINT_ARCHIVE_FORMAT])
            .expect("lists and numbers always encode");
    [&header, body].concat().into()
}

/// Returns the blobs that an archive references, and its body.
pub(crate) fn decode_archive(archive: &Bytes) -> Result<(Vec<Root>, Bytes), BlobError> {
    let unknown = || BlobError::Invalid("the archive has an unknown format".to_owned());
    let list = |bytes| postcard::take_from_bytes::<Vec<BlobRef>>(bytes).map_err(|_| unknown());
    let (format, rest) = archive.split_first().ok_or_else(unknown)?;
    let (payloads, rest) = list(rest)?;
    let (directories, body) = match *format {
        ARCHIVE_FORMAT => (Vec::new(), rest),
        POINT_ARCHIVE_FORMAT => list(rest)?,
        _ => return Err(unknown()),
    };
    let roots = (payloads.into_iter().map(Root::Payload))
        .chain(directories.into_iter().map(Root::Directory));
    Ok((roots.collect(), archive.slice_ref(body)))
}

/// A blob that must be read, because it may reference other objects.
#[derive(Clone, Copy)]
enum PendingBlob {
    Root(Root),
    Page(PageRef),
}

impl PendingBlob {
    fn blob(self) -> BlobRef {
        match self {
            Self::Root(root) => root.blob(),
            Self::Page(page) => page.blob,
        }
    }
}

struct RootTraversal<'a> {
    objects: &'a mut LiveMarks,
    pages: HashSet<PageRef>,
    pending: Vec<PendingBlob>,
}

impl RootTraversal<'_> {
    fn add(&mut self, root: Root) {
        self.objects.extend([root.blob().into()]);
        if !matches!(root, Root::Payload(blob) if blob.size <= OBJECT_BYTES as u64) {
            self.pending.push(PendingBlob::Root(root));
        }
    }

    /// A page that several versions share is read once.
    fn add_page(&mut self, page: PageRef) {
        if self.pages.len() == KNOWN_PAGES {
            self.pages.clear();
        }
        if self.pages.insert(page) {
            self.objects.extend([page.blob.into()]);
            self.pending.push(PendingBlob::Page(page));
        }
    }
}

impl ReplicatedBlobs {
    /// Marks the objects that are reachable from a namespace's roots. After an error the marks may
    /// be incomplete. Any other error takes precedence over `Lost`, because the objects that a lost
    /// object references are unusable anyway.
    pub(crate) async fn mark(
        &self,
        namespace: &Name,
        roots: &LiveRoots,
        marks: &mut LiveMarks,
    ) -> Result<(), BlobError> {
        let mut traversal = RootTraversal {
            objects: marks,
            pages: HashSet::new(),
            pending: Vec::new(),
        };
        let (positions, mut failure) = (roots.positions(namespace), None);
        for start in positions.clone().step_by(ROOT_BATCH) {
            let end = positions.end.min(start + ROOT_BATCH);
            for root in roots.read(start..end).await? {
                traversal.add(root);
            }
            // Depth first, so that few blobs are pending.
            while !traversal.pending.is_empty() {
                let batch_start = traversal.pending.len().saturating_sub(FULL_BATCH);
                let batch = traversal.pending.split_off(batch_start);
                let ids = Vec::from_iter(batch.iter().map(|next| ObjectId::from(next.blob())));
                let heads = self.find(namespace, &ids).await;
                for (next, head) in batch.into_iter().zip(heads) {
                    let visited = match head {
                        Ok(head) => self.visit(namespace, next, head.data, &mut traversal).await,
                        Err(error) => Err(error),
                    };
                    if matches!(failure, None | Some(BlobError::Lost(_))) {
                        failure = visited.err().or(failure);
                    }
                }
            }
        }
        failure.map_or(Ok(()), Err)
    }

    async fn visit(
        &self,
        namespace: &Name,
        next: PendingBlob,
        head: Bytes,
        traversal: &mut RootTraversal<'_>,
    ) -> Result<(), BlobError> {
        traversal.objects.extend(parts(next.blob(), &head));
        match next {
            PendingBlob::Root(Root::Payload(_)) => {}
            PendingBlob::Root(Root::Directory(blob)) => {
                let version = self.outline(namespace, blob, head).await?;
                traversal.objects.extend(version.objects);
                for page in version.blob.pages() {
                    traversal.add_page(*page);
                }
            }
            PendingBlob::Page(page) => {
                let entries = page.decode(&self.assemble(namespace, page.blob, head).await?)?;
                traversal.objects.extend(chunks_of(&entries));
            }
            PendingBlob::Root(Root::Archive(blob)) => {
                let (roots, _) = decode_archive(&self.assemble(namespace, blob, head).await?)?;
                for root in roots {
                    traversal.add(root);
                }
            }
        }
        Ok(())
    }
}
