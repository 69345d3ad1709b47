//! Handlers for `/events`: paged history or a stream of server-sent events.

pub(crate) mod follow;
pub(crate) mod handlers;
pub(crate) mod kinds;
mod subject_lookup;

use std::ops::Range;
use std::sync::Arc;

use axum::body::Body;
use axum::http::Response;
pub(crate) use follow::gap;
pub(crate) use kinds::check_kind;
use prism_api::{AuditView, EventPage, EventView, Page, RemovedEvents, Role};
use prism_state::{
    Actor, Audit, AuditCheck, EventRecord, State, Subject, Visibility, decode_event,
    decode_history, decode_meta, event_key, events_prefix, history_key, meta_key,
};
use prism_store::{Key, KeyRange};
use prism_types::{Reason, TokenId};

use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::watch::follows;
use crate::handler::{list, response};

/// Number of events read from the store per page.
const RANGE_ITEMS: usize = 256;

fn subject(subject: &Subject) -> String {
    match subject {
        Subject::Cluster => "cluster".to_owned(),
        Subject::Node(id) => id.to_string(),
        Subject::Job(id) => id.to_string(),
        Subject::Task(id, index) => format!("{id}.{index}"),
        Subject::Sandbox(id) => id.to_string(),
        Subject::Schedule(id) => id.to_string(),
        Subject::Pipeline(id) => id.to_string(),
        Subject::Workload(id) => id.to_string(),
        Subject::Agent(id) => id.to_string(),
        Subject::Token(id) => id.to_string(),
        Subject::Namespace(name) => name.to_string(),
    }
}

fn audit_view(audit: Audit) -> AuditView {
    let origin = audit.origin;
    let (token, actor) = match origin.actor {
        Actor::Token { id, name } => (Some(id), name),
        Actor::Certificate(name) => (None, name),
    };
    AuditView {
        token,
        actor: actor.to_string(),
        op: origin.op.to_string(),
        from: origin.from.to_string(),
        request_id: origin.request_id.to_string(),
        outcome: audit.outcome,
        prev: hex::encode(audit.prev),
    }
}

fn view(record: EventRecord) -> EventView {
    EventView {
        seq: record.seq,
        at: record.at,
        kind: record.kind.to_string(),
        subject: subject(&record.subject),
        resource: record.resource,
        message: record.message,
        reason: record.reason,
        namespace: record.namespace,
        audit: record.audit.map(|audit| audit_view(*audit)),
    }
}

/// Selects the events that the caller requested and may see.
#[derive(Debug)]
pub struct EventSelector {
    subject: Option<String>,
    /// The name by which the subject was requested, if it was not an ID.
    name: Option<String>,
    /// Selects every resource that has had this `KIND/NAME`.
    resource: Option<String>,
    kinds: Vec<String>,
    period: list::Period,
    visibility: Visibility,
    admin: bool,
    token: Option<TokenId>,
}

impl EventSelector {
    /// Selects these kinds as a viewer of one namespace sees them.
    pub fn in_namespace(namespace: &prism_types::Name, kinds: Vec<String>) -> Self {
        let visibility = Visibility {
            allowed: Some([namespace.clone()].into()),
            within: Some(namespace.clone()),
        };
        Self::of_kinds(visibility, kinds)
    }

    fn of_kinds(visibility: Visibility, kinds: Vec<String>) -> Self {
        Self {
            subject: None,
            name: None,
            resource: None,
            kinds,
            period: list::Period::default(),
            visibility,
            admin: false,
            token: None,
        }
    }

    fn from_request(request: &ApiRequest) -> ApiResult<Self> {
        let text = |name| request.query.text(name).map(str::to_owned);
        let caller = request.caller.as_ref();
        let selector = Self {
            subject: text("subject").map(|id| id.to_ascii_lowercase()),
            name: text("subject").filter(|text| !subject_lookup::is_id(text)),
            resource: None,
            kinds: request
                .query
                .words("kind")
                .map(check_kind)
                .collect::<ApiResult<_>>()?,
            period: list::Period::from_request(request, "created")?,
            visibility: request.visibility(),
            token: caller.map(|caller| caller.token),
            admin: caller.is_some_and(|caller| caller.role == Role::Admin),
        };
        let audit = selector.kinds.iter().any(|kind| within(kind, "audit"));
        if audit && !selector.admin {
            return Err(ApiError::new(
                Reason::Forbidden,
                "reading audit events requires an administrator's token",
            ));
        }
        Ok(selector)
    }

