//! Reads request bodies with an idle timeout. Slow bodies and those of unknown length are spooled
//! to disk so that they do not tie up the memory budget.

mod decode;
mod drain;

use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::http::HeaderMap;
use bytes::Bytes;
pub(crate) use drain::drained;
use http_body_util::BodyExt;
use prism_api::Route;
use prism_types::Reason;
use tokio::fs::File;
use tokio::io::{AsyncReadExt, AsyncSeekExt, AsyncWriteExt};
use tokio::time::{Instant, timeout, timeout_at};

use crate::api_error::{ApiError, ApiResult};
use crate::app::App;
use crate::memory_budget::{MemoryBudget, MemoryPermit};

/// A body up to this many bytes is a small one.
const SMALL: usize = 64 << 10;
/// So many bytes a connection may hold without having taken room.
const FREE: usize = 16 << 10;
/// So long a body that is not whole may hold memory.
const IN_MEMORY: Duration = Duration::from_secs(2);

fn room_for(app: &App, bytes: usize) -> &MemoryBudget {
    if bytes <= SMALL {
        &app.small_bodies
    } else {
        &app.bodies
    }
}

/// The body as it was meant, and the room that it takes.
pub(crate) async fn read(
    app: &App,
    route: &'static Route,
    headers: &HeaderMap,
    body: Body,
) -> ApiResult<(Bytes, MemoryPermit)> {
    decode::refuse_pieces(route, headers)?;
    if body.is_end_stream() {
        return Ok(Default::default());
    }
    let wrapping = decode::BodyEncoding::of(route, headers)?;
    let upload = Upload {
        app,
        route,
        body,
        size: 0,
    };
    wrapping.undo(app, upload.whole().await?).await
}

struct Upload<'a> {
    app: &'a App,
    route: &'a Route,
    body: Body,
    size: usize,
}

impl Upload<'_> {
    async fn whole(mut self) -> ApiResult<(Bytes, MemoryPermit)> {
        let announced = self
            .body
            .size_hint()
            .exact()
            .map(|n| usize::try_from(n).unwrap_or(usize::MAX));
        if announced.is_some_and(|n| n > self.route.body_max) {
            return Err(too_large(self.route));
        }
        let mut room = announced.and_then(|n| room_for(self.app, n).try_take(n));
        let (mut all, until) = (Vec::new(), Instant::now() + IN_MEMORY);
        while room.is_some() || all.len() <= FREE {
            let next = match room {
                Some(_) => timeout_at(until, self.next()).await,
                None => Ok(self.next().await),
            };
            let Ok(next) = next else {
                room = None;
                continue;
            };
            match next? {
                Some(piece) => all.extend_from_slice(&piece),
                None => return Ok((all.into(), room.unwrap_or_default())),
            }
        }
        self.by_disk(all.into()).await
    }

    async fn by_disk(mut self, first: Bytes) -> ApiResult<(Bytes, MemoryPermit)> {
        let failed = |why| {
            ApiError::new(
                Reason::Pressure,
                format!(
                    "cannot buffer the request body on the server's disk: {why}; nothing was changed"
                ),
            )
            .retryable()
        };
        let mut file =
            File::from_std(tempfile::tempfile_in(&self.app.config.spool).map_err(failed)?);
        file.set_max_buf_size(SMALL);
        let (mut next, mut disk) = (Some(first), MemoryPermit::default());
        while let Some(piece) = next {
            disk.add(self.app.spooled.take(piece.len()).await?);
            disk.shrink(self.size);
            file.write_all(&piece).await.map_err(failed)?;
            drop(piece);
            next = self.next().await?;
        }
        file.flush().await.map_err(failed)?;
        let room = room_for(self.app, self.size).take(self.size).await?;
        let mut all = vec![0; self.size];
        file.rewind().await.map_err(failed)?;
        file.read_exact(&mut all).await.map_err(failed)?;
        Ok((all.into(), room))
    }

    async fn next(&mut self) -> ApiResult<Option<Bytes>> {
        let limit = self.app.config.body_timeout;
        let frame = timeout(limit, self.body.frame()).await.map_err(|_| {
            let why = format!(
                "the request body timed out after {} s without data; nothing was changed, send it again",
                limit.as_secs()
            );
            ApiError::new(Reason::Timeout, why).retryable()
        })?;
        let frame = frame.transpose().map_err(|e| ApiError::broken_body(&e))?;
        // Trailers are not read.
        let piece = frame.map(|frame| frame.into_data().unwrap_or_default());
        self.size += piece.as_ref().map_or(0, Bytes::len);
        match self.size > self.route.body_max {
            true => Err(too_large(self.route)),
            false => Ok(piece),
        }
    }
}

fn too_large(route: &Route) -> ApiError {
    let max = route.body_max;
    ApiError::new(
        Reason::Overloaded,
        format!(
            "the request body is larger than {} MiB, the limit for {} {}; nothing was changed",
            max >> 20,
            route.method,
            route.path
        ),
    )
    .with_status(413)
    .detail("limit_bytes", max as u64)
}
