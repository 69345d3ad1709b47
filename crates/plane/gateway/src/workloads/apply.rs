//! Handler for `PUT /workloads/{name}`: parses and admits a spec, then proposes it.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::body::Body;
use axum::http::Response;
use prism_api::WorkloadApplied;
use prism_spec::{IsolationSpec, WorkloadSpec, parse_workload_request};
use prism_state::{Command, Reply, State};
use prism_types::{Noun, Reason, Verb, WorkloadId};

use crate::admission::AdmissionRequest;
use crate::api_error::{ApiError, ApiResult};
use crate::api_request::ApiRequest;
use crate::app::App;
use crate::{answer, submit};

pub(crate) async fn apply(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let (ms, entropy) = app.control.mint();
    let new_id = WorkloadId::new(ms, entropy);
    let first =
        |s: &State| prism_state::answered(s, request.key.as_ref()?, app.control.now()).transpose();
    let reply = match app.control.read(first).await {
        Some(reply) => reply?,
        None => {
            app.control.read(State::check_workload_support).await?;
            let mut spec = parse(app, request).await?;
            check_create_scope(app, request, &spec).await?;
            admit(app, request, new_id, &mut spec).await?;
            let spec = Arc::new(spec);
            app.propose(request, Command::ApplyWorkload { id: new_id, spec })
                .await?
        }
    };
    let Reply::WorkloadApplied {
        id,
        revision,
        changed,
    } = reply
    else {
        return Err(submit::unexpected(&reply));
    };
    let workload = super::detailed_view(app, request, id).await?;
    // A repeated request has minted another ID, but its key is as old as the workload.
    let key_used = |s: &State| s.key_used(&request.key.as_ref()?.key, app.control.now());
    let created = id == new_id
        || changed && revision == 1 && app.control.read(key_used).await == Some(workload.created);
    answer::json(&WorkloadApplied {
        created,
        changed,
        revision,
        workload,
    })
}

fn offered_kinds(state: &State) -> BTreeSet<String> {
    state
        .nodes()
        .flat_map(|node| &node.record().offers.kinds)
        .cloned()
        .collect()
}

/// Parses the body, and resolves its namespace and disk size.
async fn parse(app: &App, request: &ApiRequest) -> ApiResult<WorkloadSpec> {
    let kinds = app.control.read(offered_kinds).await;
    let mut spec = parse_workload_request(&request.body, &kinds)?;
    let name = request.param("name")?;
    if name != spec.name.as_str() {
        let message = format!(
            "the path specifies workload {name:?}, but the body specifies {}",
            spec.name
        );
        return Err(ApiError::invalid(message).detail("field", "workload"));
    }
    let visibility = request.visibility();
    let instance = Arc::make_mut(&mut spec.instance);
    let namespace = &mut instance.namespace;
    if namespace.as_str() == "default" {
        *namespace = app.namespace(request).await?;
    }
    submit::put_into(&visibility, namespace)?;
    let quota = |s: &State| {
        s.find_namespace(namespace.as_str(), &visibility)
            .map(|record| record.quota.disk)
    };
    let quota = app.control.read(quota).await?;
    if let Some(quota) = quota.filter(|_| instance.resources.disk.0 == 0) {
        instance.resources.disk = submit::default_disk(quota, None, 0);
        instance.requests.disk = instance.resources.disk;
    }
    Ok(spec)
}

/// The route needs the verb `change`. A token that cannot create work must not get to do so here.
async fn check_create_scope(app: &App, request: &ApiRequest, spec: &WorkloadSpec) -> ApiResult<()> {
    let may_create = request
        .caller
        .as_ref()
        .is_none_or(|caller| caller.scope.allows(Noun::Workloads, Verb::Create));
    let exists = |s: &State| {
        s.workload_named(&spec.instance.namespace, &spec.name)
            .is_some_and(|record| !record.deleting)
    };
    if may_create || app.control.read(exists).await {
        return Ok(());
    }
    let message = format!(
        "creating workload {} requires a token with the verbs create and change",
        spec.name
    );
    Err(ApiError::new(Reason::Forbidden, message))
}

/// A workload's managed volumes are all persistent, so a later refusal leaves nothing to undo.
async fn admit(
    app: &App,
    request: &ApiRequest,
    id: WorkloadId,
    spec: &mut WorkloadSpec,
) -> ApiResult<()> {
    let instance = &*spec.instance;
    let (mut image, mut attached) = (instance.image().clone(), instance.attached.clone());
    let work = AdmissionRequest {
        noun: "workload",
        id: id.0,
        namespace: &instance.namespace,
        image: &mut image,
        attached: &mut attached,
        paths: &[],
        isolation: IsolationSpec::Sandbox,
        instance: Some(instance),
        resources: instance.resources,
        may_run_plain: app.control.read(|s| request.may_run_plain(s)).await,
    };
    // Scaling to zero must work after the last suitable node has left.
    let fit = if spec.replicas == 0 {
        Some(false)
    } else {
        request.query.given("fit")
    };
    work.admit(app, fit).await?;
    Arc::make_mut(&mut spec.instance).attached = attached;
    Ok(())
}
