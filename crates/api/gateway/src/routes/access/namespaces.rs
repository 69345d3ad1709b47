//! Handlers for `/namespaces`: quotas, retention policies and usage.

use std::sync::Arc;

use axum::body::Body;
use axum::http::Response;
use prism_api::{NamespaceView, QuotaView, RetentionChange, RetentionView, UsageView};
use prism_control::{LocatedSnapshot, finished_job_budget, snapshot_namespace};
use prism_protocol::SnapshotCall;
use prism_state::{
    AccessCommand, ClusterCommand, Command, GrantUpdate, Limits, NamespaceGrants, NamespaceRecord,
    Quota, Retention, State, Visibility,
};
use prism_types::{Bytes, Millis, Name, Outcome, Reason, Rejection};

use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::{list, response};

/// Maximum number of warnings of each kind in a response.
const WARNINGS_MAX: usize = 20;

pub(crate) fn retention_view(app: &App, limits: Limits) -> RetentionView {
    RetentionView {
        keep: limits.age.map(Millis::to_exact_string),
        keep_jobs: limits.jobs,
        keep_size: limits.size,
        keep_size_in_all: limits.age.and(app.config.memory).map(finished_job_budget),
    }
}

fn view(app: &App, state: &State, record: &NamespaceRecord) -> NamespaceView {
    let (quota, used) = (record.quota, state.usage(&record.name));
    let limits = state.limits(Some(&record.name), app.control.now());
    let (kept_jobs, kept_size) = state.finished_job_usage(&record.name);
    NamespaceView {
        name: record.name.clone(),
        quota: QuotaView {
            cpu: quota.cpu,
            memory: quota.memory,
            disk: quota.disk,
            instances: quota.instances,
            sandboxes: quota.sandboxes,
            agents: quota.agents,
        },
        require_microvm: Some(record.require_microvm),
        hosts: Some(
            record
                .grants
                .hosts
                .iter()
                .map(ToString::to_string)
                .collect(),
        ),
        ports: Some(
            record
                .grants
                .ports
                .iter()
                .map(ToString::to_string)
                .collect(),
        ),
        used: UsageView {
            cpu: used.resources.cpu,
            memory: used.resources.memory,
            disk: used.resources.disk,
            instances: used.instances,
            sandboxes: used.sandboxes,
            jobs: used.jobs,
            agents: quota
                .agents
                .map(|_| state.agents().count_in(&record.name) as u32),
        },
        retention: Some(retention_view(app, limits)),
        kept_jobs: Some(kept_jobs as u64),
        kept_size: Some(kept_size),
        warnings: None,
        created: record.created,
    }
}

pub(crate) async fn list(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let views: Vec<NamespaceView> = app
        .control
        .read(|s| {
            let visible = s.namespaces().filter(|(r, _)| request.can_see(&r.name));
            visible.map(|(record, _)| view(app, s, record)).collect()
        })
        .await;
    let cursor_key = |n: &NamespaceView| n.name.to_string();
    response::json(&list::paginate(request, views, "n", cursor_key)?)
}

async fn by_name(app: &App, text: &str, visibility: &Visibility) -> ApiResult<Response<Body>> {
    let found = app.control.read(|s| {
        let record = s.find_namespace(text, visibility)?;
        Ok::<_, ApiError>(view(app, s, record))
    });
    response::json(&found.await?)
}

pub(crate) async fn get(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    by_name(app, request.param("name")?, &request.visibility()).await
}

/// Returns warnings about how a new quota affects existing work.
fn warnings(state: &State, name: &Name, quota: &Quota) -> Vec<String> {
    let waiting = state
        .active_jobs()
        .filter(|job| job.spec().namespace == *name);
    let blocked_jobs = waiting.filter_map(|job| {
        let next = (job.slots_total() == 0).then(|| job.task_resources());
        let aggregate = job.spec().aggregate_reserves();
        let mut needs = next.into_iter().chain(&aggregate);
        let (why, name) = (
            needs.find_map(|need| quota.infeasible_reason(need, 1))?,
            &job.spec().name,
        );
        Some(format!(
            "job {name} ({}) cannot run until the quota is raised: it needs {why}",
            job.id()
        ))
    });
    let sandboxes = state
        .sandboxes()
        .filter(|b| b.spec.namespace == *name && quota.disk.is_some());
    let uncounted =
        sandboxes.filter(|b| b.spec.resources.disk.0 == 0 && (b.is_kept() || !b.state.is_final()));
    let uncounted = uncounted.map(|b| {
        let display_name = b.spec.name.as_ref().map_or(b.id.to_string(), Name::to_string);
        format!("sandbox {display_name} was created without a disk size, so the quota does not count its files (up to 10 GiB); recreate it from a snapshot to have them counted")
    });
    let workloads =
        crate::handler::workload_lookup::with_specs(state).filter(|(w, _)| w.namespace == *name);
    let workloads = workloads.filter_map(|(w, spec)| {
        let problem = match quota.infeasible_reason(&spec.charged(), 0) {
            Some(why) => {
                format!("cannot start instances until the quota is raised: it needs {why}")
            }
            None if quota.disk.is_some() && spec.vm().is_none() && spec.resources.disk.0 == 0 => {
                "has no disk size, so the quota does not count its files; apply it again".to_owned()
            }
            None => return None,
        };
        Some(format!("workload {} {problem}", w.name))
    });
    blocked_jobs
        .take(WARNINGS_MAX)
        .chain(uncounted.take(WARNINGS_MAX))
        .chain(workloads.take(WARNINGS_MAX))
        .collect()
}

