//! Reads directory versions on the leader, and makes new ones durable.

use std::collections::HashSet;

use bytes::Bytes;
use prism_types::Name;

use crate::pages::chunks_of;
use crate::{
    BlobError, BlobRef, FileContent, Manifest, ObjectId, PageEntry, PageRef, ReplicatedBlobs,
    VersionBlob, page_batches, parts,
};

/// A version's blob, and the objects that it needs apart from those of its pages.
pub(crate) struct VersionOutline {
    pub(crate) blob: VersionBlob,
    pub(crate) objects: HashSet<ObjectId>,
}

impl VersionOutline {
    fn pages_not_in(&self, other: Option<&Self>) -> Vec<PageRef> {
        let shared = other.map_or(&[][..], |other| other.blob.pages());
        let shared: HashSet<_> = shared.iter().collect();
        let pages = self.blob.pages().iter();
        pages
            .filter(|page| !shared.contains(page))
            .copied()
            .collect()
    }
}

impl ReplicatedBlobs {
    /// Validates an uploaded directory version and ensures that a majority has all of it. Returns
    /// the size of its files, without holes.
    ///
    /// `committed` is the agent's current version, whose objects need no check. The pages that both
    /// share are neither read nor pinned: one version or the other is a root at all times.
    pub async fn make_version_durable(
        &self,
        namespace: &Name,
        version: BlobRef,
        committed: Option<BlobRef>,
    ) -> Result<u64, BlobError> {
        let both = std::iter::once(version).chain(committed);
        let ids = Vec::from_iter(both.map(ObjectId::from));
        let mut heads = self.find(namespace, &ids).await.into_iter();
        let head = heads.next().ok_or_else(BlobError::unexpected_answer)??;
        let new = self.outline(namespace, version, head.data).await?;
        let old = match committed.zip(heads.next().and_then(Result::ok)) {
            Some((blob, head)) => self.outline(namespace, blob, head.data).await.ok(),
            None => None,
        };
        let added = new.pages_not_in(old.as_ref());
        let (_, mut objects) = self.read_pages(namespace, &added).await?;
        objects.extend(&new.objects);
        let ids = Vec::from_iter(objects);
        let mut unconfirmed = self.ledger.pins.renew(namespace, &ids);
        if let Some(old) = old.filter(|_| !unconfirmed.is_empty()) {
            let replaced = old.pages_not_in(Some(&new));
            let replaced = self.read_pages(namespace, &replaced).await;
            let (_, durable) = replaced.unwrap_or_default();
            unconfirmed.retain(|id| !durable.contains(id) && !old.objects.contains(id));
        }
        self.replicate(namespace, &unconfirmed).await?;
        self.ledger.pins.set_durable(namespace, &ids, true);
        Ok(new.blob.stored_bytes())
    }

    /// The size of the data in version `old` that version `new` lacks. The pages that both share are
    /// not read, so a chunk that also occurs in one of them is counted.
    pub async fn replaced_bytes(
        &self,
        namespace: &Name,
        old: BlobRef,
        new: Option<BlobRef>,
    ) -> Result<u64, BlobError> {
        if new == Some(old) {
            return Ok(0);
        }
        let before = self.read_outline(namespace, old).await?;
        let Some(new) = new else {
            return Ok(before.blob.stored_bytes());
        };
        let after = self.read_outline(namespace, new).await?;
        let (dropped, added) = (
            before.pages_not_in(Some(&after)),
            after.pages_not_in(Some(&before)),
        );
        let (_, mut known) = self.read_pages(namespace, &added).await?;
        known.extend(after.objects);
        let (mut entries, _) = self.read_pages(namespace, &dropped).await?;
        if let VersionBlob::Whole(manifest) = &before.blob {
            entries.extend(manifest.page_entries());
        }
        let files = entries.iter().filter_map(PageEntry::content);
        let chunks = (files.flat_map(FileContent::stored_chunks))
            .filter_map(|(id, _, length)| known.insert(id).then_some(length as u64));
        let lists = dropped.iter().map(|page| page.blob.size).chain([old.size]);
        Ok(chunks.chain(lists).sum())
    }

