//! Handlers for `/cluster/backup` and `/cluster/restore`. Both use an unnamed temporary file, so a
//! slow client cannot prolong a backup and a restore can read its input twice.

use std::fs::File;
use std::io::{self, BufWriter, Read, Seek, Write};
use std::sync::Arc;

use axum::body::Body;
use axum::http::Response;
use bytes::Bytes;
use prism_api::{Op, RestoreView};
use prism_state::{Command, Subject};
use prism_types::{Outcome, Reason, TokenId};
use tokio::sync::Mutex;

use crate::api_error::{ApiError, ApiResult};
use crate::api_request::ApiRequest;
use crate::app::App;
use crate::config::DiskRoom;
use crate::stream::Sink;
use crate::{answer, stream};

/// The backup that comes in, piece by piece; one at a time.
#[derive(Debug, Default)]
pub(crate) struct IncomingBackup(Mutex<Option<Upload>>);

#[derive(Debug)]
struct Upload {
    file: File,
    /// Whose it is.
    token: Option<TokenId>,
    size: u64,
    /// Where its last piece began: that may come twice.
    last: u64,
}

fn no_room(why: &io::Error) -> ApiError {
    let message =
        format!("cannot store the backup on the server's disk: {why}; nothing was changed");
    ApiError::new(Reason::Pressure, message)
}

/// On a thread that may block.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> ApiResult<T> {
    let done = prism_spawn::blocking(work).await;
    let done = done.unwrap_or_else(|e| Err(io::Error::other(e)));
    done.map_err(|why| no_room(&why))
}

/// Takes one, or restores one.
pub(crate) async fn act(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    match request.route.op {
        Op::ClusterRestore => restore(app, request).await,
        _ => backup(app, request).await,
    }
}

async fn backup(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    // What is left of a disk that is low is for work that was accepted; the state fits in memory once already.
    let room = app.config.disk.as_ref().map(|gauge| gauge.read());
    let fits_in_memory = !app.control.has_agent_data().await;
    let dir = match room {
        Some(DiskRoom::Low(_)) if fits_in_memory => "/dev/shm".into(),
        _ => app.config.spool.clone(),
    };
    let sink = blocking(move || Ok(BufWriter::new(tempfile::tempfile_in(&dir)?))).await?;
    let (summary, sink, missing) = app.control.backup(sink, &app.config.version).await?;
    let file = blocking(move || {
        let mut file = sink.into_inner().map_err(io::IntoInnerError::into_error)?;
        file.rewind()?;
        Ok(file)
    });
    let file = file.await?;
    if let Some(origin) = request.origin() {
        // Who has a copy of everything is worth knowing.
        let (subject, outcome) = (Subject::Cluster, Outcome::Applied);
        let note = Command::Note { subject, outcome };
        app.control.note(note, origin).await?;
    }
    tracing::info!(
        revision = summary.head.revision,
        items = summary.items,
        "backup taken"
    );
    let omitted = app.control.read(prism_control::backup_warning).await;
    for warning in missing.into_iter().chain(omitted) {
        request.effect.warn(&warning);
    }
    Ok(stream::answer(app, "application/octet-stream", |sink| {
        send(file, sink)
    }))
}

async fn send(file: File, sink: Sink) {
    let mut file = file;
    loop {
        let room = sink.piece();
        let read = prism_spawn::blocking(move || {
            let mut piece = Vec::with_capacity(room);
            let read = (&file).take(room as u64).read_to_end(&mut piece);
            (read, piece, file)
        });
        let (read, piece, back) = match read.await {
            Ok(done) => done,
            Err(e) => return sink.break_off(&e.to_string()).await,
        };
        file = back;
        match read {
            Ok(0) => return,
            Ok(_) if sink.send(Bytes::from(piece)).await.is_err() => return,
            Ok(_) => {}
            Err(e) => return sink.break_off(&e.to_string()).await,
        }
    }
}

async fn restore(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    app.control.read(prism_state::is_restorable).await?;
    let offset = request.query.number("offset").unwrap_or(0);
    let token = request.caller.as_ref().map(|caller| caller.token);
    let mut incoming = app.incoming.0.lock().await;
    if offset == 0 {
        let dir = app.config.spool.clone();
        *incoming = Some(Upload {
            file: blocking(move || tempfile::tempfile_in(&dir)).await?,
            token,
            size: 0,
            last: 0,
        });
    }
    let received = incoming.as_ref().filter(|up| up.token == token);
    let expected = received.map_or(0, |up| up.size);
    let mut upload = match incoming.take() {
        Some(upload) if received_is(&upload, token, offset) => upload,
        other => {
            *incoming = other;
            return Err(ApiError::invalid(format!(
                "received a backup chunk at offset {offset}, expected offset {expected}; nothing was changed, restart the upload"
            ))
            .detail("offset", expected));
        }
    };
    let body = request.body.clone();
    let upload = blocking(move || {
        // The answer to its last piece may have been lost.
        upload.file.seek(io::SeekFrom::Start(offset))?;
        upload.file.write_all(&body)?;
        upload.size = offset + body.len() as u64;
        upload.file.set_len(upload.size)?;
        upload.last = offset;
        Ok(upload)
    });
    let upload = upload.await?;
    let received = upload.size;
    if request.query.flag("more") {
        *incoming = Some(upload);
        let mut view = view(received);
        view.restored = false;
        return answer::json(&view);
    }
    drop(incoming);
    let done = app.control.restore(Box::new(upload.file), request.origin());
    let done = done.await?;
    for warning in done.warnings {
        request.effect.warn(&warning);
    }
    answer::json(&RestoreView {
        cluster: Some(done.head.cluster),
        revision: Some(done.head.revision),
        jobs: Some(done.jobs),
        retried: Some(done.retried),
        ended: Some(done.ended),
        events: Some(done.events),
        ..view(received)
    })
}

/// Whether a piece is of this upload: the next one, or the last one again.
fn received_is(upload: &Upload, token: Option<TokenId>, offset: u64) -> bool {
    upload.token == token && (offset == upload.size || offset == upload.last)
}

fn view(received: u64) -> RestoreView {
    RestoreView {
        received,
        restored: true,
        cluster: None,
        revision: None,
        jobs: None,
        retried: None,
        ended: None,
        events: None,
    }
}
