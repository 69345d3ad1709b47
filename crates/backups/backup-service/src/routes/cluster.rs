//! Handlers for `/cluster/backup` and `/cluster/restore`. Both use an unnamed temporary file, so a
//! slow client cannot prolong a backup and a restore can read its input twice.

use std::fs::File;
use std::io::{self, BufWriter, Read, Seek, Write};
use std::path::Path;
use std::sync::Arc;

use axum::body::Body;
use axum::http::Response;
use bytes::Bytes;
use prism_api::{Op, RestoreView};
use prism_gateway::DiskSpace;
use prism_gateway::service::stream::{self, Sink};
use prism_gateway::service::{ApiError, ApiRequest, ApiResult, App, response};
use prism_state::{AccessCommand, Command, Subject};
use prism_types::{Outcome, Reason, TokenId};
use tokio::sync::Mutex;

use crate::cluster::results::{DataResults, omitted_data_warnings};
use crate::cluster_state::space::{BackupSpace, MEMORY};
use crate::cluster_state::{file, gaps, load};
use crate::{BackupService, Backups};

/// The backup being uploaded in chunks. Only one upload exists at a time.
#[derive(Debug, Default)]
pub(crate) struct IncomingBackup(Mutex<Option<Upload>>);

#[derive(Debug)]
struct Upload {
    file: File,
    /// The uploader's token.
    token: Option<TokenId>,
    size: u64,
    /// The offset of the last chunk, which the client may send again.
    last_offset: u64,
}

fn disk_error(why: &io::Error) -> ApiError {
    let message =
        format!("cannot store the backup on the server's disk: {why}; nothing was changed");
    ApiError::new(Reason::Pressure, message)
}

/// Runs file I/O on a blocking thread.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> ApiResult<T> {
    let outcome = prism_spawn::blocking(work).await;
    let outcome = outcome.unwrap_or_else(|e| Err(io::Error::other(e)));
    outcome.map_err(|why| disk_error(&why))
}

/// Dispatches a backup or restore request.
pub(crate) async fn handle(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    match request.route.op {
        Op::ClusterRepositoryBackup => back_up_to_repository(app, request).await,
        Op::ClusterRestore if request.query.flag("repository") => {
            let body: prism_api::RepositoryRestoreBody = request.json()?;
            let mut variables = body.variables.iter().flatten();
            if let Some((name, _)) =
                variables.find(|it| !prism_api::BUCKET_VARIABLES.contains(&it.0.as_str()))
            {
                return Err(ApiError::invalid(format!(
                    "variables: {name:?} is not a bucket setting"
                )));
            }
            let step = crate::cluster::restore(app.state::<Backups>(), body, request.origin());
            response::json(&step.await?)
        }
        Op::ClusterRestore => restore(app, request).await,
        _ => backup(app, request).await,
    }
}

async fn back_up_to_repository(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let (control, name) = (&app.control, request.param("name")?);
    let plan = control
        .read(|s| {
            s.find_repository(Some(name))
                .map(|it| s.plan_cluster_backup(&it.name))
        })
        .await?;
    let (mut results, mut report) = (
        DataResults::default(),
        prism_api::ClusterDataReport::default(),
    );
    // Queued operations continue under the next leader.
    request.effect.mark();
    let (key, origin) = (request.key.as_ref(), request.origin());
    let ids = results.request(control, plan, key, origin).await?;
    report.operations = ids.iter().map(ToString::to_string).collect();
    if request.query.flag("detach") {
        report.warnings = control.read(omitted_data_warnings).await;
    } else {
        results.wait(control, ids).await?;
    }
    results.add_to(&mut report);
    response::json(&report)
}

