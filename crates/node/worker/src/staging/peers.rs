//! Fetches objects from other nodes: directly, through the leader, or in chunks. Blocking.

use std::io::{self, ErrorKind, Read};

use prism_downloads::{Peers, Scope};
use prism_protocol::{
    ContentQuery, DataAnswer, DataRequest, FetchHistory, ObjectReader, ObjectSet, StreamRoute,
};
use prism_spec::ContentRange;

use super::data_requester::DataRequester;

/// Limits the size of a request.
const OBJECTS_PER_STREAM: usize = 4096;
/// Streams that one fetch tries before it reads in chunks.
const ATTEMPTS_MAX: usize = 8;

/// Describes missing ranges as a request for a stream.
type StreamFn<'a> = &'a dyn Fn(Vec<ContentRange>) -> ObjectSet;
/// Reads one batch of ranges without a stream.
type ReadFn<'a> = &'a dyn Fn(&[ContentRange]) -> io::Result<Vec<u8>>;

impl DataRequester {
    /// A source for the objects that other nodes hold. `scope` names a partition of the content store:
    /// one namespace's files, or the images. An `image` digest selects nodes that have that image.
    pub fn peers<'a>(&'a self, scope: &'a str, image: Option<&'a str>) -> impl Peers {
        ContentPeers {
            leader: self,
            scope,
            image,
        }
    }

    /// Stores the missing objects, given by digest and size, from streams or else in chunks.
    /// `progress` gets each batch's length, and its error stops the fetch.
    pub(super) fn fetch_content(
        &self,
        into: &Scope,
        wanted: &[(&str, u64)],
        (objects, read): (StreamFn<'_>, ReadFn<'_>),
        progress: &dyn Fn(usize) -> io::Result<()>,
    ) -> io::Result<()> {
        let store = |ranges: Vec<ContentRange>, mut reader: ObjectReader| {
            into.fetch(ranges, |batch| {
                let mut data = vec![0; batch.iter().map(|range| range.length as usize).sum()];
                reader.read_exact(&mut data)?;
                progress(data.len()).map(|()| data)
            })
        };
        for group in wanted.chunks(OBJECTS_PER_STREAM) {
            let missing = || {
                let ranges = into.missing(group)?;
                Ok((!ranges.is_empty()).then(|| (objects(ranges.clone()), ranges)))
            };
            if !self.stream_objects(missing, store)? {
                into.fetch(into.missing(group)?, |batch| {
                    let data = read(batch)?;
                    progress(data.len()).map(|()| data)
                })?;
            }
        }
        Ok(())
    }

    /// Streams objects from one source after another. Before each attempt, `missing` returns the
    /// remaining objects and a value that tells `store` where to resume, such as their byte ranges.
    /// Returns `false` if the caller must read the rest in chunks.
    pub(crate) fn stream_objects<T>(
        &self,
        missing: impl Fn() -> io::Result<Option<(ObjectSet, T)>>,
        store: impl Fn(T, ObjectReader) -> io::Result<()>,
    ) -> io::Result<bool> {
        let mut history = FetchHistory::default();
        for attempt in 0..ATTEMPTS_MAX {
            let Some((objects, resume_at)) = missing()? else {
                return Ok(true);
            };
            let request = DataRequest::Fetch(Box::new(objects), history.clone());
            let (holder, route) = match self.call(request) {
                Ok(DataAnswer::Source(holder, route)) => (holder, route),
                Err(error) if attempt == 0 => return Err(error),
                // No source is left to stream from. Fall back to chunks instead of failing: a node that
                // failed earlier may only have been disconnected from the leader for a moment.
                _ => break,
            };
            let is_direct = matches!(route, StreamRoute::Direct(_));
            let Some(reader) = self.open(route) else {
                break;
            };
            let Err(error) = store(resume_at, reader) else {
                tracing::debug!(node = %holder, is_direct, "fetched objects");
                return Ok(true);
            };
            match error.kind() {
                ErrorKind::Unsupported if is_direct => history.needs_relay = true,
                ErrorKind::Unsupported => break,
                ErrorKind::InvalidData | ErrorKind::UnexpectedEof | ErrorKind::TimedOut => {
                    tracing::info!(node = %holder, %error, "could not fetch objects from a node");
                    history.failed.push(holder);
                }
                _ => return Err(error),
            }
        }
        Ok(false)
    }

    pub(crate) fn open(&self, route: StreamRoute) -> Option<ObjectReader> {
        Some(match route {
            StreamRoute::Direct(at) => self.links()?.collect(Some(at.address), at.ticket),
            StreamRoute::Leader(ticket) => self.links()?.collect(None, ticket),
            StreamRoute::Local(reader) => reader,
        })
    }
}

struct ContentPeers<'a> {
    leader: &'a DataRequester,
    scope: &'a str,
    image: Option<&'a str>,
}

impl ContentPeers<'_> {
    fn query(&self, query: ContentQuery) -> io::Result<DataAnswer> {
        let (scope, image) = (self.scope.to_owned(), self.image.map(str::to_owned));
        self.leader.call(DataRequest::Content(scope, image, query))
    }
}

impl Peers for ContentPeers<'_> {
    fn size(&self, sha256: &str) -> io::Result<u64> {
        match self.query(ContentQuery::Size(sha256.to_owned()))? {
            DataAnswer::Size(size) => Ok(size),
            _ => Err(ErrorKind::InvalidData.into()),
        }
    }

    fn fetch(
        &self,
        into: &Scope,
        wanted: &[(&str, u64)],
        progress: &dyn Fn(usize),
    ) -> io::Result<()> {
        let objects = |ranges| {
            ObjectSet::Content(self.scope.to_owned(), self.image.map(str::to_owned), ranges)
        };
        let read = |batch: &[ContentRange]| {
            let answer = self.query(ContentQuery::Read(batch.to_vec()))?;
            Ok(Vec::from(answer.into_bytes()))
        };
        let progress = |length| {
            progress(length);
            Ok(())
        };
        self.leader
            .fetch_content(into, wanted, (&objects, &read), &progress)
    }
}

/// Restricts a lookup to the content that is already on this node.
pub(super) struct NoPeers;

impl Peers for NoPeers {
    fn size(&self, _: &str) -> io::Result<u64> {
        Err(ErrorKind::NotFound.into())
    }

    fn fetch(&self, into: &Scope, wanted: &[(&str, u64)], _: &dyn Fn(usize)) -> io::Result<()> {
        into.fetch(into.missing(wanted)?, |_| Err(ErrorKind::NotFound.into()))
    }
}
