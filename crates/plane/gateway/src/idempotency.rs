//! Idempotency keys, scoped to the token (to the namespace for submissions) and bound to the
//! request's digest. Responses to changes that go straight to a node, bypassing the store, are
//! cached here temporarily.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};

use axum::body::Body;
use axum::http::{HeaderValue, Response, header::ETAG, request::Parts};
use bytes::Bytes;
use prism_api::{KEY_MAX, Op, Payload, Route};
use prism_control::Control;
use prism_state::{IdempotencyKey, Reply};
use prism_types::{Name, Noun, Outcome, Reason, TokenId};
use sha2::{Digest, Sha256};
use tokio::sync::OnceCell;

use crate::api_error::{ApiError, ApiResult};
use crate::api_request::ApiRequest;
use crate::app::{App, to_the_end};
use crate::query::Query;
use crate::{answer, conditions};

/// Answers that are remembered.
const REMEMBERED: usize = 8192;
/// Largest answer that is remembered, bytes.
const ANSWER_MAX: usize = 16 << 10;

/// The key of a request, if it has one, and the digest of its bytes.
pub(crate) async fn key_of(
    app: &App,
    (route, parts, query): (&Route, &Parts, &Query),
    caller: TokenId,
    body: &Bytes,
) -> ApiResult<Option<(IdempotencyKey, [u8; 32])>> {
    let mut given = parts.headers.get_all("idempotency-key").iter();
    let Some(header) = given.next() else {
        return Ok(None);
    };
    let text = header
        .to_str()
        .ok()
        .filter(|t| (1..=KEY_MAX).contains(&t.len()) && t.bytes().all(|b| b.is_ascii_graphic()));
    let (Some(text), None) = (text, given.next()) else {
        return Err(ApiError::invalid(format!(
            "the idempotency-key header must be a single value of 1 to {KEY_MAX} visible ASCII characters, without spaces"
        ))
        .detail("field", "idempotency-key"));
    };
    let head = |query: &str| {
        Sha256::new_with_prefix(format!("{}\0{}\0{query}\0", parts.method, parts.uri.path()))
    };
    let meant = head(&query.sorted());
    let (request_digest, of_bytes) = if matches!(route.request, Payload::Raw) {
        // None of these keys outlives its leader.
        let digest = meant.chain_update(body).finalize().into();
        (digest, digest)
    } else {
        let same = without_times(body);
        let body = same.as_deref().unwrap_or(body);
        let json = crate::request_digest::of_json(if body.is_empty() { b"{}" } else { body });
        let sent = head(parts.uri.query().unwrap_or_default()).chain_update(body);
        (
            meant
                .chain_update(json.as_ref().map_or(body, |json| json))
                .finalize()
                .into(),
            sent.finalize().into(),
        )
    };
    let key = IdempotencyKey {
        key: format!("{caller}:{text}").into(),
        request_digest,
    };
    Ok(Some((
        as_stored(key, Some(of_bytes), &app.control).await,
        of_bytes,
    )))
}

/// The key with the digest of the request's bytes, if an earlier release has kept it so.
pub(crate) async fn as_stored(
    key: IdempotencyKey,
    of_bytes: Option<[u8; 32]>,
    control: &Control,
) -> IdempotencyKey {
    let old = IdempotencyKey {
        key: key.key.clone(),
        request_digest: of_bytes.unwrap_or(key.request_digest),
    };
    match control
        .read(|s| prism_state::answered(s, &old, control.now()))
        .await
    {
        Ok(Some(_)) => old,
        _ => key,
    }
}