async fn backup(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    // The remaining space on a low disk is reserved for accepted work, so try memory instead.
    let disk = app.config.disk.as_ref().map(|gauge| gauge.read());
    let in_memory = matches!(disk, Some(DiskSpace::Low(_))) && !app.control.has_agent_data().await;
    let spool = app.config.spool.clone();
    let sink = blocking(move || {
        let (dir, space) = match in_memory {
            true => (MEMORY.into(), BackupSpace::in_memory(Path::new(MEMORY))?),
            false => (spool.clone(), BackupSpace::on_disk(&spool)?),
        };
        Ok(BufWriter::new(space.limit(tempfile::tempfile_in(dir)?)))
    });
    let (summary, sink, missing) =
        file::back_up(&app.control, sink.await?, &app.config.version).await?;
    let file = blocking(move || {
        let limited = sink.into_inner().map_err(io::IntoInnerError::into_error)?;
        let mut file = limited.into_inner();
        file.rewind()?;
        Ok(file)
    });
    let file = file.await?;
    if let Some(origin) = request.origin() {
        // Audit every backup, because it is a copy of all data.
        let (subject, outcome) = (Subject::Cluster, Outcome::Applied);
        let note = Command::Access(AccessCommand::RecordAudit { subject, outcome });
        app.control.record_audit(note, origin).await?;
    }
    tracing::info!(
        revision = summary.head.revision,
        items = summary.items,
        "backup taken"
    );
    let omitted = app.control.read(gaps::backup_warning).await;
    for warning in missing.into_iter().chain(omitted) {
        request.effect.warn(&warning);
    }
    Ok(stream::response(app, "application/octet-stream", |sink| {
        send(file, sink)
    }))
}

async fn send(file: File, sink: Sink) {
    let mut file = file;
    loop {
        let chunk_bytes = sink.chunk_size();
        let read = prism_spawn::blocking(move || {
            let mut chunk = Vec::with_capacity(chunk_bytes);
            let read = (&file).take(chunk_bytes as u64).read_to_end(&mut chunk);
            (read, chunk, file)
        });
        let (read, chunk, returned) = match read.await {
            Ok(outcome) => outcome,
            Err(e) => return sink.abort(&e.to_string()).await,
        };
        file = returned;
        match read {
            Ok(0) => return,
            Ok(_) if sink.send(Bytes::from(chunk)).await.is_err() => return,
            Ok(_) => {}
            Err(e) => return sink.abort(&e.to_string()).await,
        }
    }
}

async fn restore(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    app.control.read(prism_state::is_restorable).await?;
    let offset = request.query.number("offset").unwrap_or(0);
    let token = request.caller.as_ref().map(|caller| caller.token);
    let mut incoming = app.state::<BackupService>().incoming.0.lock().await;
    if offset == 0 {
        let dir = app.config.spool.clone();
        *incoming = Some(Upload {
            file: blocking(move || tempfile::tempfile_in(&dir)).await?,
            token,
            size: 0,
            last_offset: 0,
        });
    }
    let received = incoming.as_ref().filter(|up| up.token == token);
    let expected = received.map_or(0, |up| up.size);
    let mut upload = match incoming.take() {
        Some(upload) if accepts_chunk(&upload, token, offset) => upload,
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
        // Overwrite from `offset`: the client resends a chunk if the response was lost.
        upload.file.seek(io::SeekFrom::Start(offset))?;
        upload.file.write_all(&body)?;
        upload.size = offset + body.len() as u64;
        upload.file.set_len(upload.size)?;
        upload.last_offset = offset;
        Ok(upload)
    });
    let upload = upload.await?;
    let received = upload.size;
    if request.query.flag("more") {
        *incoming = Some(upload);
        let mut view = view(received);
        view.restored = false;
        return response::json(&view);
    }
    drop(incoming);
    let outcome = load::restore(&app.control, Box::new(upload.file), request.origin(), None);
    let outcome = outcome.await?;
    for warning in outcome.warnings {
        request.effect.warn(&warning);
    }
    response::json(&RestoreView {
        cluster: Some(outcome.header.cluster),
        revision: Some(outcome.header.revision),
        jobs: Some(outcome.jobs),
        retried: Some(outcome.retried),
        ended: Some(outcome.ended),
        events: Some(outcome.events),
        ..view(received)
    })
}

/// Whether a chunk belongs to this upload: either the next chunk or a retry of the last.
fn accepts_chunk(upload: &Upload, token: Option<TokenId>, offset: u64) -> bool {
    upload.token == token && (offset == upload.size || offset == upload.last_offset)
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
        report: None,
    }
}
