//! Handlers for `/sandboxes/{id}/files`. Paths are validated here; the node performs the file
//! operations.

use std::sync::Arc;

use axum::body::Body;
use axum::http::Response;
use prism_api::{FileList, Written};
use prism_spec::TASK_DIR;
use prism_state::Subject;
use prism_types::{Endpoint, Reason};

use crate::app::App;
use crate::ask::Ask;
use crate::channels::Channel;
use crate::refuse::{Answered, Refusal};
use crate::sandboxes::place;
use crate::{answer, output, stream};

/// Longest path, bytes.
const PATH_MAX: usize = 4096;

/// The `path` of the request, beneath the working directory if it is relative. The node opens it beneath the sandbox's root in any case; `..` is refused early and clearly.
pub(crate) fn path_of(ask: &Ask) -> Answered<String> {
    let bad =
        |why: &str| Refusal::invalid(format!("query parameter path {why}")).detail("field", "path");
    let path = ask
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

pub(crate) async fn pack(app: &Arc<App>, ask: &Ask) -> Answered<Response<Body>> {
    let to = Endpoint::Pack(vec![path_of(ask)?]);
    Ok(Channel::open(&place(app, ask, false).await?, to)
        .await?
        .answer(app, true))
}

pub(crate) async fn unpack(app: &Arc<App>, ask: &Ask) -> Answered<Response<Body>> {
    let path = path_of(ask)?;
    let place = place(app, ask, false).await?;
    let is_empty = ask
        .body
        .get(..1024)
        .is_some_and(|end| end.iter().all(|byte| *byte == 0));
    if !is_empty && ask.body.get(257..262) != Some(b"ustar") {
        return Err(Refusal::invalid(
            "the body must be a tar archive, either uncompressed or sent with Content-Encoding: gzip",
        ));
    }
    let work = async {
        let channel = Channel::open(&place, Endpoint::Unpack(format!("{path}/"))).await?;
        let mut rest = ask.body.clone();
        // Closing it says why it takes no more.
        while !rest.is_empty()
            && let Ok(taken) = channel.write(rest.clone(), false).await
        {
            rest = rest.slice(taken..);
        }
        // What went well of it stays, also when this fails.
        Ok(channel.close().await)
    };
    app.on_node(ask, Subject::Sandbox(place.id), work).await??;
    answer::json(&Written {
        path,
        bytes: ask.body.len() as u64,
    })
}

pub(crate) async fn get(app: &Arc<App>, ask: &Ask) -> Answered<Response<Body>> {
    let path = path_of(ask)?;
    let place = place(app, ask, false).await?;
    let listed = if ask.query.flag("stat") {
        vec![place.node.file_stat(place.id, path.clone()).await?]
    } else if ask.query.flag("list") || ask.route.op == prism_api::Op::FileEntries {
        place.node.file_list(place.id, path.clone()).await?
    } else {
        let offset = ask.query.number("offset").unwrap_or(0);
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
    let entries = listed.into_iter().map(output::file).collect();
    answer::json(&FileList { path, entries })
}

pub(crate) async fn put(app: &Arc<App>, ask: Ask) -> Answered<Response<Body>> {
    let path = path_of(&ask)?;
    let mode = mode_of(&ask)?;
    let place = place(app, &ask, false).await?;
    let bytes = ask.body.len() as u64;
    if ask.query.flag("mkdir") {
        if bytes > 0 {
            return Err(Refusal::invalid(
                "a request that creates a directory must have no body",
            ));
        }
        let work = place.node.file_mkdir(place.id, path.clone());
        app.on_node(&ask, Subject::Sandbox(place.id), work).await?;
    } else {
        let work = place
            .node
            .file_write(place.id, path.clone(), ask.body.clone(), mode);
        app.on_node(&ask, Subject::Sandbox(place.id), work).await?;
    }
    answer::json(&Written { path, bytes })
}

pub(crate) async fn delete(app: &Arc<App>, ask: &Ask) -> Answered<Response<Body>> {
    let path = path_of(ask)?;
    let place = place(app, ask, false).await?;
    let work = place.node.file_remove(place.id, path);
    app.on_node(ask, Subject::Sandbox(place.id), work).await?;
    Ok(answer::nothing())
}

pub(crate) fn mode_of(ask: &Ask) -> Answered<u32> {
    let mode = match ask.query.text("mode") {
        None => 0o644,
        Some(text) => u32::from_str_radix(text, 8)
            .ok()
            .filter(|mode| *mode <= 0o777)
            .ok_or_else(|| {
                Refusal::invalid("query parameter mode must be octal permission bits from 0 to 777, like mode_octal in a listing")
                    .detail("field", "mode")
            })?,
    };
    Ok(mode)
}
