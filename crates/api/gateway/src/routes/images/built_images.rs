//! Handlers for `/built-images`, and the pinning of built images in specs.

use std::io;

use axum::body::Body;
use axum::http::Response;
use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt};
use prism_api::{BuiltImageView, ImageView, Op};
use prism_control::Control;
use prism_downloads::{ArchivePart, archive_parts};
use prism_spec::{ContentRange, InstanceSpec};
use prism_state::{Command, ImageCommand, ImageRecord, State};
use prism_types::{Noun, Reason, ResolvedImage, TokenId, Verb, built_image_name};

use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::response;
use crate::routes::admission::field_error;

/// Batches that an export reads ahead.
const READ_AHEAD: usize = 2;

/// Pins an instance's image if it is a built one.
pub fn resolve(
    state: &State,
    spec: &InstanceSpec,
    name: &str,
    caller: Option<TokenId>,
) -> ApiResult<Option<ResolvedImage>> {
    let record = state.built_image(&spec.namespace, name);
    if spec.kind.has_own_image_store() && record.is_some_and(|it| it.image.has_host_base) {
        let message = format!(
            "image: {name} was built on `host`, which Docker cannot provide; use `kind: container`, or another base image"
        );
        return Err(ApiError::invalid(message).detail("field", "image"));
    }
    state
        .resolve_built_image_for(&spec.namespace, name, caller)
        .map_err(|e| field_error("image", e))
}

/// A name selects the image of all later work in its namespace. A token that is limited to sandboxes,
/// such as one given to an untrusted program, must not control it.
pub(crate) fn check_scope(request: &ApiRequest, verb: Verb) -> ApiResult<()> {
    match &request.caller {
        Some(caller) if !caller.scope.allows(Noun::Images, verb) => Err(ApiError::new(
            Reason::Forbidden,
            format!("this token may not {verb} images; use one whose scope includes `images`"),
        )),
        _ => Ok(()),
    }
}

fn view(record: &ImageRecord, name: &str) -> BuiltImageView {
    BuiltImageView {
        namespace: record.namespace.clone(),
        reference: record.image.reference(name),
        bytes: record.image.size().0,
        host_base: record.image.has_host_base,
        created: record.created,
        names: None,
        used_by: None,
    }
}

/// One entry for each name that the caller may see.
pub(crate) fn views(state: &State, request: &ApiRequest) -> Vec<ImageView> {
    let mut views = Vec::new();
    for record in state
        .built_images()
        .filter(|it| request.can_see(&it.namespace))
    {
        let holders = record.holders.iter().filter_map(|id| state.node(*id));
        let mut nodes = Vec::from_iter(holders.map(|it| it.record().name.to_string()));
        nodes.sort();
        views.extend(record.names.keys().map(|name| ImageView {
            name: name.clone(),
            nodes: nodes.clone(),
            built: Some(view(record, name)),
            used_by: None,
        }));
    }
    views
}

/// Returns the requested image, and its name with a tag.
async fn find(app: &App, request: &ApiRequest) -> ApiResult<(ImageRecord, String)> {
    let (text, namespace) = (request.param("name")?, app.namespace(request).await?);
    let record = app
        .control
        .read(|s| s.find_built_image(&namespace, text).cloned())
        .await?;
    let name = built_image_name(text).unwrap_or_else(|_| record.built_as.clone());
    Ok((record, name))
}

pub(crate) async fn get(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let (record, name) = find(app, request).await?;
    let used_by = match request.may_call(Op::BuiltImageRemove) {
        true => app.control.read(|s| s.image_user(&record)).await,
        false => None,
    };
    response::json(&BuiltImageView {
        names: Some(record.names.keys().cloned().collect()),
        used_by,
        ..view(&record, &name)
    })
}

pub(crate) async fn remove(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let (text, namespace) = (
        request.param("name")?,
        find(app, request).await?.0.namespace,
    );
    check_scope(request, Verb::Delete)?;
    app.propose(
        request,
        Command::Image(ImageCommand::Remove(namespace, text.to_owned())),
    )
    .await?;
    Ok(response::no_content())
}

pub(crate) async fn export(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let (ImageRecord { image, .. }, name) = find(app, request).await?;
    let parts = archive_parts(&image, &name).map_err(|e| ApiError::invalid(e.to_string()))?;
    // An error can be explained only before the response starts.
    let manifest = Vec::from_iter(
        image
            .blobs
            .first()
            .map(|(sha256, size)| ContentRange::rest(sha256, *size, 0)),
    );
    app.control
        .read_image_blobs(&image.digest, &manifest)
        .await?;
    let control = app.control.clone();
    let chunks =
        stream::iter(parts).flat_map(move |part| read(control.clone(), image.digest.clone(), part));
    Ok(response::with_type(
        "application/octet-stream",
        Body::from_stream(chunks),
    ))
}

fn read(
    control: Control,
    digest: String,
    part: ArchivePart,
) -> BoxStream<'static, io::Result<Bytes>> {
    let range = match part {
        ArchivePart::Bytes(bytes) => return stream::iter([Ok(Bytes::from(bytes))]).boxed(),
        ArchivePart::Blob(sha256, size) => ContentRange::rest(&sha256, size, 0),
    };
    let reads = stream::iter(ContentRange::batches([range])).map(move |batch| {
        let (control, digest) = (control.clone(), digest.clone());
        async move {
            let data = control.read_image_blobs(&digest, &batch).await;
            data.map_err(|why| io::Error::other(why.message))
        }
    });
    reads.buffered(READ_AHEAD).boxed()
}