    /// Whether the caller may see this event in the requested namespace.
    fn can_see(&self, state: &State, event: &EventRecord) -> bool {
        let is_own = matches!(&event.audit, Some(audit) if matches!(audit.origin.actor, Actor::Token { id, .. } if Some(id) == self.token));
        let is_of_token = matches!(event.subject, Subject::Token(_));
        let is_for_admins = event.audit.is_some() || is_of_token;
        let is_own_action = self.visibility.within.is_none() && is_own && event.namespace.is_none();
        (state.is_event_visible(&self.visibility, event) || is_own_action)
            && (self.admin || !is_for_admins)
    }

    fn matches(&self, event: &EventView) -> bool {
        let subject = self.subject.as_deref();
        subject.is_none_or(|id| within(&event.subject, id))
            && self
                .resource
                .as_deref()
                .is_none_or(|name| is_about(event, name))
            && (self.kinds.is_empty() || self.kinds.iter().any(|k| within(&event.kind, k)))
            && self.period.contains(Some(event.at))
    }
}

/// Whether an event is about the resource with this `KIND/NAME`, or about one of its tasks.
fn is_about(event: &EventView, name: &str) -> bool {
    let resource = event.resource.as_deref().unwrap_or_default();
    resource == name || event.subject.contains('.') && within(resource, name)
}

