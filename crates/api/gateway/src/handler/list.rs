//! Paging and filters shared by all list routes: limit, cursor, labels and namespace.

use std::collections::BTreeSet;
use std::ops::Range;
use std::str::FromStr;
use std::sync::Arc;

use prism_api::{LIMIT_DEFAULT, LIMIT_MAX, Op, Page, RouteScope};
use prism_state::{JobFilter, OwnerRecord, ScanOrder, State, Visibility};
use prism_types::{Id, Labels, Name, TimeMs, nearest};

use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;

/// Maximum length of a cursor, in bytes.
const CURSOR_MAX: usize = 1024;

/// Returns the requested page size.
pub fn limit(request: &ApiRequest) -> ApiResult<usize> {
    match request.query.number("limit") {
        None => Ok(LIMIT_DEFAULT as usize),
        Some(0) => Err(ApiError::invalid(format!(
            "query parameter limit is 0; expected 1 to {LIMIT_MAX}"
        ))
        .detail("field", "limit")),
        Some(n) => Ok(usize::try_from(n).unwrap_or(LIMIT_MAX as usize)),
    }
}

/// Returns how many records a list may examine.
pub(crate) fn scan_limit(request: &ApiRequest) -> u64 {
    request.query.number("scan_limit").unwrap_or(u64::MAX)
}

/// The `search` parameter, which matches a part of a name or a whole ID.
#[derive(Debug)]
pub struct Search {
    /// In lower case. Without a search it is empty, and so matches every name.
    text: String,
    id: Option<Id>,
}

impl Search {
    /// Reads the query parameter.
    pub fn from_request(request: &ApiRequest) -> Self {
        let text = request.query.text("search").unwrap_or_default();
        let text = text.trim().to_lowercase();
        let id = text.parse().ok();
        Self { text, id }
    }

    /// Whether the search finds the name, or the ID if the resource has one.
    pub fn matches(&self, name: &str, id: impl Into<Option<Id>>) -> bool {
        self.text.is_empty()
            || name.to_lowercase().contains(&self.text)
            || self.id.is_some() && self.id == id.into()
    }
}

/// Returns the cursor tag for the requested sort order.
pub(crate) fn tag(request: &ApiRequest, default_tag: &str, other_order: &str) -> String {
    match request.query.text("order") == Some(other_order) {
        true => format!("{default_tag}r"),
        false => default_tag.to_owned(),
    }
}

/// Returns the direction of a list that is newest first by default.
pub(crate) fn order(request: &ApiRequest) -> ScanOrder {
    match request.query.text("order") {
        Some("asc") => ScanOrder::Ascending,
        _ => ScanOrder::Descending,
    }
}

/// Parses the cursor, which marks the end of the previous page. `tag` prevents using one list's
/// cursor on another list.
pub fn cursor<T: FromStr>(request: &ApiRequest, tag: &str) -> ApiResult<Option<T>> {
    let Some(text) = request.query.text("cursor") else {
        return Ok(None);
    };
    let value = (text.len() <= CURSOR_MAX)
        .then(|| text.strip_prefix(tag)?.strip_prefix('.')?.parse().ok())
        .flatten();
    match value {
        Some(value) => Ok(Some(value)),
        None => Err(ApiError::invalid(
            "the cursor is not valid for this list; start again without it",
        )
        .detail("field", "cursor")),
    }
}

/// Builds a page from up to `limit + 1` items. The extra item shows that there is a next page.
/// `cursor_key` returns an item's position for the cursor.
pub fn page<T>(
    mut items: Vec<T>,
    limit: usize,
    tag: &str,
    cursor_key: impl Fn(&T) -> String,
) -> Page<T> {
    let more = items.len() > limit;
    items.truncate(limit);
    let next = items
        .last()
        .filter(|_| more)
        .map(|last| cursor_after(tag, cursor_key(last)));
    Page { items, next }
}

/// The cursor that continues a list after `position`.
pub(crate) fn cursor_after(tag: &str, position: impl std::fmt::Display) -> String {
    format!("{tag}.{position}")
}