/// Accepts a whole namespace, as returned by GET, if its retention is unchanged. Replaces the
/// request body with the quota and returns `require_microvm`.
async fn extract_quota(app: &App, request: &mut ApiRequest) -> ApiResult<Option<bool>> {
    let sent: serde_json::Value = request.json().unwrap_or_default();
    if !sent["quota"].is_object() {
        return Ok(None);
    }
    let name: Option<Name> = request.param("name")?.parse().ok();
    let limits = app
        .control
        .read(|s| s.limits(name.as_ref(), app.control.now()))
        .await;
    if !sent["retention"].is_null()
        && sent["retention"] != serde_json::json!(retention_view(app, limits))
    {
        return Err(ApiError::invalid(
            "retention cannot be changed here; use POST /api/v1/namespaces/NAME/retention",
        )
        .detail("field", "retention"));
    }
    let current = |s: &State| Some(view(app, s, s.namespace(name.as_ref()?)?));
    let current = app.control.read(current).await;
    let (hosts, ports) = current.map_or((None, None), |it| (it.hosts, it.ports));
    for (field, granted) in [("hosts", hosts), ("ports", ports)] {
        if !sent[field].is_null() && sent[field] != serde_json::json!(granted.unwrap_or_default()) {
            let message =
                format!("{field} cannot be changed here; use POST /api/v1/namespaces/NAME/grants");
            return Err(ApiError::invalid(message).detail("field", field));
        }
    }
    let known = serde_json::json!(<NamespaceView as prism_api::Described>::sample());
    let mut fields = sent
        .as_object()
        .into_iter()
        .flat_map(|fields| fields.keys());
    if let Some(unknown) = fields.find(|field| known.get(field).is_none()) {
        return Err(ApiError::invalid(format!(
            "unknown field {unknown:?} next to quota"
        )));
    }
    request.body = response::line(&sent["quota"]);
    serde_json::from_value(sent["require_microvm"].clone()).map_err(|_| {
        ApiError::invalid("require_microvm: expected true or false")
            .detail("field", "require_microvm")
    })
}

pub(crate) async fn put(app: &Arc<App>, mut request: ApiRequest) -> ApiResult<Response<Body>> {
    let required = extract_quota(app, &mut request).await?;
    let text = request.param("name")?;
    let name: Name = text.parse().map_err(|why: prism_types::NameError| {
        ApiError::new(Reason::Invalid, why.to_string()).detail("field", "name")
    })?;
    let old = app
        .control
        .read(|s| s.namespace(&name).map(|known| known.quota))
        .await;
    let mut quota = old
        .filter(|_| request.query.flag("merge"))
        .unwrap_or_default();
    for field in request.query.words("unlimited") {
        match field {
            "cpu" => quota.cpu = None,
            "memory" => quota.memory = None,
            "disk" => quota.disk = None,
            "instances" => quota.instances = None,
            "agents" => quota.agents = None,
            _ => quota.sandboxes = None,
        }
    }
    // Generated clients send null for what was left out.
    if !request.body.is_empty() {
        let body: prism_api::Quota = request.json()?;
        quota = Quota {
            cpu: body.cpu.or(quota.cpu),
            memory: body.memory.or(quota.memory),
            disk: body.disk.or(quota.disk),
            instances: body.instances.or(quota.instances),
            sandboxes: body.sandboxes.or(quota.sandboxes),
            agents: body.agents.or(quota.agents),
        };
    }
    let new = request
        .query
        .optional_flag("new")
        .or(request.query.flag("merge").then_some(false));
    let command = Command::Access(AccessCommand::PutNamespace {
        name: name.clone(),
        quota,
        new,
        require_microvm: request.query.optional_flag("require_microvm").or(required),
    });
    app.propose(&request, command).await?;
    app.control.update_snapshot_usage().await?;
    let saved_view = |s: &State| {
        Some(NamespaceView {
            warnings: Some(warnings(s, &name, &quota)).filter(|all| !all.is_empty()),
            ..view(app, s, s.namespace(&name)?)
        })
    };
    match app.control.read(saved_view).await {
        Some(view) => response::json(&view),
        None => Err(Rejection {
            outcome: Outcome::Applied,
            ..Rejection::new(
                Reason::NotFound,
                format!("namespace {name} was saved, but another request has since removed it"),
            )
        }
        .into()),
    }
}

