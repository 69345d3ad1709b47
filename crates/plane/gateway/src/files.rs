//! Handlers for `/sandboxes/{id}/files`. Paths are validated here; the node performs the file
//! operations.

use std::sync::Arc;

use axum::body::Body;
use axum::http::Response;
use prism_api::{FileList, Page, Written};
use prism_protocol::FileEntry;
use prism_spec::TASK_DIR;
use prism_state::Subject;
use prism_types::{Endpoint, Reason};

use crate::api_error::{ApiError, ApiResult};
use crate::api_request::ApiRequest;
use crate::app::App;
use crate::channels::Channel;
use crate::sandboxes::place;
use crate::{answer, list, output, stream};

/// Longest path, bytes.
const PATH_MAX: usize = 4096;

/// The `path` of the request, beneath the working directory if it is relative. The node opens it beneath the sandbox's root in any case; `..` is refused early and clearly.
pub(crate) fn path_of(request: &ApiRequest) -> ApiResult<String> {
    let bad = |why: &str| {
        ApiError::invalid(format!("query parameter path {why}")).detail("field", "path")
    };
    let path = request
        .query
        .text("path")
        .ok_or_else(|| bad("is missing; specify a path in the sandbox"))?;
    if path.is_empty() || path.len() > PATH_MAX {
        return Err(bad(&format!("must be 1 to {PATH_MAX} bytes long")));
    }
    if path.split('/').any(|part| part == "..") {
        return Err(bad("must not contain `..`"));
    }
    if path.split('/').any(|part| part.len() > 255) {
        return Err(bad("has a component longer than 255 bytes"));
    }
    Ok(absolute(path))
}

/// A path in a sandbox; relative ones are beneath its working directory, and `~` is root's home.
pub(crate) fn absolute(path: &str) -> String {
    match path.strip_prefix('~') {
        Some(rest) if rest.is_empty() || rest.starts_with('/') => format!("/root{rest}"),
        _ if path.starts_with('/') => path.to_owned(),
        _ => format!("{TASK_DIR}/{path}"),
    }
}

pub(crate) async fn pack(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let to = Endpoint::Pack(vec![path_of(request)?]);
    Ok(Channel::open(&place(app, request, false).await?, to)
        .await?
        .answer(app, true))
}

pub(crate) async fn unpack(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let path = path_of(request)?;
    let place = place(app, request, false).await?;
    let is_empty = request
        .body
        .get(..1024)
        .is_some_and(|end| end.iter().all(|byte| *byte == 0));
    if !is_empty && request.body.get(257..262) != Some(b"ustar") {
        return Err(ApiError::invalid(
            "the body must be a tar archive, either uncompressed or sent with Content-Encoding: gzip",
        ));
    }
    let work = async {
        let channel = Channel::open(&place, Endpoint::Unpack(format!("{path}/"))).await?;
        let mut rest = request.body.clone();
        // Closing it says why it takes no more.
        while !rest.is_empty()
            && let Ok(taken) = channel.write(rest.clone(), false).await
        {
            rest = rest.slice(taken..);
        }
        // What went well of it stays, also when this fails.
        Ok(channel.close().await)
    };
    app.on_node(request, Subject::Sandbox(place.id), work)
        .await??;
    answer::json(&Written {
        path,
        bytes: request.body.len() as u64,
    })
}

pub(crate) async fn get(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let path = path_of(request)?;
    let place = place(app, request, false).await?;
    let listed = if request.query.flag("stat") {
        vec![place.node.file_stat(place.id, path.clone()).await?]
    } else if request.query.flag("list") || request.route.op == prism_api::Op::FileEntries {
        place.node.file_list(place.id, path.clone()).await?
    } else {
        let offset = request.query.number("offset").unwrap_or(0);
        let first = place
            .node
            .file_read(place.id, path.clone(), offset, app.streams.piece())
            .await?;
        if !first.end {
            // Held open, so that all pieces are of one version. A node of an earlier release reads it by its name for each.
            match Channel::open(&place, Endpoint::File(path.clone(), offset)).await {
                Err(e) if e.reason == Reason::Unsupported => {}
                opened => return Ok(opened?.answer(app, true)),
            }
        }
        let copy = move |sink: stream::Sink| async move {
            let mut chunk = first;
            loop {
                let next = chunk.offset + chunk.data.len() as u64;
                let over = chunk.end || chunk.data.is_empty();
                if sink.send(chunk.data).await.is_err() || over {
                    return;
                }
                chunk = match place
                    .node
                    .file_read(place.id, path.clone(), next, sink.piece())
                    .await
                {
                    Ok(chunk) => chunk,
                    Err(e) => return sink.break_off(&e.message).await,
                };
            }
        };
        return Ok(stream::answer(app, "application/octet-stream", copy));
    };
    let Page { items, next } = requested_page(request, listed)?;
    let entries = items.into_iter().map(output::file).collect();
    answer::json(&FileList {
        path,
        entries,
        next,
    })
}

/// Unlike other lists, a directory is returned whole unless the request asks for a page.
fn requested_page(request: &ApiRequest, mut items: Vec<FileEntry>) -> ApiResult<Page<FileEntry>> {
    if request.query.number("limit").is_none() && request.query.text("cursor").is_none() {
        return Ok(Page { items, next: None });
    }
    // The node sorts by bytes, which differs for names that are not UTF-8.
    items.sort_by(|a, b| a.name.cmp(&b.name));
    list::slice(request, items, "dir", |entry| entry.name.clone())
}

pub(crate) async fn put(app: &Arc<App>, request: ApiRequest) -> ApiResult<Response<Body>> {
    let path = path_of(&request)?;
    let mode = mode_of(&request)?;
    let place = place(app, &request, false).await?;
    let bytes = request.body.len() as u64;
    if request.query.flag("mkdir") {
        if bytes > 0 {
            return Err(ApiError::invalid(
                "a request that creates a directory must have no body",
            ));
        }
        let work = place.node.file_mkdir(place.id, path.clone());
        app.on_node(&request, Subject::Sandbox(place.id), work)
            .await?;
    } else {
        let work = place
            .node
            .file_write(place.id, path.clone(), request.body.clone(), mode);
        app.on_node(&request, Subject::Sandbox(place.id), work)
            .await?;
    }
    answer::json(&Written { path, bytes })
}

pub(crate) async fn delete(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let path = path_of(request)?;
    let place = place(app, request, false).await?;
    let work = place.node.file_remove(place.id, path);
    app.on_node(request, Subject::Sandbox(place.id), work)
        .await?;
    Ok(answer::nothing())
}

pub(crate) fn mode_of(request: &ApiRequest) -> ApiResult<u32> {
    let mode = match request.query.text("mode") {
        None => 0o644,
        Some(text) => u32::from_str_radix(text, 8)
            .ok()
            .filter(|mode| *mode <= 0o777)
            .ok_or_else(|| {
                ApiError::invalid("query parameter mode must be octal permission bits from 0 to 777, like mode_octal in a listing")
                    .detail("field", "mode")
            })?,
    };
    Ok(mode)
}
