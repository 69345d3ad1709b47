//! Handler for `GET /workloads/{name}/source`.

use axum::body::Body;
use axum::http::Response;
use prism_api::WorkloadSource;
use prism_gateway::resources::workloads::{self, EditTarget};
use prism_gateway::service::{ApiRequest, ApiResult, App, response};
use prism_spec::SettingEdit;
use prism_state::{AccessNeeds, State};
use prism_types::Right;

use super::SettingsOwner;
use crate::{apps, stacks};

pub(crate) async fn source(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let id = workloads::id_of(app, request).await?;
    let read = |s: &State| Ok(describe(s, request, &EditTarget::read(s, request, id)?));
    let source: ApiResult<WorkloadSource> = app.control.read(read).await;
    response::json(&source?)
}

fn describe(state: &State, request: &ApiRequest, target: &EditTarget) -> WorkloadSource {
    let (record, rights) = (&target.record, request.rights(state));
    let refusal = AccessNeeds::of_workload(&target.spec).check(state, rights);
    let namespace = state.namespace(&record.namespace);
    let unlimited = target.spec.instance.options.unlimited;
    let resources = [("cpu", unlimited.cpu), ("memory", unlimited.memory)].into_iter();
    let mut source = WorkloadSource {
        unlimited: Vec::from_iter(resources.filter(|it| it.1).map(|it| it.0.to_owned())),
        previous_revision: state.previous_revision(record).map(|it| it.number),
        app: state.app_of(record).map(|it| it.name.to_string()),
        // The cause quotes the spec, which viewers must not see.
        rights_refusal: refusal
            .err()
            .map(|why| match workloads::may_read_spec(request) {
                true => why.message,
                false => "the workload needs a right that the token lacks".to_owned(),
            }),
        may_add_routes: rights.contains(Right::Routes)
            || namespace.is_some_and(|it| !it.grants.hosts.is_empty()),
        ..WorkloadSource::default()
    };
    match SettingsOwner::of(state, record) {
        Ok(SettingsOwner::Workload) => {}
        Ok(SettingsOwner::App(key)) => {
            source.app = Some(key.name.to_string());
            source.overrides = apps::rolled_back_fields(state, &key);
        }
        Ok(SettingsOwner::Stack(key)) => {
            let stack = key.get(state).into_iter();
            let edits = stack.flat_map(|it| stacks::edits::in_effect(state, it, record.id));
            source.overrides = edits.map(SettingEdit::field).collect();
        }
        Err(why) => source.edit_refusal = Some(why.rejection.message),
    }
    source
}