/// Runs the handler of a request, unless that was done under its key.
pub(crate) async fn serve(app: &Arc<App>, mut request: ApiRequest) -> ApiResult<Response<Body>> {
    use Op::*;
    let Some(key) = request.key.clone() else {
        return conditions::serve(app, request).await;
    };
    match request.route.op {
        // These are no command with the key, so it is not stored. Who hangs up is the one who repeats.
        ExecInput
        | ChannelWrite
        | SnapshotCreate
        | FilePut
        | FileDelete
        | ArchivePut
        | ExecSignal
        | ExecResize
        | SandboxSignal
        | SecretSet
        | VolumePut
        | VolumeRemove
        | ImageRemove
        | SnapshotDelete
        | WebhookTest
        | WorkloadExecInput
        | WorkloadExecSignal
        | WorkloadExecResize
        | SandboxPause
        | SandboxResume
        | WorkloadConsoleWrite
        | WorkloadSnapshotCreate
        | WorkloadSnapshotRestore
        | WorkloadSnapshotDelete => {
            return to_the_end(remembered(app.clone(), key, request)).await;
        }
        ChannelOpen | ChannelClose | WorkloadConsoleOpen | WorkloadConsoleClose => {
            return remembered(app.clone(), key, request).await;
        }
        _ => {}
    }
    let Ok(Some(first)) = app
        .control
        .read(|s| prism_state::answered(s, &key, app.control.now()))
        .await
    else {
        return conditions::serve(app, request).await;
    };
    keep_subject(app, &mut request).await;
    // A refusal that will pass is not `applied`, at which clients give up; nor may it be `not_applied`.
    request.effect.mark();
    conditions::serve(app, request)
        .await
        .map_err(|mut refusal| {
            if !refusal.rejection.retryable {
                refusal.rejection.outcome = Outcome::Applied;
                refusal.rejection.message +=
                    "; this request was already applied with the same idempotency key";
            }
            match first {
                Reply::SandboxCreated { id } => refusal.detail("id", id.to_string()),
                Reply::WorkloadApplied { id, .. } => refusal.detail("id", id.to_string()),
                _ => refusal,
            }
        })
}

async fn remembered(
    app: Arc<App>,
    key: IdempotencyKey,
    request: ApiRequest,
) -> ApiResult<Response<Body>> {
    let first = async {
        let effect = request.effect.clone();
        let (head, body) = match conditions::serve(&app, request)
            .await
            .map_err(|why| effect.amend(why))
        {
            Err(why)
                if why.rejection.outcome != Outcome::NotApplied && !why.rejection.retryable =>
            {
                return Ok(Err(why));
            }
            answer => answer?.into_parts(),
        };
        let body = axum::body::to_bytes(body, usize::MAX)
            .await
            .unwrap_or_default();
        Ok(Ok((body, head.headers.get(ETAG).cloned())))
    };
    let (body, tag) = app
        .replays
        .cell(&key)?
        .get_or_try_init::<ApiError, _, _>(|| first)
        .await?
        .clone()?;
    let mut answer = if body.is_empty() {
        answer::nothing()
    } else {
        answer::of("application/json", body)
    };
    answer.headers_mut().extend(tag.map(|tag| (ETAG, tag)));
    Ok(answer)
}

/// Has a repeat be about what its name meant the first time.
async fn keep_subject(app: &App, request: &mut ApiRequest) {
    let (Some(key), Ok(name)) = (&request.key, request.param("id")) else {
        return;
    };
    let first = |s: &prism_state::State| {
        let then = s.key_used(&key.key, app.control.now())?;
        match request.route.noun {
            Noun::Jobs | Noun::Sweeps => s.job_as_of(name, &request.visibility(), then),
            Noun::Sandboxes => s.sandbox_as_of(name, &request.visibility(), then),
            _ => None,
        }
    };
    if let Some(id) = app.control.read(first).await {
        request.params.insert(0, ("id".to_owned(), id.to_string()));
    }
}

/// Whether it was carried out under its key already; refuses another request under that.
pub(crate) async fn is_repeat(app: &App, request: &ApiRequest) -> ApiResult<bool> {
    let Some(key) = &request.key else {
        return Ok(false);
    };
    Ok(app
        .control
        .read(|s| prism_state::answered(s, key, app.control.now()))
        .await?
        .is_some())
}