/// Pages a short list that is fully in memory and sorted by name.
pub fn paginate<T>(
    request: &ApiRequest,
    items: Vec<T>,
    tag: &str,
    cursor_key: impl Fn(&T) -> String,
) -> ApiResult<Page<T>> {
    let limit = limit(request)?;
    let after: Option<String> = cursor(request, tag)?;
    let rest = items
        .into_iter()
        .filter(|item| after.as_ref().is_none_or(|after| cursor_key(item) > *after));
    Ok(page(rest.take(limit + 1).collect(), limit, tag, cursor_key))
}

/// Like [`paginate`], for keys that are too long for a cursor. Equal keys are numbered.
pub(crate) fn paginate_by_digest<T>(
    request: &ApiRequest,
    items: Vec<T>,
    tag: &str,
    key: impl Fn(&T) -> String,
) -> ApiResult<Page<T>> {
    use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
    let mut seen = std::collections::BTreeMap::<String, u32>::new();
    let digests = Vec::from_iter(items.iter().map(|item| {
        let key = key(item);
        let number = seen.entry(key.clone()).or_default();
        *number += 1;
        BuildHasherDefault::<DefaultHasher>::default().hash_one((key, *number))
    }));
    let stale = || {
        ApiError::invalid("the list has changed; start again without the cursor")
            .detail("field", "cursor")
    };
    let start = match cursor::<u64>(request, tag)? {
        Some(last) => {
            digests
                .iter()
                .position(|it| *it == last)
                .ok_or_else(stale)?
                + 1
        }
        None => 0,
    };
    let limit = limit(request)?;
    let rest = items.into_iter().skip(start).take(limit + 1).collect();
    Ok(page(rest, limit, tag, |_: &T| {
        digests[start + limit - 1].to_string()
    }))
}

/// Rejects a list request for a namespace that does not exist, or for an unknown owner whose name
/// resembles an existing one.
pub(crate) async fn reject_unmatchable(app: &App, request: &ApiRequest) -> ApiResult<()> {
    let route = request.route;
    if route.is_mutating()
        || route.scope != RouteScope::Namespaced
        || route.path_params().next().is_some()
    {
        return Ok(());
    }
    let visibility = request.visibility();
    let check = |s: &State| {
        let has_retained_events = |name| {
            route.op == Op::EventList && visibility.allowed.is_none() && s.has_events_of(name)
        };
        if let Some(name) = visibility
            .within
            .as_ref()
            .filter(|name| !has_retained_events(name))
        {
            s.find_namespace(name.as_str(), &visibility)?;
        }
        request
            .query
            .values("label")
            .try_for_each(|text| reject_selector(s, &visibility, text))?;
        let Some(text) = request
            .query
            .text("owner")
            .filter(|text| s.tokens().all(|token| token.name != *text))
        else {
            return Ok(());
        };
        let owners = owner_names(s, &visibility);
        let owners = owners.iter().map(|name| &**name);
        match nearest(text, owners).filter(|near| *near != text) {
            None => Ok(()),
            near => Err(ApiError::invalid(format!("no token is called {text:?}"))
                .detail("field", "owner")
                .nearest(near)),
        }
    };
    app.control.read(check).await
}

/// The names of the tokens that own the visible work.
fn owner_names(state: &State, visibility: &Visibility) -> BTreeSet<Arc<str>> {
    let sandboxes = state.sandboxes().map(|it| (it.id.0, &it.spec.namespace));
    let resident = sandboxes
        .chain(state.workloads().map(|it| (it.id.0, &it.namespace)))
        .chain(state.agents().resident().map(|it| (it.id.0, &it.namespace)))
        .filter(|(_, namespace)| visibility.can_access(namespace))
        .filter_map(|(id, _)| Some(Arc::clone(&state.owner(id)?.name)));
    let agents = state.cold_owned_agents();
    let others = agents
        .map(|(group, _)| (group.namespace, group.owner))
        .chain(state.job_owners())
        .filter(|(namespace, _)| visibility.can_access(namespace))
        .map(|(_, owner)| owner.name);
    resident.chain(others).collect()
}

