//! Serves an agent's stashes and the committed version of its directory.

use axum::body::Body;
use axum::http::Response;
use prism_agent_blobs::{EntryKind, Manifest, ManifestEntry, WORKDIR_ORIGINALS};
use prism_agents::AgentRecord;
use prism_api::FileType;
use prism_api::agent::{AgentFile, AgentStateView};
use prism_types::{Reason, Rejection};

use super::{find, missing, required};
use crate::app::App;
use crate::handler::accept::BYTES;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::{response, stream};

pub(crate) async fn state(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let id = find(app, request).await?.id;
    let (agent, stashes) = app.agents().stashes(id).await?;
    let manifest = manifest(app, &agent).await?;
    let files = manifest
        .entries
        .iter()
        .filter(|entry| entry.path.split(|byte| *byte == b'/').next() != Some(WORKDIR_ORIGINALS))
        .map(|entry| file_view(&manifest, entry))
        .collect();
    response::json(&AgentStateView {
        stashes,
        version: version(&agent),
        files,
    })
}

pub(crate) async fn file(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let agent = find(app, request).await?;
    let path = required(request, "path")?;
    if request
        .query
        .text("version")
        .is_some_and(|wanted| Some(wanted) != version(&agent).as_deref())
    {
        let message = format!(
            "agent {} has saved its directory again; pause the agent, or read the new version",
            agent.name
        );
        return Err(ApiError::new(Reason::Conflict, message));
    }
    let relative = path
        .strip_prefix("/agent/")
        .unwrap_or(path)
        .trim_start_matches("./");
    let content = manifest(app, &agent)
        .await?
        .file(relative.as_bytes())
        .cloned();
    let content = content.ok_or_else(|| missing("saved regular file", path))?;
    let (blobs, mut offset) = (app.control.blobs(), 0);
    // Read before the response starts, so that lost data gets an error status.
    let mut piece = blobs
        .read_file(&agent.namespace, &content, offset)
        .await
        .map_err(Rejection::from)?;
    Ok(stream::response(app, BYTES, move |sink| async move {
        while !piece.is_empty() {
            offset += piece.len() as u64;
            if sink.send(piece).await.is_err() {
                return;
            }
            piece = match blobs.read_file(&agent.namespace, &content, offset).await {
                Ok(piece) => piece,
                Err(error) => return sink.abort(&error.to_string()).await,
            };
        }
    }))
}

fn version(agent: &AgentRecord) -> Option<String> {
    agent.directory.map(|blob| blob.sha256.to_string())
}

async fn manifest(app: &App, agent: &AgentRecord) -> Result<Manifest, Rejection> {
    match agent.directory {
        Some(version) => Ok(app
            .control
            .blobs()
            .manifest(&agent.namespace, version)
            .await?),
        None => Ok(Manifest::default()),
    }
}

fn file_view(manifest: &Manifest, entry: &ManifestEntry) -> AgentFile {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let (kind, target) = match &entry.kind {
        EntryKind::Directory => (FileType::Dir, None),
        EntryKind::File(_) | EntryKind::HardLink(_) => (FileType::File, None),
        EntryKind::Symlink(target) => (FileType::Symlink, Some(text(target))),
    };
    AgentFile {
        path: text(&entry.path),
        kind,
        size: manifest.file(&entry.path).map_or(0, |file| file.size),
        mode: entry.mode,
        target,
    }
}