pub(crate) async fn remove(app: Arc<App>, request: ApiRequest) -> ApiResult<Response<Body>> {
    let app = &app;
    // The remove command itself checks that the namespace exists. A retry with the same idempotency
    // key must get the original response instead of "not found".
    let text = request.param("name")?;
    let Ok(name) = text.parse::<Name>() else {
        return by_name(app, text, &request.visibility()).await;
    };
    let record = app.control.read(|s| s.namespace(&name).cloned()).await;
    crate::routes::sandboxes::snapshots::check_namespace_removal(app, &request, &name).await?;
    let remove = || Command::Access(AccessCommand::RemoveNamespace { name: name.clone() });
    while let Err(why) = app.propose(&request, remove()).await {
        if why.reason != Reason::Overloaded {
            return Err(why.into());
        }
        let empty = Command::Access(AccessCommand::EmptyNamespace { name: name.clone() });
        request
            .effect
            .record(app.control.propose_for(empty, None, request.origin()).await)?;
    }
    // Snapshots on offline nodes become orphans and expire by age.
    for LocatedSnapshot { snapshot, node, .. } in app.control.all_snapshot_copies().await {
        let was_in_namespace = snapshot
            .origin
            .as_ref()
            .is_some_and(|origin| origin.namespace == name)
            && record
                .as_ref()
                .is_some_and(|old| old.is_older_than(snapshot.info.sandbox.0));
        let is_orphaned = |s: &State| snapshot_namespace(s, &snapshot).is_none();
        if was_in_namespace && app.control.read(is_orphaned).await {
            // On failure, the snapshot expires by age.
            let _ = node.call(SnapshotCall::Remove(snapshot.info.id)).await;
        }
    }
    Ok(response::no_content())
}

/// `POST /namespaces/{name}/retention`
pub(crate) async fn retention(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    fn updated_limit<T>(
        field: &str,
        value: Option<&str>,
        old: Option<T>,
        parse: impl Fn(&str) -> Result<T, String>,
    ) -> ApiResult<Option<T>> {
        let invalid = |why| ApiError::invalid(format!("{field}: {why}")).detail("field", field);
        match value {
            None => Ok(old),
            Some("default") => Ok(None),
            Some(text) => parse(text).map(Some).map_err(invalid),
        }
    }
    let (text, visibility) = (request.param("name")?, request.visibility());
    let mut body: RetentionChange = request.json_without(&["keep_size_in_all"])?;
    // In a policy as returned by GET, null means unlimited.
    if request
        .json::<serde_json::Value>()?
        .get("keep_size_in_all")
        .is_some()
    {
        body.keep.get_or_insert_with(|| "forever".to_owned());
        body.keep_jobs.get_or_insert_with(|| "none".to_owned());
        body.keep_size.get_or_insert_with(|| "none".to_owned());
    }
    let known = app
        .control
        .read(|s| s.find_namespace(text, &visibility).cloned());
    let NamespaceRecord {
        name,
        retention: old,
        ..
    } = known.await?;
    let jobs = |text: &str| Retention::parse_limit(text, u32::MAX);
    let size = |text: &str| Retention::parse_limit(text, Bytes(u64::MAX));
    let rule = Retention {
        age: updated_limit(
            "keep",
            body.keep.as_deref(),
            old.age,
            prism_types::parse_retention_age,
        )?,
        jobs: updated_limit("keep_jobs", body.keep_jobs.as_deref(), old.jobs, jobs)?,
        size: updated_limit("keep_size", body.keep_size.as_deref(), old.size, size)?,
    };
    app.propose(
        request,
        Command::Cluster(ClusterCommand::SetRetention { name, rule }),
    )
    .await?;
    by_name(app, text, &visibility).await
}

/// `POST /namespaces/{name}/grants`
pub(crate) async fn grant(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    fn parse<T: std::str::FromStr<Err = String>>(
        field: &str,
        texts: Option<Vec<String>>,
    ) -> ApiResult<Vec<T>> {
        let parsed: Result<Vec<T>, String> = texts
            .into_iter()
            .flatten()
            .map(|text| text.parse())
            .collect();
        parsed.map_err(|why| ApiError::invalid(why).detail("field", field))
    }
    let (text, visibility) = (request.param("name")?, request.visibility());
    let body: prism_api::GrantChange = request.json()?;
    let update = GrantUpdate {
        add: NamespaceGrants {
            hosts: parse("add_hosts", body.add_hosts)?.into_iter().collect(),
            ports: parse("add_ports", body.add_ports)?,
        },
        remove: NamespaceGrants {
            hosts: parse("remove_hosts", body.remove_hosts)?
                .into_iter()
                .collect(),
            ports: parse("remove_ports", body.remove_ports)?,
        },
        force: body.force == Some(true),
    };
    let name = app
        .control
        .read(|s| {
            s.find_namespace(text, &visibility)
                .map(|it| it.name.clone())
        })
        .await?;
    app.propose(
        request,
        Command::Access(AccessCommand::UpdateGrants(name, Box::new(update))),
    )
    .await?;
    by_name(app, text, &visibility).await
}
