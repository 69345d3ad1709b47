//! Chooses the grant with which a user in several groups makes a request.
//!
//! Each choice is valid throughout its own scope, which handlers enforce as for any token. A wrong
//! guess at the target namespace can therefore refuse a request, but never allow too much.

use std::sync::Arc;

use prism_api::{Access, Method, Op, Payload, Route, RouteScope};
use prism_state::{GroupGrant, Role, State, TokenPermissions, Visibility};
use prism_types::{Name, Noun, Reason, Rights};

use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::middleware::auth::{Caller, state_role, wire_role};

/// The grant for a request whose namespace is unknown: it covers all those that permit the route.
pub(super) fn for_route(held: &TokenPermissions, route: &Route) -> Option<GroupGrant> {
    let Access::Token(needed) = route.access else {
        return None;
    };
    let needed = state_role(needed);
    let prefers_submitter =
        route.op == Op::CallerGet || (route.scope == RouteScope::Caller && route.is_mutating());
    if prefers_submitter && let Some(grant) = held.widest(needed.max(Role::Submitter), Rights::NONE)
    {
        return Some(grant);
    }
    held.widest(needed, Rights::NONE)
}

impl Caller {
    /// The namespace of a user's submissions that select none. Their reads imply the same one.
    pub(crate) fn home_namespace(&self) -> Option<Name> {
        let grant = self
            .groups
            .as_ref()?
            .widest(Role::Submitter, Rights::NONE)?;
        let name: Name = prism_types::implied_namespace(grant.scope.namespaces.iter().flatten())
            .parse()
            .ok()?;
        self.scope.allows_namespace(&name).then_some(name)
    }

    /// Identifies the client certificate that stood for the token, for [`super::auth::reauthorize`].
    pub fn certificate(&self) -> Option<String> {
        self.client.as_ref().map(ToString::to_string)
    }

    /// Switches to the caller's grant in `namespace`, which must permit `route`.
    pub fn in_namespace(mut self, namespace: &Name, route: &Route) -> ApiResult<Self> {
        let mut is_allowed = self.scope.allows_namespace(namespace);
        if let Some(grant) = self
            .groups
            .as_ref()
            .and_then(|it| it.grant_in(Some(namespace)))
        {
            self.role = wire_role(grant.role);
            self.scope = Arc::new(grant.scope);
            is_allowed = route.authorize(self.role, &self.scope).is_ok();
        }
        if !is_allowed {
            let message = format!(
                "{:?} has no role in namespace {namespace} that allows this request; see prismctl whoami",
                self.name
            );
            return Err(ApiError::new(Reason::Forbidden, message));
        }
        Ok(self)
    }
}

/// The caller with their grant in the request's namespace, if that can be determined.
pub(super) async fn select(app: &App, request: &ApiRequest) -> ApiResult<Option<Caller>> {
    let (Some(caller), route) = (request.caller.clone(), request.route) else {
        return Ok(None);
    };
    let Some(held) = caller
        .groups
        .clone()
        .filter(|_| route.scope != RouteScope::Cluster)
    else {
        return Ok(Some(caller));
    };
    // A hidden resource must behave like a missing one.
    let is_visible = |name: &Name| held.grant_in(Some(name)).is_some();
    let id = request
        .param("id")
        .or_else(|_| request.param("name"))
        .unwrap_or_default();
    let (selected, home) = (selected_namespace(request), caller.home_namespace());
    let creates = route.is_mutating()
        && route.has_param("namespace")
        && (request.params.is_empty() || route.method == Method::Put);
    let find = |s: &State| {
        let by_id = namespace_of(s, id).filter(is_visible);
        // Pipelines share the scope of jobs, but not their names.
        let exists = |home: &Name| match route.path.starts_with("/api/v1/pipelines") {
            true => s.find_pipeline_run(id, &Visibility::of(home)).is_ok(),
            false => exists_in(s, route.resource_type, id, home),
        };
        by_id
            .or(selected)
            .or_else(|| home.filter(|home| creates || exists(home)))
    };
    match app.control.read(find).await.filter(is_visible) {
        Some(namespace) => caller.in_namespace(&namespace, route).map(Some),
        None => Ok(Some(caller)),
    }
}

fn selected_namespace(request: &ApiRequest) -> Option<Name> {
    #[derive(serde::Deserialize)]
    struct SpecNamespace {
        namespace: Name,
    }
    request.visibility().within.or_else(|| {
        let spec: SpecNamespace = serde_json::from_slice(&request.body).ok()?;
        // In a spec, `default` means unset. Other bodies can be the user's own data.
        let is_spec = matches!(
            request.route.request,
            Payload::Json { .. } | Payload::Spec(_)
        );
        (is_spec && spec.namespace.as_str() != "default").then_some(spec.namespace)
    })
}

fn namespace_of(s: &State, id: &str) -> Option<Name> {
    let job = id.parse().ok().and_then(|id| s.job(id));
    job.map(|job| &job.spec().namespace)
        .or_else(|| Some(&s.instance(id.parse().ok()?)?.spec.namespace))
        .or_else(|| Some(&s.workload(id.parse().ok()?)?.namespace))
        .or_else(|| Some(&s.schedule(id.parse().ok()?)?.namespace))
        .or_else(|| Some(&s.pipeline_run(id.parse().ok()?)?.namespace))
        .or_else(|| Some(&s.agents().agent(id.parse().ok()?)?.namespace))
        .cloned()
}

/// Lets a name mean the user's own resource, although they can view another team's of that name.
fn exists_in(s: &State, noun: Noun, name: &str, namespace: &Name) -> bool {
    let only = Visibility::of(namespace);
    match noun {
        _ if name.is_empty() => false,
        Noun::Jobs | Noun::Sweeps => matches!(s.lookup_job(name, &only), Ok(Some(_))),
        Noun::Sandboxes => s.find_kept_sandbox(name, &only).is_ok(),
        Noun::Workloads => s.find_workload(name, &only).is_ok(),
        Noun::Schedules => s.find_schedule(name, &only).is_ok(),
        Noun::Explain => {
            // A task is named `JOB.INDEX`.
            let parent = name.split_once('.').map_or(name, |(parent, _)| parent);
            [Noun::Jobs, Noun::Sandboxes, Noun::Workloads, Noun::Agents]
                .into_iter()
                .any(|kind| exists_in(s, kind, name, namespace))
                || exists_in(s, Noun::Jobs, parent, namespace)
        }
        Noun::Agents => matches!(s.search_agent(name, &only), Ok(Some(_))),
        _ => false,
    }
}
