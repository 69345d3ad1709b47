//! Blocking requests from staging threads to the leader. A request survives a leader change.

use std::io;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::Duration;

use prism_protocol::{ContentQuery, DataAnswer, DataRequest};
use prism_spec::ContentRange;
use tokio::sync::mpsc;

const PATIENCE: Duration = Duration::from_secs(300);

/// A question, and where its answer goes.
pub(crate) type PendingRequest = (DataRequest, SyncSender<Result<DataAnswer, String>>);

/// The way to the session's loop.
pub(crate) struct DataRequester(pub mpsc::Sender<PendingRequest>);

impl DataRequester {
    pub(crate) fn ask(&self, want: DataRequest) -> io::Result<DataAnswer> {
        let (answer, answered) = sync_channel(1);
        let _then_nobody_answers = self.0.blocking_send((want, answer)).is_ok();
        answered
            .recv_timeout(PATIENCE)
            .map_err(|_| io::Error::other("no server responded"))?
            .map_err(io::Error::other)
    }

    pub(crate) fn peers<'a>(
        &'a self,
        scope: &'a str,
        image: Option<&'a str>,
    ) -> impl prism_content::Peers {
        Peers(move |query| {
            self.ask(DataRequest::Content(
                scope.to_owned(),
                image.map(str::to_owned),
                query,
            ))
        })
    }
}

/// Restricts a lookup to the content that is already on this node.
pub(super) fn no_peers() -> impl prism_content::Peers {
    Peers(|_: ContentQuery| -> io::Result<DataAnswer> { Err(io::ErrorKind::NotFound.into()) })
}

struct Peers<F>(F);

impl<F: Fn(ContentQuery) -> io::Result<DataAnswer> + Sync> prism_content::Peers for Peers<F> {
    fn size(&self, sha256: &str) -> io::Result<u64> {
        match self.0(ContentQuery::Size(sha256.to_owned()))? {
            DataAnswer::Size(size) => Ok(size),
            _ => Err(io::ErrorKind::InvalidData.into()),
        }
    }

    fn read(&self, batch: &[ContentRange]) -> io::Result<Vec<u8>> {
        Ok(self.0(ContentQuery::Read(batch.to_vec()))?
            .into_bytes()
            .into())
    }
}
