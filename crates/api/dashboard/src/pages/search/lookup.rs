//! Searches the list of one kind of resource, at a bounded cost.

use prism_api::{ApiRequest, Op, Page, WorkType};
use prism_types::TimeMs;
use serde::Deserialize;

use crate::pages::kind::ResourceKind;
use crate::{PageContext, PageResult};

/// Matches shown for each kind.
const SHOWN: usize = 10;
/// The jobs or agents that one search examines, newest first.
pub(super) const SCAN_LIMIT: u64 = 30_000;

/// The fields that the views of all kinds share.
#[derive(Debug, Default, Deserialize)]
pub(super) struct Match {
    pub id: Option<String>,
    pub name: Option<String>,
    pub namespace: Option<String>,
    pub status: Option<String>,
    pub state: Option<String>,
    pub paused: Option<bool>,
    pub created: Option<TimeMs>,
    /// Tells a sweep from other jobs.
    pub kind: Option<String>,
}

/// Why a kind may have matches that are not shown.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Gap {
    MoreMatches,
    ScanStopped,
    Failed(String),
}

#[derive(Debug)]
pub(super) struct KindMatches {
    pub kind: ResourceKind,
    pub matches: Vec<Match>,
    pub gap: Option<Gap>,
}

impl Match {
    pub(super) fn label(&self) -> &str {
        self.name
            .as_deref()
            .or(self.id.as_deref())
            .unwrap_or_default()
    }

    pub(super) fn shown_state(&self) -> Option<&str> {
        match self.status.as_deref().or(self.state.as_deref()) {
            None | Some("QUEUED" | "RUNNING") if self.paused == Some(true) => Some("PAUSED"),
            None if self.paused.is_some() => Some("ACTIVE"),
            state => state,
        }
    }
}

impl KindMatches {
    pub(super) fn of(kind: ResourceKind, page: Page<Match>) -> Self {
        let gap = page.next.map(|_| match page.items.len() < SHOWN {
            true => Gap::ScanStopped,
            false => Gap::MoreMatches,
        });
        let matches = page.items;
        Self { kind, matches, gap }
    }
}

/// Searches all namespaces. Only an ended login fails the whole search.
pub(super) async fn search(
    cx: &PageContext,
    kind: ResourceKind,
    text: &str,
) -> PageResult<KindMatches> {
    let mut request = ApiRequest::new(kind.list_op())
        .query("search", text)
        .query("limit", SHOWN)
        .flag("all", kind == ResourceKind::Work(WorkType::Sandbox));
    if request.route().has_param("namespace") {
        request = request.query("namespace", "");
    }
    if request.route().has_param("scan_limit") {
        request = request.query("scan_limit", SCAN_LIMIT);
    }
    let mut found = match request.returning::<Page<Match>>().call(cx).await {
        Ok(page) => KindMatches::of(kind, page),
        Err(error) if error.status.as_u16() == 401 => return Err(error),
        Err(error) => {
            let (matches, gap) = (Vec::new(), Some(Gap::Failed(error.message)));
            return Ok(KindMatches { kind, matches, gap });
        }
    };
    if found.gap.is_some()
        && let Some(exact) = exact_match(cx, kind, text).await
        && found
            .matches
            .iter()
            .all(|it| (&it.id, &it.name) != (&exact.id, &exact.name))
    {
        found.matches.push(exact);
    }
    if kind == ResourceKind::Work(WorkType::Job) && cx.caller().may(Op::SweepList) {
        found
            .matches
            .retain(|it| it.kind.as_deref() != Some("sweep"));
    }
    Ok(found)
}

/// An index finds a whole name or an ID, however many newer records hide it from the search.
async fn exact_match(cx: &PageContext, kind: ResourceKind, text: &str) -> Option<Match> {
    let op = match kind {
        ResourceKind::Work(WorkType::Job) => Op::JobGet,
        ResourceKind::Work(WorkType::Sweep) => Op::SweepGet,
        ResourceKind::Work(WorkType::Agent) => Op::AgentGet,
        _ => return None,
    };
    let request = ApiRequest::new(op).at(text);
    let wants_summary = request.route().has_param("summary");
    // Most texts are no name at all, and the page already says that its results are incomplete.
    let request = request.flag("summary", wants_summary).returning();
    request.call(cx).await.ok()
}
