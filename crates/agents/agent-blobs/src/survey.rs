//! Compares a namespace's live objects with the servers' listings, in digest order. Collection,
//! repair and backups all read this stream, so none of them holds a namespace in memory.

use std::iter::Peekable;

use prism_types::{Name, NodeId};

use crate::listing::ServerListing;
use crate::marks::{LiveMarks, id_before, mark_of};
use crate::{BlobError, LiveRoots, ObjectId, ReplicatedBlobs, ServerSet, TOUCH_BATCH};

/// An object that at least one server has.
pub(crate) struct SurveyedObject {
    pub(crate) id: ObjectId,
    pub(crate) is_live: bool,
    /// The servers that have a copy, each with its stamp.
    pub(crate) copies: Vec<(NodeId, i64)>,
}

/// A range of digests whose marks fit in memory.
struct SurveyRange {
    marks: Peekable<std::vec::IntoIter<u64>>,
    /// The last mark that matched an object. The next object can have the same one.
    matched: Option<u64>,
    last: u64,
    listings: Vec<ServerListing>,
}

pub(crate) struct ObjectSurvey<'a> {
    blobs: &'a ReplicatedBlobs,
    roots: &'a LiveRoots,
    namespace: &'a Name,
    range: Option<SurveyRange>,
    /// The first mark of the next range.
    next_range: Option<u64>,
    /// The servers. One that cannot be listed moves from `connected` to `unlisted`.
    pub(crate) servers: ServerSet,
    pub(crate) unlisted: Vec<(NodeId, BlobError)>,
    /// Set if objects that seem to be garbage may be live.
    pub(crate) unmarked: Option<BlobError>,
    /// Set if a live object is on no listed server, but may be on another.
    pub(crate) unavailable: Option<BlobError>,
    pub(crate) lost: Option<BlobError>,
}

impl<'a> ObjectSurvey<'a> {
    pub(crate) fn new(
        blobs: &'a ReplicatedBlobs,
        roots: &'a LiveRoots,
        namespace: &'a Name,
        servers: ServerSet,
    ) -> Self {
        Self {
            blobs,
            roots,
            namespace,
            range: None,
            next_range: Some(0),
            servers,
            unlisted: Vec::new(),
            unmarked: None,
            unavailable: None,
            lost: None,
        }
    }

    /// Returns the next objects, or `None` at the end. Failures are recorded in the fields.
    pub(crate) async fn next_batch(&mut self) -> Option<Vec<SurveyedObject>> {
        let mut range = match self.range.take() {
            Some(range) => range,
            None => self.open_range(self.next_range?).await,
        };
        let mut batch = Vec::new();
        while let Some(object) = self.next_object(&mut range).await {
            batch.push(object);
            if batch.len() == TOUCH_BATCH {
                self.range = Some(range);
                return Some(batch);
            }
        }
        if let Some(mark) = range.marks.next() {
            self.note_missing(mark);
        }
        self.next_range = range.last.checked_add(1);
        Some(batch)
    }

    async fn open_range(&mut self, first: u64) -> SurveyRange {
        let mut marks = LiveMarks::new(first, self.blobs.ledger.mark_limit);
        let marked = self.blobs.mark(self.namespace, self.roots, &mut marks);
        match marked.await {
            Ok(()) => {}
            Err(error @ BlobError::Lost(_)) => self.lost = Some(error),
            Err(error) => self.unmarked = Some(error),
        }
        let ((marks, last), mut listings) = (marks.finish(), Vec::new());
        for server in &self.servers.connected {
            let mut listing = ServerListing::new(*server, id_before(first));
            if self.servers.can_shard {
                listing.shard(&*self.blobs.cluster, self.namespace).await;
            }
            listings.push(listing);
        }
        SurveyRange {
            marks: marks.into_iter().peekable(),
            matched: None,
            last,
            listings,
        }
    }

    async fn next_object(&mut self, range: &mut SurveyRange) -> Option<SurveyedObject> {
        for at in (0..range.listings.len()).rev() {
            let filled = range.listings[at].fill(&*self.blobs.cluster, self.namespace);
            if let Err(error) = filled.await {
                let server = range.listings.remove(at).server;
                self.servers.connected.retain(|other| *other != server);
                self.unlisted.push((server, error));
            }
        }
        let first = range.listings.iter().filter_map(ServerListing::peek).min();
        let id = first.filter(|id| mark_of(*id) <= range.last)?;
        let mark = mark_of(id);
        while let Some(skipped) = range.marks.next_if(|next| *next < mark) {
            self.note_missing(skipped);
        }
        range.matched = range.marks.next_if_eq(&mark).or(range.matched);
        let copy = |listing: &mut ServerListing| Some((listing.server, listing.take(id)?));
        Some(SurveyedObject {
            id,
            is_live: range.matched == Some(mark),
            copies: range.listings.iter_mut().filter_map(copy).collect(),
        })
    }

    fn note_missing(&mut self, mark: u64) {
        if let Some((_, error)) = self.unlisted.first() {
            self.unavailable.get_or_insert_with(|| error.clone());
        } else if self.servers.connected.len() < self.servers.total {
            self.unavailable.get_or_insert_with(|| {
                BlobError::Unavailable(format!(
                    "no connected server has object {mark:016x}...; {}",
                    self.servers.describe_offline()
                ))
            });
        } else {
            self.lost.get_or_insert_with(|| {
                BlobError::Lost(format!("no server has a copy of object {mark:016x}..."))
            });
        }
    }

    /// Fails if a live object may exist that the survey has not returned.
    pub(crate) fn check_complete(&self) -> Result<(), BlobError> {
        let failure = self.unmarked.as_ref().or(self.unavailable.as_ref());
        failure.cloned().map_or(Ok(()), Err)
    }
}

/// The live objects of a namespace. Collection must be suspended from before the roots are read.
pub struct LiveObjects<'a> {
    blobs: &'a ReplicatedBlobs,
    roots: &'a LiveRoots,
    namespace: &'a Name,
    survey: Option<ObjectSurvey<'a>>,
}

impl std::fmt::Debug for LiveObjects<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("LiveObjects")
    }
}

impl LiveObjects<'_> {
    /// Returns the next objects in ascending order, or `None` at the end. A batch can be empty.
    pub async fn next_batch(&mut self) -> Result<Option<Vec<ObjectId>>, BlobError> {
        let servers = self.blobs.cluster.servers().await;
        let start = || ObjectSurvey::new(self.blobs, self.roots, self.namespace, servers);
        let survey = self.survey.get_or_insert_with(start);
        let batch = survey.next_batch().await;
        survey.check_complete()?;
        let live = |object: SurveyedObject| object.is_live.then_some(object.id);
        Ok(batch.map(|batch| batch.into_iter().filter_map(live).collect()))
    }

    /// Describes a live object that no server has, if the batches so far have skipped one.
    pub fn lost(&self) -> Option<&BlobError> {
        self.survey.as_ref()?.lost.as_ref()
    }
}

impl ReplicatedBlobs {
    /// Lists the objects that a namespace's roots need.
    pub fn live_objects<'a>(
        &'a self,
        roots: &'a LiveRoots,
        namespace: &'a Name,
    ) -> LiveObjects<'a> {
        LiveObjects {
            blobs: self,
            roots,
            namespace,
            survey: None,
        }
    }
}