/// Whether `text` equals `prefix` or is a dotted child of it, such as a job's task or a kind in a family.
fn within(text: &str, prefix: &str) -> bool {
    text.strip_prefix(prefix)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// The result of reading one page of stored events.
#[derive(Debug)]
pub struct EventBatch {
    /// The selected events.
    pub matching: Vec<EventView>,
    /// The sequence number at which the next read starts.
    pub next: u64,
    /// Whether the page was full, so more events may follow.
    pub is_full: bool,
}

/// Scans up to `max` events in order, starting at `from`, and returns those that match.
pub async fn read(
    app: &App,
    selector: &EventSelector,
    from: u64,
    max: usize,
) -> ApiResult<EventBatch> {
    let mut range = KeyRange::prefix(Key::from(events_prefix().to_owned()));
    range.start = Key::from(event_key(from));
    let page = app.control.store().range(range, None, max).await?;
    let decoded = page
        .items
        .iter()
        .map(|item| decode_event(&item.key, &item.value));
    let mut events = decoded.collect::<Result<Vec<_>, _>>()?;
    let next = events
        .last()
        .map_or(from, |last| last.seq.saturating_add(1));
    app.control
        .read(|s| {
            events.retain(|event| selector.can_see(s, event));
            // Older events have no stored name. Audit events are returned as stored.
            for event in events
                .iter_mut()
                .filter(|it| it.resource.is_none() && it.audit.is_none())
            {
                event.resource = s.subject_name(&event.subject);
            }
        })
        .await;
    Ok(EventBatch {
        matching: events
            .into_iter()
            .map(view)
            .filter(|e| selector.matches(e))
            .collect(),
        next,
        is_full: page.more || page.items.len() == max,
    })
}

/// Rejects a resume position that this log never issued, because the client would silently miss events.
async fn check_resume_position(app: &App, number: u64) -> ApiResult<()> {
    let next = app.control.read(|s| s.meta().events_next).await;
    let restored = next - next % State::RESTORE_STEP;
    let error = if number >= next.max(1) {
        ApiError::invalid(format!(
            "there is no event {number} in this cluster yet; to filter by time, use created_after"
        ))
    } else if number > 0
        && number + 1 < restored
        && app
            .control
            .store()
            .get(event_key(number).as_bytes(), None)
            .await?
            .is_none()
    {
        let why = format!(
            "this cluster was restored from a backup and has no event {number}: fetch the current state of the resources you are watching, then resume from {}",
            restored - 1
        );
        ApiError::new(Reason::Expired, why).detail("since", restored - 1)
    } else {
        return Ok(());
    };
    Err(error.detail("field", "since"))
}

/// Collects the matching events in `range`, oldest first, stopping once there are more than `limit`.
async fn forwards(
    app: &App,
    selector: &EventSelector,
    mut range: Range<u64>,
    limit: usize,
) -> ApiResult<Vec<EventView>> {
    let mut items = Vec::new();
    while items.len() <= limit && !range.is_empty() {
        let batch = read(app, selector, range.start, RANGE_ITEMS).await?;
        items.extend(
            batch
                .matching
                .into_iter()
                .filter(|event| event.seq < range.end),
        );
        range.start = if batch.is_full { batch.next } else { range.end };
    }
    Ok(items)
}

/// Like [`forwards`], but newest first. The store only reads forwards, so this steps back in
/// windows that grow while nothing matches.
async fn backwards(
    app: &App,
    selector: &EventSelector,
    mut range: Range<u64>,
    limit: usize,
) -> ApiResult<Vec<EventView>> {
    let (mut items, mut step) = (Vec::new(), RANGE_ITEMS as u64);
    while items.len() <= limit && !range.is_empty() {
        let start = range.end.saturating_sub(step).max(range.start);
        let batch = forwards(app, selector, start..range.end, 16 * RANGE_ITEMS).await?;
        if batch.len() > 16 * RANGE_ITEMS {
            step /= 2;
            continue;
        }
        step <<= u8::from(batch.is_empty());
        items.extend(batch.into_iter().rev());
        range.end = start;
    }
    Ok(items)
}

/// The newest event of a kind, in any namespace.
pub(crate) async fn last_of_kind(app: &App, kind: &str) -> ApiResult<Option<EventView>> {
    let selector = EventSelector::of_kinds(Visibility::everything(), vec![kind.to_owned()]);
    let end = app.control.read(|s| s.meta().events_next).await;
    Ok(backwards(app, &selector, 0..end, 0)
        .await?
        .into_iter()
        .next())
}

pub(crate) async fn list(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let last = request.last_event_id().map(|id| {
        id.parse()
            .map_err(|_| crate::handler::sse::invalid_event_id())
    });
    let last = last.transpose()?;
    let since = last.or(request.query.number("since"));
    let tag = list::tag(request, "v", "desc");
    let cursor: Option<u64> = list::cursor(request, &tag)?;
    let mut selector = EventSelector::from_request(request)?;
    if let Some(name) = selector.name.clone() {
        // Ignore `since` here: clients note a sequence number, submit, and then query by name.
        let found = subject_lookup::resolve(app, &selector, &name, cursor.or(last)).await;
        match found {
            Err(error) if error.rejection.reason == Reason::NotFound => {
                let find =
                    |s: &State| subject_lookup::qualified_name(s, &selector.visibility, &name);
                let resource = app.control.read(find).await.ok_or(error)?;
                (selector.subject, selector.name) = (None, None);
                selector.resource = Some(resource);
            }
            found => selector.subject = Some(found?),
        }
    }
    if let Some(since) = since {
        check_resume_position(app, since).await?;
    }
    let is_backwards = request.query.text("order") == Some("desc");
    let end = app.control.read(|s| s.meta().events_next).await;
    let after = |number: u64| number.saturating_add(1);
    if follows(request) {
        if is_backwards {
            return Err(
                ApiError::invalid("events can only be followed oldest first")
                    .detail("field", "order"),
            );
        }
        // Without a start position, stream only new events.
        let start = request.query.number("created_after").map_or(end, |_| 0);
        return Ok(follow::respond(
            app,
            request,
            selector,
            since.max(cursor).map_or(start, after),
        )
        .await);
    }
    let limit = list::limit(request)?;
    let from = cursor.filter(|_| !is_backwards).or(since).map_or(0, after);
    let items = match is_backwards {
        true => backwards(app, &selector, from..cursor.unwrap_or(end).min(end), limit).await?,
        false => forwards(app, &selector, from..end, limit).await?,
    };
    let removed = gap(app, &selector, from).await;
    let Page { items, next } = list::page(items, limit, &tag, |e| e.seq.to_string());
    let removed = removed.map(|r| RemovedEvents {
        count: r.count,
        last: r.last,
        at: r.at,
    });
    response::json(&EventPage {
        items,
        next,
        removed,
    })
}

/// `GET /events/verify`: reads all stored events at one revision and verifies the audit hash chain.
pub(crate) async fn verify(app: &Arc<App>) -> ApiResult<Response<Body>> {
    let store = app.control.store();
    let at = Some(store.status().revision);
    let meta = store.range(KeyRange::prefix(meta_key()), at, 1).await?;
    let meta = match meta.items.first() {
        Some(item) => decode_meta(&item.key, &item.value)?,
        None => Default::default(),
    };
    let history = store.get(history_key().as_bytes(), at).await?;
    let history = history.map(|item| decode_history(&item.key, &item.value));
    let mut check = AuditCheck::new(meta, &history.transpose()?.unwrap_or_default());
    let mut range = KeyRange::prefix(Key::from(events_prefix().to_owned()));
    loop {
        let page = store.range(range.clone(), at, RANGE_ITEMS).await?;
        for item in &page.items {
            check.check_event(&item.key, &item.value)?;
        }
        match page.items.last() {
            Some(last) if page.more => range = range.after(&last.key),
            _ => break,
        }
    }
    let found = check.finish();
    let (broken_at, why) = found.broken.map(|b| (b.seq, b.why)).unzip();
    response::json(&prism_api::AuditCheck {
        ok: broken_at.is_none(),
        events: found.events,
        removed: Some(found.removed),
        first: found.range.map(|(first, _)| first),
        last: found.range.map(|(_, last)| last),
        head: hex::encode(found.head),
        broken_at,
        why,
    })
}