/// Rejects a label filter that looks like a selector. `app=web,canary` could be a single value, so
/// it counts as a selector only if nothing has that value and something has `app=web`.
fn reject_selector(state: &State, visibility: &Visibility, text: &str) -> ApiResult<()> {
    let Some((key, value)) = text
        .split_once('=')
        .filter(|_| !text.split(',').all(|term| term.contains('=')))
    else {
        return Ok(());
    };
    let exists = |value: &str| {
        let jobs = JobFilter {
            visibility: Visibility {
                within: None,
                ..visibility.clone()
            },
            labels: vec![(key.to_owned(), vec![value.to_owned()])],
            ..JobFilter::default()
        };
        if state.matching_jobs(&jobs, ..).next().is_some() {
            return true;
        }
        let workloads = crate::handler::workload_lookup::with_specs(state)
            .map(|(_, spec)| (&spec.namespace, &spec.labels));
        let mut work = workloads.chain(
            state
                .sandboxes()
                .map(|it| (&it.spec.namespace, &it.spec.labels)),
        );
        work.any(|(namespace, labels)| {
            visibility.can_access(namespace)
                && labels.get(key).is_some_and(|actual| actual == value)
        })
    };
    match !exists(value)
        && (value.split(',').any(exists) || value.contains(",!") || value.contains("in ("))
    {
        true => Err(ApiError::invalid(
            "query parameter label: each comma-separated term must be key=value",
        )
        .detail("field", "label")),
        false => Ok(()),
    }
}

/// Returns false for the selector syntax of other tools: `a!=b`, `a==b`, `a in (b)`.
fn is_label(key: &str, value: &str) -> bool {
    let is_selector = |part: &str| {
        part.split_once('=').is_some_and(|(other, value)| {
            other == key || other.ends_with('!') || value.starts_with('=')
        })
    };
    !value.split(',').skip(1).any(is_selector)
        && !key.is_empty()
        && !key.contains(['!', ' ', ',', '<', '>', '~', '"'])
        && !value.starts_with('=')
}

/// The time range from `NAME_after` (inclusive) to `NAME_before` (exclusive).
#[derive(Debug, Default)]
pub struct Period(Option<Range<u64>>);

impl Period {
    pub(crate) fn from_request(request: &ApiRequest, name: &str) -> ApiResult<Self> {
        match ["after", "before"].map(|end| request.query.number(&format!("{name}_{end}"))) {
            [None, None] => Ok(Self(None)),
            [Some(from), Some(to)] if from > to => Err(ApiError::invalid(format!(
                "{name}_after is later than {name}_before, so nothing can match"
            ))),
            [Some(from), Some(to)] if from == to && from % prism_types::Millis::DAY.0 == 0 => {
                Err(ApiError::invalid(format!(
                    "{name}_before excludes the given day, so nothing can match: use the next date"
                )))
            }
            [from, to] => Ok(Self(Some(from.unwrap_or(0)..to.unwrap_or(u64::MAX)))),
        }
    }

    pub(crate) fn range(&self) -> Option<Range<u64>> {
        self.0.clone()
    }

    /// Whether the time is in the range, or there is no range.
    pub fn contains(&self, at: Option<TimeMs>) -> bool {
        self.0
            .as_ref()
            .is_none_or(|period| at.is_some_and(|at| period.contains(&at.0)))
    }
}

/// The filters of a list request.
#[derive(Debug)]
pub struct Filter {
    labels: Vec<(String, String)>,
    namespace: Option<String>,
    owner: Option<String>,
    visibility: Visibility,
    /// The range of creation times.
    pub created: Period,
    /// The search for a name or ID.
    pub search: Search,
}

impl Filter {
    /// Parses the query parameters.
    pub fn from_request(request: &ApiRequest) -> ApiResult<Self> {
        let labels: Vec<(String, String)> = request
            .query
            .values("label")
            .map(|text| match text.split_once('=') {
                Some((key, value)) if is_label(key, value) => {
                    Ok((key.to_owned(), value.to_owned()))
                }
                _ => Err(ApiError::invalid(format!(
                    "query parameter label is {:?}; expected key=value, once for each key",
                    text.chars().take(40).collect::<String>()
                ))
                .detail("field", "label")),
            })
            .collect::<ApiResult<_>>()?;
        if labels
            .iter()
            .any(|(key, value)| labels.iter().any(|(k, v)| k == key && v != value))
        {
            return Err(ApiError::invalid(
                "the same label is given with two values, but all label filters must match: send one request for each value",
            )
            .detail("field", "label"));
        }
        let namespace = request.query.text("namespace").map(str::to_owned);
        let visibility = request.visibility();
        Ok(Self {
            labels,
            namespace,
            owner: request.query.text("owner").map(str::to_owned),
            visibility,
            created: Period::from_request(request, "created")?,
            search: Search::from_request(request),
        })
    }

