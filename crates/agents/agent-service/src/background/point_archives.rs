//! Moves fork points out of memory with their turns, and drops the oldest ones that no longer fit.

use std::collections::BTreeSet;
use std::sync::Arc;

use prism_agents::limits::{FORK_POINTS_KEPT, TURN_RETENTION};
use prism_agents::{ArchivedPoints, BlobRef, ForkPoint, Payload};
use prism_state::State;
use prism_types::{AgentId, Name, Rejection, named};

use super::turn_archives::compress;
use crate::service::{find, internal};
use crate::turns::is_lost;
use crate::{AgentService, Result};

/// The blobs that one moment of an agent needs.
struct PointBlobs {
    directory: Option<BlobRef>,
    payloads: BTreeSet<BlobRef>,
}

impl PointBlobs {
    fn of(point: &ForkPoint) -> Self {
        Self {
            directory: point.directory,
            payloads: point.payloads().filter_map(Payload::blob).collect(),
        }
    }
}

/// Stores the kept points up to turn `last`. Returns `None` if there is none.
pub(super) async fn archive(
    service: &AgentService,
    id: AgentId,
    last: u64,
) -> Result<Option<ArchivedPoints>> {
    let read = |s: &State| -> Result<_> {
        let (agent, table) = (find(s, id)?, s.agents());
        let recent = table.recent_fork_points(id);
        Ok((
            Arc::clone(agent),
            table.archived_fork_points(id),
            Vec::from_iter(recent.take_while(|it| it.turn <= last).cloned()),
            s.fork_point_room(agent),
        ))
    };
    let (agent, archived, recent, room) = service.control.read(read).await?;
    let namespace = &agent.namespace;
    let mut points = match service.read_points(namespace, archived).await {
        Err(error) if is_lost(&error) => Vec::new(),
        read => read?,
    };
    // The newest archived point had no successor when it was measured.
    let newest = points.iter().rfind(|it| it.obstacle.is_none());
    let unmeasured = newest.map_or(0, |it| it.turn);
    points.extend(recent);
    let now = service.control.now();
    points.retain(|it| now.since(it.finished) < TURN_RETENTION);

    let (mut kept, mut bytes, mut next) = (Vec::new(), 0, None::<PointBlobs>);
    for mut point in points.into_iter().rev().take(FORK_POINTS_KEPT) {
        if point.obstacle.is_none() {
            let own = PointBlobs::of(&point);
            // The agent itself keeps the values of its newest point, but may have changed its files.
            let later = next.take().unwrap_or_else(|| PointBlobs {
                directory: agent.directory,
                payloads: own.payloads.clone(),
            });
            if point.turn >= unmeasured {
                match own_bytes(service, namespace, &own, &later).await {
                    Err(error) if is_lost(&error) => break,
                    size => Arc::make_mut(&mut point).own_bytes = size?,
                }
            }
            next = Some(own);
        }
        if bytes + point.own_bytes > room {
            break;
        }
        bytes += point.own_bytes;
        kept.push(point);
    }
    kept.reverse();
    store(service, namespace, kept).await
}

/// The size of the blobs in `own` that `later` lacks.
async fn own_bytes(
    service: &AgentService,
    namespace: &Name,
    own: &PointBlobs,
    later: &PointBlobs,
) -> Result<u64> {
    let values: u64 = (own.payloads.difference(&later.payloads))
        .map(|blob| blob.size)
        .sum();
    let Some(directory) = own.directory else {
        return Ok(values);
    };
    let blobs = service.control.blobs();
    let files = blobs.replaced_bytes(namespace, directory, later.directory);
    Ok(values + files.await.map_err(Rejection::from)?)
}

async fn store(
    service: &AgentService,
    namespace: &Name,
    points: Vec<Arc<ForkPoint>>,
) -> Result<Option<ArchivedPoints>> {
    let Some(first) = points.first().map(|it| it.turn) else {
        return Ok(None);
    };
    let bytes = points.iter().map(|it| it.own_bytes).sum();
    let directories = BTreeSet::from_iter(points.iter().filter_map(|it| it.directory));
    let payloads = points.iter().flat_map(|it| it.payloads());
    let payloads = BTreeSet::from_iter(payloads.filter_map(Payload::blob));
    let encoded = named::append(&points, Vec::new()).map_err(internal)?;
    let body = compress(encoded).await?;
    let (payloads, directories) = (Vec::from_iter(payloads), Vec::from_iter(directories));
    let blobs = service.control.blobs();
    let blob = (blobs.put_point_archive(namespace, &body, &payloads, &directories)).await?;
    Ok(Some(ArchivedPoints { first, bytes, blob }))
}