/// The key of a submission as all tokens share it that submit to its namespace: a token is renewed, and two runners have one each.
/// Versions before kept it for its token alone, and what they have kept holds.
pub(crate) async fn for_namespace(
    own: IdempotencyKey,
    namespace: &Name,
    control: &Control,
) -> IdempotencyKey {
    let digest = control.read(|state| {
        // One that is made anew has none of the keys of the one before.
        let began = state.namespace(namespace).map_or(0, |n| n.events_from);
        let digest = Sha256::new_with_prefix(format!("{namespace} {began}"));
        (!state.has_key(&own.key)).then_some(digest)
    });
    let Some(digest) = digest.await else {
        return own;
    };
    let whose = crate::ca::hex(&digest.finalize().into());
    let text = own.key.split_once(':').map_or("", |(_token, text)| text);
    IdempotencyKey {
        key: format!("{}:{text}", &whose[..32]).into(),
        ..own
    }
}

/// A job without the times of its files, if it has any: the same project has others after it was checked out anew.
fn without_times(body: &[u8]) -> Option<Vec<u8>> {
    let has = |field: &[u8]| body.windows(field.len()).any(|part| part == field);
    if !has(br#""file_times""#) && !has(br#""trees""#) {
        return None;
    }
    let mut job: serde_json::Map<String, serde_json::Value> = serde_json::from_slice(body).ok()?;
    let times = job.remove("file_times");
    match job.get_mut("trees").and_then(|trees| trees.as_array_mut()) {
        // A tree's `version` is its digest without them.
        Some(trees) => trees
            .iter_mut()
            .filter_map(|tree| tree.as_object_mut())
            .filter(|tree| tree.contains_key("version"))
            .for_each(|tree| drop(tree.remove("sha256"))),
        None => drop(times?),
    }
    serde_json::to_vec(&job).ok()
}

/// A body and its `ETag`, or a failure after something was changed.
type CachedResponse = Arc<OnceCell<ApiResult<(Bytes, Option<HeaderValue>)>>>;

/// Answers by key.
#[derive(Debug, Default)]
pub(crate) struct ReplayCache(Mutex<ReplayEntries>);

#[derive(Debug, Default)]
struct ReplayEntries {
    order: VecDeque<Arc<str>>,
    by_key: HashMap<Arc<str>, ([u8; 32], CachedResponse)>,
}

impl ReplayCache {
    /// Does a thing once for a key; a repeat gets the first answer. Without a key it is simply done.
    pub(crate) async fn once(
        &self,
        key: Option<&IdempotencyKey>,
        work: impl Future<Output = ApiResult<Bytes>>,
    ) -> ApiResult<Bytes> {
        let Some(key) = key else {
            return work.await;
        };
        let cell = self.cell(key)?;
        cell.get_or_try_init(|| async {
            let answer = work.await?;
            debug_assert!(
                answer.len() <= ANSWER_MAX,
                "only small answers are remembered"
            );
            ApiResult::Ok(Ok((answer, None)))
        })
        .await?
        .clone()
        .map(|(body, _)| body)
    }

    fn cell(&self, key: &IdempotencyKey) -> ApiResult<CachedResponse> {
        let mut kept = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((digest, cell)) = kept.by_key.get_mut(&key.key) {
            // A refusal does not use a key up.
            if !cell.initialized() && Arc::strong_count(cell) == 1 {
                *digest = key.request_digest;
            }
            if *digest != key.request_digest {
                return Err(ApiError::new(
                    Reason::KeyReused,
                    "this idempotency key was already used for another request; nothing was changed, use a new key",
                ));
            }
            return Ok(cell.clone());
        }
        if kept.order.len() >= REMEMBERED
            && let Some(oldest) = kept.order.pop_front()
        {
            kept.by_key.remove(&oldest);
        }
        let cell = CachedResponse::default();
        kept.order.push_back(key.key.clone());
        kept.by_key
            .insert(key.key.clone(), (key.request_digest, cell.clone()));
        Ok(cell)
    }
}
