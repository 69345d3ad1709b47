//! Conditional requests: `ETag`, `If-Match` and `If-None-Match`. All writes go through the leader,
//! so a local lock makes the check and the write atomic.

use std::sync::Arc;

use axum::body::Body;
use axum::http::header::ETAG;
use axum::http::{HeaderValue, Response, StatusCode};
use prism_protocol::rpc;
use prism_state::State;
use prism_types::{Name, Noun, Reason};
use serde_json::json;
use sha2::{Digest, Sha256};

use crate::app::{App, run_to_completion};
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::registry::dispatch;
use crate::handler::response;
use crate::handler::workload_lookup::LocatedInstance;

/// So much of a file goes into its tag: two writes may have the same time and size.
const HASHED: usize = 64 << 10;
/// As the kernel.
const LINKS_MAX: usize = 40;

/// What has a tag.
enum Resource {
    File(LocatedInstance, String),
    Record(Noun, Option<Name>, String),
}

impl Resource {
    async fn of(app: &App, request: &ApiRequest) -> ApiResult<Self> {
        let noun = request.route.noun;
        Ok(match noun {
            Noun::Sandboxes => {
                let (sandbox, path) = (app.areas.locate_file)(app, request).await?;
                Self::File(sandbox, path)
            }
            Noun::Nodes => {
                let text = request.param("id")?;
                Self::Record(
                    noun,
                    None,
                    app.control
                        .read(|s| s.find_node(text).map(|node| node.record().id.to_string()))
                        .await?,
                )
            }
            Noun::Namespaces => Self::Record(noun, None, request.param("name")?.to_owned()),
            _ => Self::Record(
                noun,
                Some(app.namespace(request).await?),
                request.param("name")?.to_owned(),
            ),
        })
    }

    fn key(&self) -> String {
        match self {
            Self::File(place, path) => format!(
                "file {} {:?}",
                place.id,
                std::path::Path::new(path).components()
            ),
            Self::Record(noun, namespace, name) => format!("{noun} {namespace:?} {name}"),
        }
    }

    /// `None` if it is not there.
    async fn tag(&self, app: &App) -> ApiResult<Option<String>> {
        let digest = match self {
            Self::Record(noun, namespace, name) => {
                let found = app
                    .control
                    .read(|s| settings(s, *noun, namespace.as_ref(), name))
                    .await;
                found.map(|found| Sha256::digest(found.to_string()))
            }
            Self::File(place, path) => {
                let mut entry = match place
                    .node
                    .call(rpc::FileStat {
                        sandbox: place.id,
                        path: path.clone(),
                    })
                    .await
                {
                    Err(why) if why.reason == Reason::NotFound => return Ok(None),
                    entry => entry?,
                };
                // Size and time are those of what is read.
                let mut at = std::path::PathBuf::from(path);
                for _ in 0..LINKS_MAX {
                    let Some(target) = entry.target.take() else {
                        break;
                    };
                    at = at.with_file_name(target);
                    entry = place
                        .node
                        .call(rpc::FileStat {
                            sandbox: place.id,
                            path: at.to_string_lossy().into_owned(),
                        })
                        .await
                        .unwrap_or(entry);
                }
                let begin = place
                    .node
                    .call(rpc::FileRead {
                        sandbox: place.id,
                        path: path.clone(),
                        offset: 0,
                        max: HASHED,
                    })
                    .await;
                let digest =
                    Sha256::new_with_prefix(format!("{} {} ", entry.size, entry.modified.0));
                Some(
                    digest
                        .chain_update(begin.map(|chunk| chunk.data).unwrap_or_default())
                        .finalize(),
                )
            }
        };
        Ok(digest.map(|digest| format!("\"{:.32}\"", hex::encode(digest))))
    }
}

