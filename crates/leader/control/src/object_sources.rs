//! Chooses the node and the route from which a worker fetches objects.

use futures::{StreamExt, stream};
use prism_protocol::{
    ContentQuery, DataAnswer, FetchHistory, ObjectSet, StreamRequest, StreamRoute, open_stream, rpc,
};
use prism_spec::ContentRange;
use prism_types::NodeId;
use tokio::sync::OwnedSemaphorePermit;

use crate::Control;

/// Streams leave this many of a node's request permits for its other requests.
const RESERVED_REQUESTS: usize = 32;
const INVALID_RANGES: &str = "the ranges are invalid";

fn first_if_valid(ranges: &[ContentRange]) -> Option<&ContentRange> {
    let is_valid = |range| ContentRange::checked_length(range).is_some();
    ranges.first().filter(|_| ranges.chunks(1).all(is_valid))
}

impl Control {
    /// Serves a fetch that [`Self::authorize_request`] has allowed.
    pub(crate) async fn find_source(
        &self,
        to: NodeId,
        objects: ObjectSet,
        history: FetchHistory,
    ) -> Result<DataAnswer, String> {
        let (holder, request) = match objects {
            ObjectSet::Content(scope, image, ranges) => {
                let first = first_if_valid(&ranges).ok_or(INVALID_RANGES)?;
                let probe = ContentQuery::Size(first.sha256.clone());
                let (holder, _) = self
                    .query_holders(to, &history.failed, &scope, image, probe)
                    .await?;
                (holder, StreamRequest::Content(scope, ranges))
            }
            ObjectSet::ContentOn(holder, scope, ranges) => {
                first_if_valid(&ranges).ok_or(INVALID_RANGES)?;
                (holder, StreamRequest::Content(scope, ranges))
            }
            ObjectSet::Blobs(run, objects) => {
                let namespace = self
                    .run_namespace(to, run)
                    .await
                    .map_err(|e| e.to_string())?;
                let server = self
                    .first_data_nodes(1, None)
                    .await
                    .pop()
                    .ok_or("no server is connected")?;
                (server.id, StreamRequest::Blobs(namespace, objects))
            }
            ObjectSet::Snapshot(instance, holder, offset) => {
                let id = self.needed_snapshot(to, instance).await?;
                (holder, StreamRequest::Snapshot(id, offset))
            }
        };
        let route = self.route_objects(holder, to, request, &history).await;
        Ok(route.map_or(DataAnswer::Done, |route| DataAnswer::Source(holder, route)))
    }

    pub(crate) async fn route_objects(
        &self,
        holder: NodeId,
        to: NodeId,
        request: StreamRequest,
        history: &FetchHistory,
    ) -> Option<StreamRoute> {
        let source = self
            .node(holder)
            .filter(|_| !history.failed.contains(&holder))?;
        let is_remote = |id: NodeId| self.sessions().get(&id).is_some_and(|s| s.is_remote);
        // Only relayed streams count against a node's permits, so a borrowed node gets no others.
        if !history.needs_relay
            && is_remote(holder)
            && is_remote(to)
            && self
                .read(|s| s.pool_of(to).is_none() && s.pool_of(holder).is_none())
                .await
        {
            let stream = Box::new(request.clone());
            if let Ok(Some(mut target)) = source.call(rpc::OfferStream { stream }).await {
                let server = self
                    .read(|s| {
                        s.server(holder)
                            .filter(|it| !it.gone)
                            .map(|it| it.address.clone())
                    })
                    .await;
                target.address = server.unwrap_or_else(|| format!("{holder}@{}", target.address));
                return Some(StreamRoute::Direct(target));
            }
        }
        let permit = self.stream_permit(to)?;
        // Nothing is read until the node collects the stream.
        let items = stream::once(async move { open_stream(source, request, None) })
            .flatten()
            .map(move |item| {
                let _held = &permit;
                item
            });
        self.node(to)?.route_stream(items.boxed())
    }

    fn stream_permit(&self, node: NodeId) -> Option<OwnedSemaphorePermit> {
        let permits = self.sessions().get(&node)?.link.wants.clone();
        let has_spare = permits.available_permits() > RESERVED_REQUESTS;
        permits.try_acquire_owned().ok().filter(|_| has_spare)
    }
}
