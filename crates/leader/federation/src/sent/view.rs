//! Turns another cluster's view of sent work into this cluster's.

use std::collections::BTreeMap;

use axum::body::Body;
use axum::http::Response;
use prism_api::{RolloutFailureView, StackView, WorkloadState, WorkloadView};
use prism_gateway::service::list::Filter;
use prism_gateway::service::{ApiResult, response};
use prism_spec::StackEngine;
use prism_state::{HOME_SERVICE_LABEL, SentKind, SentPhase, SentService, SentStatus, State};
use prism_types::{RolloutPhase, WorkloadReason};
use serde::{Deserialize, Serialize};

use crate::LinkError;

/// Keeps a record well below the store's limit on one value.
const STORED_BYTES_MAX: usize = 512 << 10;

#[derive(Clone, Serialize, Deserialize)]
pub(super) enum RemoteView {
    Workload(Box<WorkloadView>),
    Stack(Box<StackView>),
}

impl RemoteView {
    /// The last report.
    pub(super) fn stored(sent: &SentService) -> Self {
        serde_json::from_str(&sent.status.view).unwrap_or_else(|_| super::placeholder::view(sent))
    }

    pub(super) fn into_workloads(self) -> Vec<WorkloadView> {
        match self {
            Self::Workload(view) => vec![*view],
            Self::Stack(view) => view.services.into_iter().map(|it| it.workload).collect(),
        }
    }

    fn workloads_mut(&mut self) -> Vec<&mut WorkloadView> {
        match self {
            Self::Workload(view) => vec![&mut **view],
            Self::Stack(view) => view
                .services
                .iter_mut()
                .map(|it| &mut it.workload)
                .collect(),
        }
    }

    /// Whether the workload, or every lasting service of the stack, has the label.
    pub(super) fn has_label(&self, key: &str, value: &str) -> bool {
        let has = |view: &WorkloadView| view.labels.get(key).is_some_and(|it| it == value);
        match self {
            Self::Workload(view) => has(view),
            Self::Stack(view) => {
                let mut lasting = view
                    .services
                    .iter()
                    .filter(|it| it.one_off != Some(true))
                    .peekable();
                lasting.peek().is_some() && lasting.all(|it| has(&it.workload))
            }
        }
    }

    pub(super) fn status(&self) -> WorkloadState {
        match self {
            Self::Workload(view) => view.status,
            Self::Stack(view) => view.status,
        }
    }

    pub(super) fn etag(&self) -> String {
        match self {
            Self::Workload(view) => view.tag().to_string(),
            Self::Stack(view) => format!("\"{}\"", view.version),
        }
    }

    /// The part of the view that the record keeps.
    pub(super) fn to_status(&self) -> Result<SentStatus, LinkError> {
        let (mut short, mut workloads) = (self.clone(), Vec::new());
        for view in short.workloads_mut() {
            (view.spec, view.instances) = (None, Vec::new());
            workloads.extend(view.name.parse().ok().map(|name| (view.id, name)));
        }
        let view =
            serde_json::to_string(&short).map_err(|why| LinkError::Local(why.to_string()))?;
        if view.len() > STORED_BYTES_MAX {
            return Err(LinkError::Local(format!(
                "its cluster's report is larger than {STORED_BYTES_MAX} bytes"
            )));
        }
        Ok(SentStatus {
            view,
            workloads,
            ..SentStatus::default()
        })
    }

    /// The view for this cluster's users.
    pub(super) fn at_home(mut self, sent: &SentService) -> Self {
        let known = known_state(sent, self.status());
        for view in self.workloads_mut() {
            adjust_workload(view, sent, known.as_ref());
        }
        if let Self::Stack(view) = &mut self {
            (view.namespace, view.author) = (sent.namespace.to_string(), None);
            view.cluster = Some(sent.cluster.to_string());
            view.unknown_since = sent.unknown.as_ref().map(|it| it.0);
            view.labels.remove(HOME_SERVICE_LABEL);
            view.services
                .iter_mut()
                .for_each(|it| it.status = it.workload.status);
            if let Some((status, message)) = known {
                view.services.iter_mut().for_each(|it| it.completed = false);
                (view.status, view.message, view.services_ready) = (status, Some(message), 0);
                (view.settled, view.change_token) = (status.is_settled(), status.to_string());
            }
        }
        self
    }

