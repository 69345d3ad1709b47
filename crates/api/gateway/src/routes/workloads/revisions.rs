//! Handler for `GET /workloads/{name}/revisions`, and the specs that revisions stand for.

use axum::body::Body;
use axum::http::Response;
use prism_api::{FieldChangeView, RevisionView};
use prism_spec::WorkloadSpec;
use prism_state::{RevisionRecord, State, WorkloadRecord};
use prism_types::WorkloadId;

use super::view::failure_view;
use crate::app::App;
use crate::handler::api_error::ApiResult;
use crate::handler::api_request::ApiRequest;
use crate::handler::workload_lookup::pinned_image;
use crate::handler::{list, response};

const CURSOR_TAG: &str = "wr";

/// A revision with the workload's current policy. It has no `revision_id`, so an apply of it is
/// never skipped.
pub(super) fn spec_of(workload: &WorkloadRecord, revision: &RevisionRecord) -> WorkloadSpec {
    WorkloadSpec {
        name: workload.name.clone(),
        replicas: (!workload.policy.per_node).then_some(workload.replicas),
        instance: revision.spec.clone(),
        policy: workload.policy.clone(),
        revision_id: None,
    }
}

/// The spec whose apply changes nothing.
pub fn current_spec(state: &State, id: WorkloadId) -> Option<WorkloadSpec> {
    let workload = state.workload(id)?;
    Some(WorkloadSpec {
        revision_id: workload.revision_id.clone(),
        ..spec_of(workload, state.revision(id, workload.revision)?)
    })
}

pub(crate) async fn list(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let (id, limit) = (super::id_of(app, request).await?, list::limit(request)?);
    let last: Option<u64> = list::cursor(request, CURSOR_TAG)?;
    // Comparing specs is slow, so it happens outside the state lock.
    let read = |s: &State| {
        let older = s
            .revisions_of(id)
            .rev()
            .filter(|revision| last.is_none_or(|last| revision.number < last));
        Some((
            s.workload(id)?.clone(),
            s.app_of(s.workload(id)?).cloned(),
            Vec::from_iter(older.take(limit + 1).cloned()),
        ))
    };
    let (workload, owner, revisions) = app
        .control
        .read(read)
        .await
        .ok_or_else(|| super::removed(id))?;
    let shows_spec = super::may_read_spec(request);
    let items: Vec<_> = revisions
        .iter()
        .enumerate()
        .map(|(at, revision)| {
            let release = owner.as_ref().zip(revision.spec.written_image());
            RevisionView {
                commit: release.and_then(|(app, image)| app.release(image)?.commit.clone()),
                ..revision_view(&workload, revision, revisions.get(at + 1), shows_spec)
            }
        })
        .collect();
    response::json(&list::page(items, limit, CURSOR_TAG, |item| {
        item.revision.to_string()
    }))
}

fn revision_view(
    workload: &WorkloadRecord,
    revision: &RevisionRecord,
    previous: Option<&RevisionRecord>,
    shows_spec: bool,
) -> RevisionView {
    let changes = previous
        .into_iter()
        .flat_map(|previous| previous.spec.changed_fields(&revision.spec));
    let changes = changes.map(|change| FieldChangeView {
        field: change.field,
        from: change.from.filter(|_| shows_spec),
        to: change.to.filter(|_| shows_spec),
    });
    RevisionView {
        revision: revision.number,
        revision_id: revision.revision_id.clone(),
        cause: revision.cause,
        created: revision.created,
        author: revision.author.clone(),
        current: revision.number == workload.revision,
        completed: revision.completed,
        failure: revision.failure.as_ref().map(failure_view),
        image: revision.spec.shown_image().map(str::to_owned),
        pinned_image: pinned_image(&revision.spec),
        commit: None,
        changes: changes.collect(),
        spec: shows_spec.then(|| spec_of(workload, revision).to_request()),
    }
}