/// What people set of a record; what is in use changes by itself.
fn settings(
    state: &State,
    noun: Noun,
    namespace: Option<&Name>,
    name: &str,
) -> Option<serde_json::Value> {
    match noun {
        Noun::Nodes => {
            let node = state.find_node(name).ok()?.record();
            Some(json!(node.offers.all_labels(&node.labels)))
        }
        Noun::Secrets => Some(json!(state.secret(namespace?, name)?.sealed)),
        Noun::Webhooks => state
            .webhook(namespace?, &name.parse().ok()?)
            .map(|it| json!([it.url, it.events, it.labels, it.sealed])),
        Noun::Volumes => {
            let key = prism_spec::NamedVolume::key(namespace?, &name.parse().ok()?, None);
            let volume = state.volume(&key).filter(|volume| volume.is_available())?;
            Some(json!([volume.node, volume.size]))
        }
        _ => state
            .namespace(&name.parse().ok()?)
            .map(|it| json!([it.created, it.quota, it.retention])),
    }
}

pub(crate) fn failed(why: &str) -> ApiError {
    ApiError::new(Reason::Conflict, format!("{why}; nothing was changed")).with_status(412)
}

/// Holds the conditions of a request against a tag; `Some` is a 304.
pub(crate) fn check(request: &ApiRequest, tag: Option<&str>) -> ApiResult<Option<Response<Body>>> {
    // A proxy that compresses makes a tag weak, or adds to it.
    let holds = |header| {
        request
            .header(header)
            .map(|said| tag.is_some_and(|tag| said == "*" || said.contains(tag.trim_matches('"'))))
    };
    if holds("if-match") == Some(false) {
        return Err(failed(
            "If-Match failed: the resource was changed or removed since that ETag, so fetch it again",
        ));
    }
    match holds("if-none-match") {
        Some(true) if request.route.is_mutating() => {
            Err(failed("If-None-Match failed: the resource already exists"))
        }
        // Other answers have more in them than their tag stands for.
        Some(true) if request.route.policy.cacheable && !request.query.flag("list") => {
            let mut unchanged = response::no_content();
            *unchanged.status_mut() = StatusCode::NOT_MODIFIED;
            Ok(Some(tagged(unchanged, tag)))
        }
        _ => Ok(None),
    }
}

pub(crate) fn tagged(mut answer: Response<Body>, tag: Option<&str>) -> Response<Body> {
    answer
        .headers_mut()
        .extend(tag.and_then(|tag| Some((ETAG, HeaderValue::from_str(tag).ok()?))));
    answer
}

/// Runs the handler of a request if its conditions hold.
pub(crate) async fn serve(app: &Arc<App>, request: ApiRequest) -> ApiResult<Response<Body>> {
    let (route, has) = (request.route, |name: &str| {
        request.headers.contains_key(name)
    });
    let is_conditional = has("if-match") || has("if-none-match");
    if route.is_mutating() && has("if-unmodified-since") && !has("if-match") {
        return Err(failed("If-Unmodified-Since is not supported: use If-Match"));
    }
    if route.is_mutating() && is_conditional && !route.policy.etag {
        return Err(failed(
            "this resource has no ETag, so conditional requests are not supported: use an Idempotency-Key to apply a request only once",
        ));
    }
    let is_hidden = route.noun == Noun::Namespaces
        && request
            .param("name")
            .is_ok_and(|name| name.parse().is_ok_and(|name| !request.can_see(&name)));
    // Workload handlers check their own conditions, so that no lock is held through a wait or a pull.
    if !route.policy.etag || is_hidden || route.noun == Noun::Workloads {
        return (app.areas.dispatch_or_relay)(app, request).await;
    }
    let (resource, app) = (Resource::of(app, &request).await?, app.clone());
    run_to_completion(async move {
        let _turn = app.locks.turn(resource.key()).await;
        let mut tag = None;
        if !route.is_mutating()
            || is_conditional && !crate::middleware::idempotency::is_repeat(&app, &request).await?
        {
            tag = resource.tag(&app).await?;
            if let Some(unchanged) = check(&request, tag.as_deref())? {
                return Ok(unchanged);
            }
        }
        // A repeat answers as the first time did, and the tag may be of somebody else's change by now.
        let is_new = route.is_mutating()
            && !crate::middleware::idempotency::is_repeat(&app, &request).await?;
        let answer = dispatch(&app, request).await?;
        if is_new {
            tag = resource.tag(&app).await.unwrap_or_default();
        }
        Ok(tagged(answer, tag.as_deref()))
    })
    .await
}