    /// Whether the owner of the object `id` matches the owner filter.
    pub fn matches_owner(&self, state: &State, id: Id) -> bool {
        self.owner.is_none() || self.accepts_owner(state, state.owner(id))
    }

    /// Whether an owner matches the owner filter.
    pub(crate) fn accepts_owner(&self, state: &State, owner: Option<&OwnerRecord>) -> bool {
        let wanted = self.owner.as_deref();
        wanted.is_none_or(|text| {
            owner.is_some_and(|owner| {
                let user = owner.user.and_then(|user| state.user(user));
                owner.matches(text)
                    || user.is_some_and(|it| it.name == text || text.parse() == Ok(it.id))
            })
        })
    }

    /// Whether a node's labels match, including its offer labels.
    pub(crate) fn matches_node(&self, node: &prism_state::NodeRecord) -> bool {
        self.labels.is_empty() || self.matches_labels(&node.offers.all_labels(&node.labels))
    }

    /// Whether `labels` match the label filters.
    pub(crate) fn matches_labels(&self, labels: &Labels) -> bool {
        let has = |(key, value): (&str, &str)| {
            labels.get(key.trim()).is_some_and(|actual| {
                actual == value
                    || matches!((&**actual, value), ("true", "True") | ("false", "False"))
            })
        };
        // `a=1,b=2` means two labels, unless `a` has exactly the value `1,b=2`.
        let has_each = |key: &str, value: &str| {
            value.contains(',')
                && format!("{key}={value}")
                    .split(',')
                    .all(|one| one.split_once('=').is_some_and(has))
        };
        self.labels
            .iter()
            .all(|(key, value)| has((key, value)) || has_each(key, value))
    }

    /// Whether a namespaced object matches the filters and is visible to the caller.
    pub fn matches(&self, labels: &Labels, namespace: &Name) -> bool {
        self.matches_labels(labels) && self.matches_namespace(namespace)
    }

    /// Whether a namespace matches the filter and is visible to the caller.
    pub(crate) fn matches_namespace(&self, namespace: &Name) -> bool {
        let named = self.namespace.as_ref();
        self.visibility.can_access(namespace) && named.is_none_or(|n| n == namespace.as_str())
    }

    /// Whether [`Self::for_jobs`] selects exactly the jobs that [`Self::matches_labels`] accepts.
    /// A value with a comma has two meanings, so the caller must then check each job.
    pub(crate) fn has_exact_labels(&self) -> bool {
        self.labels.iter().all(|(_, value)| !value.contains(','))
    }

    /// These filters in the form that the indexes of jobs serve.
    pub(crate) fn for_jobs(&self) -> JobFilter {
        let mut visibility = self.visibility.clone();
        if self.namespace.is_some() && visibility.within.is_none() {
            // No namespace has this name.
            visibility.allowed = Some(BTreeSet::new());
        }
        let accepted = |(key, value): &(String, String)| {
            let first = value.split(',').next().unwrap_or_default();
            let mut values = BTreeSet::from([value.clone(), first.to_owned()]);
            values.extend(matches!(first, "True" | "False").then(|| first.to_lowercase()));
            (key.trim().to_owned(), Vec::from_iter(values))
        };
        JobFilter {
            visibility,
            labels: self.labels.iter().map(accepted).collect(),
            owner: self.owner.clone(),
            created: self.created.range(),
            ..JobFilter::default()
        }
    }
}

/// Converts one set of a token's scope for a response.
pub(crate) fn to_list<T: Clone>(entries: Option<&BTreeSet<T>>) -> Option<Vec<T>> {
    entries.map(|entries| entries.iter().cloned().collect())
}