    pub(super) fn respond(&self) -> ApiResult<Response<Body>> {
        let response = match self {
            Self::Workload(view) => response::json(view)?,
            Self::Stack(view) => response::json(view)?,
        };
        Ok(response::with_etag(response, Some(&self.etag())))
    }
}

/// The state and message that override the last report.
fn known_state(sent: &SentService, reported: WorkloadState) -> Option<(WorkloadState, String)> {
    let (cluster, is_removing) = (&sent.cluster, sent.phase != SentPhase::Active);
    let is_missing = sent.status.is_missing;
    Some(match &sent.unknown {
        // Released clients reject a new state, so `unknown_since` is the sign of a silent cluster.
        Some((_, why)) if is_removing => (
            WorkloadState::Deleting,
            format!("its removal is pending; {why}"),
        ),
        Some((_, why)) => (WorkloadState::Pending, why.clone()),
        None if is_removing && (is_missing || reported != WorkloadState::Deleting) => (
            WorkloadState::Deleting,
            format!("it is being removed from cluster {cluster}"),
        ),
        None if sent.status.workloads.is_empty() => (
            WorkloadState::Pending,
            format!("cluster {cluster} has not accepted it; if no apply is running, apply again"),
        ),
        None if is_missing => (
            WorkloadState::Failed,
            format!(
                "it was deleted or replaced on cluster {cluster}; apply it again, or remove it"
            ),
        ),
        None => return None,
    })
}

fn adjust_workload(
    view: &mut WorkloadView,
    sent: &SentService,
    known: Option<&(WorkloadState, String)>,
) {
    view.namespace = sent.namespace.to_string();
    view.cluster = Some(sent.cluster.to_string());
    view.unknown_since = sent.unknown.as_ref().map(|it| it.0);
    // These describe the stored token's request. The spec also holds the environment.
    (view.owner, view.owner_token, view.spec) = (None, None, None);
    view.labels.remove(HOME_SERVICE_LABEL);
    let Some((status, message)) = known else {
        return;
    };
    (view.status, view.message) = (*status, Some(message.clone()));
    (view.reason, view.cause, view.change_token) = (None, None, status.to_string());
    (view.ready, view.up_to_date, view.asleep) = (0, 0, false);
    view.instances.clear();
    if *status == WorkloadState::Failed {
        view.rollout.phase = RolloutPhase::Failed;
        view.rollout.failure = Some(RolloutFailureView {
            revision: view.revision,
            reason: WorkloadReason::Exited,
            message: message.clone(),
            instance: None,
        });
    }
}

/// The engine of a sent stack, once its cluster has reported it.
pub fn stack_engine(sent: &SentService) -> Option<StackEngine> {
    match RemoteView::stored(sent) {
        RemoteView::Stack(view) if !sent.status.workloads.is_empty() => Some(view.engine),
        _ => None,
    }
}

/// The sent workloads that a list includes, with the services of sent stacks.
pub(crate) fn listed_workloads(state: &State, filter: &Filter) -> Vec<WorkloadView> {
    let mut all = Vec::new();
    for sent in state
        .sent_services()
        .filter(|it| filter.matches_owner(state, it.id.0))
    {
        let views = RemoteView::stored(sent)
            .at_home(sent)
            .into_workloads()
            .into_iter();
        all.extend(views.filter(|it| {
            filter.matches(&it.labels, &sent.namespace) && filter.created.contains(Some(it.created))
        }));
    }
    all
}

/// The sent stacks that a list includes, by `NAMESPACE.NAME`.
pub fn listed_stacks(state: &State, filter: &Filter) -> BTreeMap<String, StackView> {
    let stacks = state
        .sent_services()
        .filter(|it| it.kind == SentKind::Stack && filter.search.matches(it.name.as_str(), None));
    let views = stacks.filter_map(|sent| match RemoteView::stored(sent).at_home(sent) {
        RemoteView::Stack(view) if filter.matches(&view.labels, &sent.namespace) => {
            Some((format!("{}.{}", sent.namespace, sent.name), *view))
        }
        _ => None,
    });
    views.collect()
}