    /// Whether two versions differ at most in modification times. The pages that both share are not
    /// read, and no version stands for an empty directory.
    pub async fn has_same_files(
        &self,
        namespace: &Name,
        old: Option<BlobRef>,
        new: BlobRef,
    ) -> Result<bool, BlobError> {
        let after = self.read_outline(namespace, new).await?;
        let Some(old) = old else {
            let entries = self.untimed_entries(namespace, &after, None).await?;
            return Ok(entries.is_empty());
        };
        let before = self.read_outline(namespace, old).await?;
        let dropped = self
            .untimed_entries(namespace, &before, Some(&after))
            .await?;
        let added = self
            .untimed_entries(namespace, &after, Some(&before))
            .await?;
        Ok(dropped == added)
    }

    /// The entries outside the pages that `other` has too, without their modification times.
    async fn untimed_entries(
        &self,
        namespace: &Name,
        version: &VersionOutline,
        other: Option<&VersionOutline>,
    ) -> Result<Vec<PageEntry>, BlobError> {
        let pages = version.pages_not_in(other);
        let (mut entries, _) = self.read_pages(namespace, &pages).await?;
        if let VersionBlob::Whole(manifest) = &version.blob {
            entries.extend(manifest.page_entries());
        }
        for entry in &mut entries {
            entry.modified = (0, 0);
        }
        Ok(entries)
    }

    async fn read_outline(
        &self,
        namespace: &Name,
        version: BlobRef,
    ) -> Result<VersionOutline, BlobError> {
        let mut heads = self.find(namespace, &[version.into()]).await.into_iter();
        let head = heads.next().ok_or_else(BlobError::unexpected_answer)??;
        self.outline(namespace, version, head.data).await
    }

    /// Lists the files of a directory version.
    pub async fn manifest(
        &self,
        namespace: &Name,
        version: BlobRef,
    ) -> Result<Manifest, BlobError> {
        match VersionBlob::decode(&self.get(namespace, version).await?)? {
            VersionBlob::Whole(manifest) => Ok(manifest),
            VersionBlob::Paged(pages) => self.join_pages(namespace, &pages).await,
        }
    }

    /// Returns a version with the same files that a node without data format 5 can read. A new blob
    /// lasts as long as any uncommitted upload.
    pub async fn without_pages(
        &self,
        namespace: &Name,
        version: BlobRef,
    ) -> Result<BlobRef, BlobError> {
        match VersionBlob::decode(&self.get(namespace, version).await?)? {
            VersionBlob::Whole(_) => Ok(version),
            VersionBlob::Paged(pages) => {
                let manifest = self.join_pages(namespace, &pages).await?;
                self.put(namespace, manifest.encode()).await
            }
        }
    }

    async fn join_pages(&self, namespace: &Name, pages: &[PageRef]) -> Result<Manifest, BlobError> {
        Manifest::from_pages(&self.read_pages(namespace, pages).await?.0)
    }

    pub(crate) async fn outline(
        &self,
        namespace: &Name,
        version: BlobRef,
        head: Bytes,
    ) -> Result<VersionOutline, BlobError> {
        let mut objects = HashSet::from_iter(parts(version, &head));
        objects.insert(version.into());
        let blob = VersionBlob::decode(&self.assemble(namespace, version, head).await?)?;
        if let VersionBlob::Whole(manifest) = &blob {
            objects.extend(manifest.objects());
        }
        Ok(VersionOutline { blob, objects })
    }

    /// Returns the entries of the pages, and the objects of the pages and their files.
    async fn read_pages(
        &self,
        namespace: &Name,
        pages: &[PageRef],
    ) -> Result<(Vec<PageEntry>, HashSet<ObjectId>), BlobError> {
        let (mut entries, mut objects) = (Vec::new(), HashSet::new());
        for batch in page_batches(pages) {
            let ids = Vec::from_iter(batch.iter().map(|page| ObjectId::from(page.blob)));
            for (page, head) in batch.iter().zip(self.find(namespace, &ids).await) {
                let head = head?.data;
                objects.extend(parts(page.blob, &head));
                entries.extend(page.decode(&self.assemble(namespace, page.blob, head).await?)?);
            }
            objects.extend(ids);
        }
        objects.extend(chunks_of(&entries));
        Ok((entries, objects))
    }
}
