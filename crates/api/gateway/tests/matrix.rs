//! Tests authorisation on a real gateway for every combination of route, role, token type and
//! namespace.

mod permissions;
mod rights;

use std::collections::BTreeSet;

use prism_api::{Access, Method, Op, ROUTES, Role, Route, RouteScope};
use prism_gateway_kit::{HttpResponse, Request, Server, server};
use prism_state::{AccessCommand, Command};
use prism_test_kit::long;
use prism_types::{Millis, Noun, Scope, Verb};
use serde_json::{Value, json};

/// A name that is used only in the namespace `amber`.
const MARKER: &str = "zebra";

/// The namespaces in which a token is valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ValidIn {
    Own,
    Other,
    All,
}

impl ValidIn {
    const EACH: [Self; 3] = [Self::Own, Self::Other, Self::All];

    fn scope(self) -> Scope {
        let name = match self {
            Self::Own => "amber",
            Self::Other => "birch",
            Self::All => return Scope::default(),
        };
        Scope {
            namespaces: Some(BTreeSet::from([name.parse().unwrap()])),
            ..Scope::default()
        }
    }
}

/// A server with one of everything in the namespace `amber`, and nothing in `birch`.
struct Fixture {
    server: Server,
    admin: String,
    job: String,
    sweep: String,
    sandbox: String,
    workload: String,
}

/// Creates a workload in `amber` and returns its ID.
async fn create_workload(server: &Server, token: &str, name: &str) -> String {
    let body = json!({"workload": name, "namespace": "amber", "command": ["x"]});
    let request = Request::put(&format!("/api/v1/workloads/{name}"), body.to_string());
    let applied = server.send(request.token(token)).await.ok().json();
    applied["workload"]["id"].as_str().unwrap().to_owned()
}

async fn fixture() -> Fixture {
    let server = server().await;
    server.namespace("amber").await;
    server.namespace("birch").await;
    let admin = server.token(Role::Admin).await;
    let create = |path: &str, body: Value| {
        let request = Request::post(path, body.to_string()).token(&admin);
        let server = &server;
        async move {
            let created = server.send(request).await.ok().json();
            created["id"].as_str().unwrap().to_owned()
        }
    };
    let job = json!({"job": MARKER, "namespace": "amber", "command": ["x"], "array": 3});
    let job = create("/api/v1/jobs", job).await;
    let sweep = json!({"sweep": MARKER, "namespace": "amber", "command": ["x"],
        "space": {"x": [1, 2]}});
    let sweep = create("/api/v1/sweeps", sweep).await;
    let sandbox = create(
        "/api/v1/sandboxes",
        json!({"name": MARKER, "namespace": "amber"}),
    )
    .await;
    let snapshots = Request::new("POST", &format!("/api/v1/sandboxes/{sandbox}/snapshots"));
    server.send(snapshots.token(&admin)).await.ok();
    let workload = create_workload(&server, &admin, MARKER).await;
    Fixture {
        server,
        admin,
        job,
        sweep,
        sandbox,
        workload,
    }
}

impl Fixture {
    /// Returns the ID or name for a route's path. Namespaced objects are in `amber`.
    async fn subject(&self, route: &Route) -> String {
        match route.resource_type {
            Noun::Jobs if route.path.contains("/pipelines/") => {
                let name = format!("spare-{:x}", self.server.control.new_id_parts().1);
                let body =
                    json!({"pipeline": name, "stages": [{"job": "stage", "command": ["x"]}]});
                let create = Request::post("/api/v1/pipelines?namespace=amber", body.to_string());
                let run = self.server.send(create.token(&self.admin)).await.ok();
                run.json()["id"].as_str().unwrap().to_owned()
            }
            // Create a new one each time, because the first authorised caller deletes it.
            Noun::Jobs | Noun::Sweeps if route.method == Method::Delete => {
                let sweep = json!({"sweep": "spare", "namespace": "amber", "command": ["x"], "space": {"x": [1]}});
                let create = Request::post("/api/v1/sweeps", sweep.to_string()).token(&self.admin);
                self.server.send(create).await.ok().json()["id"]
                    .as_str()
                    .unwrap()
                    .to_owned()
            }
            Noun::Jobs | Noun::Explain => self.job.clone(),
            Noun::Sweeps => self.sweep.clone(),
            Noun::Sandboxes if route.op == Op::SnapshotDelete => "snap-0".to_owned(),
            Noun::Sandboxes if route.path.contains("/builds/") => {
                let body = json!({"name": MARKER, "dockerfile": "FROM host"}).to_string();
                let create =
                    Request::post("/api/v1/builds?namespace=amber", body).token(&self.admin);
                self.server.send(create).await.ok().json()["id"]
                    .as_str()
                    .unwrap()
                    .to_owned()
            }
            Noun::Sandboxes => self.sandbox.clone(),
            Noun::Workloads if matches!(route.op, Op::WorkloadApply | Op::WorkloadPlan) => {
                "applied".to_owned()
            }
            Noun::Workloads if route.op == Op::WorkloadDelete => {
                let name = format!("spare-{:x}", self.server.control.new_id_parts().1);
                create_workload(&self.server, &self.admin, &name).await
            }
            Noun::Workloads => self.workload.clone(),
            Noun::Tokens => {
                let (id, _) = self
                    .server
                    .scoped_token(Role::Viewer, ValidIn::Own.scope())
                    .await;
                id.to_string()
            }
            Noun::Namespaces => "amber".to_owned(),
            _ => "n1".to_owned(),
        }
    }

    async fn send(&self, route: &Route, subject: &str, token: &str) -> HttpResponse {
        self.server.send(request(route, subject).token(token)).await
    }
}

/// Builds a valid request, so that only authorisation decides the outcome.
fn request(route: &Route, subject: &str) -> Request {
    let mut path = route
        .path
        .replace("{id}", subject)
        .replace("{name}", subject)
        .replace("{key}", subject)
        .replace("{exec}", "nothing")
        .replace("{snapshot}", "nothing")
        .replace("{backup}", "nothing")
        .replace("{channel}", "1");
    if route.query.iter().any(|p| p.name == "path") {
        path.push_str("?path=x");
    }
    let mut request = Request::new(route.method.as_str(), &path);
    let body = match route.op {
        Op::NodeLabel => json!({}),
        Op::NodeDrain => json!({"deadline": "none"}),
        Op::SandboxUpdate => json!({"pause_retention": "24h"}),
        Op::SandboxTimeout => json!({"timeout": "1h"}),
        Op::WorkloadScale => json!({"replicas": 1}),
        Op::WorkloadApply | Op::WorkloadPlan => json!({"workload": "applied", "command": ["x"]}),
        Op::ChannelOpen | Op::WorkloadChannelOpen | Op::AgentChannelOpen | Op::TaskChannelOpen => {
            json!({"connect": 80})
        }
        Op::ExecStart | Op::WorkloadExecStart | Op::AgentExecStart | Op::TaskExecStart => {
            json!({"argv": ["true"]})
        }
        Op::ExecSignal
        | Op::WorkloadExecSignal
        | Op::AgentExecSignal
        | Op::TaskExecSignal
        | Op::SandboxSignal => json!({"signal": "TERM"}),
        Op::ExecResize | Op::WorkloadExecResize | Op::AgentExecResize | Op::TaskExecResize => {
            json!({"rows": 24, "columns": 80})
        }
        _ => return request,
    };
    request.body = body.to_string().into_bytes();
    request
}

/// Whether the route's objects have no ID, so that a name refers to the caller's own namespace. The
/// tests of each feature cover cross-namespace access to them.
fn is_named_per_namespace(route: &Route) -> bool {
    let by_path = ["/templates/", "/stacks/", "/apps/", "/built-images/"];
    by_path.iter().any(|part| route.path.contains(part))
        || matches!(
            route.resource_type,
            Noun::Secrets | Noun::Volumes | Noun::Webhooks | Noun::Schedules | Noun::Agents
        )
}

/// Whether a route addresses one existing object that may be in another namespace.
fn addresses_one_object(route: &Route) -> bool {
    route.path_params().next().is_some()
        && !is_named_per_namespace(route)
        && !matches!(route.op, Op::WorkloadApply | Op::WorkloadPlan)
}

/// Returns the error message with `subject` replaced by a placeholder.
fn message(response: &HttpResponse, subject: &str) -> String {
    let body = response.json();
    body["message"].as_str().unwrap().replace(subject, "IT")
}

#[tokio::test]
async fn authorisation_matches_the_route_table_for_every_role_and_namespace() {
    let w = fixture().await;
    let (mut cases, mut hidden) = (0, 0);
    for route in ROUTES {
        let Access::Token(needed) = route.access else {
            let response = w.server.send(request(route, "x")).await;
            assert_eq!(
                response.status < 300,
                !route.is_mutating() && route.op != Op::AgentTypeCardGet,
                "{}",
                route.path
            );
            continue;
        };
        for role in Role::ALL {
            for valid_in in ValidIn::EACH {
                let (_, token) = w.server.scoped_token(*role, valid_in.scope()).await;
                let subject = w.subject(route).await;
                let response = w.send(route, &subject, &token).await;
                let case = format!(
                    "{} {role} {valid_in:?}: {}",
                    route.op.name(),
                    response.status
                );
                cases += 1;
                if !role.satisfies(needed) {
                    let error = response.error(403);
                    assert_eq!(error["details"]["needed"], needed.as_str(), "{case}");
                } else if route.scope == RouteScope::Cluster && valid_in != ValidIn::All {
                    response.error(403);
                } else if route.scope == RouteScope::Namespaced
                    && addresses_one_object(route)
                    && valid_in == ValidIn::Other
                {
                    hidden += 1;
                    response.error(404);
                } else {
                    assert!(!matches!(response.status, 401 | 403), "{case}");
                    assert!(
                        response.status < 500 || matches!(response.status, 501 | 503),
                        "{case}"
                    );
                    if response.status == 404
                        && route.scope == RouteScope::Namespaced
                        && !is_named_per_namespace(route)
                    {
                        let text = message(&response, &subject);
                        assert!(!text.contains("IT"), "{case}: {text}");
                    }
                }
            }
        }
    }
    assert!(cases > 600 && hidden > 60, "{cases} cells, {hidden} hidden");
}

#[tokio::test]
async fn openapi_documents_the_required_role_of_every_route() {
    let w = fixture().await;
    let document = w
        .server
        .send(Request::get("/openapi.json"))
        .await
        .ok()
        .json();
    let mut cases = 0;
    for (path, methods) in document["paths"].as_object().unwrap() {
        for (method, operation) in methods.as_object().unwrap() {
            let is_match =
                |r: &&Route| r.path == path && r.method.as_str().eq_ignore_ascii_case(method);
            let route = ROUTES.iter().find(is_match).unwrap();
            let needed = Role::ALL
                .iter()
                .position(|role| operation["x-role"] == role.as_str());
            let anonymous = w.server.send(request(route, "nothing-here")).await;
            assert_eq!(
                anonymous.status == 401,
                needed.is_some() || matches!(route.op, Op::StackPush | Op::AppPush),
                "{method} {path}"
            );
            for (rank, role) in Role::ALL.iter().enumerate() {
                let token = w.server.token(*role).await;
                let is_refused = w.send(route, "nothing-here", &token).await.status == 403;
                assert_eq!(is_refused, Some(rank) < needed, "{role}: {method} {path}");
                cases += 1;
            }
        }
    }
    assert_eq!(cases, ROUTES.len() * Role::ALL.len());
}

#[tokio::test]
async fn missing_expired_and_revoked_tokens_are_rejected_everywhere() {
    let w = fixture().await;
    let soon = w.server.control.now().after(Millis(1));
    let expired = w
        .server
        .token_until(Role::Admin, Scope::default(), Some(soon))
        .await;
    let revoked = w.server.scoped_token(Role::Admin, Scope::default()).await;
    let revoke = Command::Access(AccessCommand::RevokeToken { id: revoked.0 });
    w.server.control.propose(revoke, None).await.unwrap();
    let has_expired = |c: prism_control::Control| async move { c.now() > soon };
    w.server.wait_until(has_expired).await;
    for route in ROUTES.iter().filter(|r| r.access != Access::Open) {
        let subject = w.subject(route).await;
        w.server.send(request(route, &subject)).await.error(401);
        w.send(route, &subject, &expired.1).await.error(401);
        w.send(route, &subject, &revoked.1).await.error(401);
    }
    // None of the requests had any effect.
    let path = format!("/api/v1/sandboxes/{}", w.sandbox);
    let response = w.server.send(Request::get(&path).token(&w.admin)).await;
    assert_eq!(response.ok().json()["status"], "RUNNING");
}

#[tokio::test]
async fn objects_in_other_namespaces_look_like_missing_ones() {
    let w = fixture().await;
    let (_, token) = w
        .server
        .scoped_token(Role::Admin, ValidIn::Other.scope())
        .await;
    let mut compared = 0;
    for route in ROUTES {
        if route.scope != RouteScope::Namespaced || !addresses_one_object(route) {
            continue;
        }
        let id = w.subject(route).await;
        // By ID, ID prefix, name and task.
        let mut pairs = vec![(id.clone(), unused_id(&id))];
        if route.resource_type != Noun::Namespaces
            && route.resource_type != Noun::Tokens
            && route.op != Op::SnapshotDelete
        {
            pairs.push((id[..12].to_owned(), unused_id(&id)[..12].to_owned()));
            pairs.push((MARKER.to_owned(), "zzzzz".to_owned()));
        }
        if route.op == Op::Explain {
            pairs.push((format!("{id}.0"), format!("{}.0", unused_id(&id))));
            pairs.push((w.sandbox.clone(), unused_id(&w.sandbox)));
            pairs.push((w.workload.clone(), unused_id(&w.workload)));
        }
        for (existing, missing) in pairs {
            let hidden = w.send(route, &existing, &token).await;
            let unknown = w.send(route, &missing, &token).await;
            let name = route.op.name();
            hidden.error(404);
            unknown.error(404);
            let texts = (message(&hidden, &existing), message(&unknown, &missing));
            assert_eq!(texts.0, texts.1, "{name} {existing}");
            compared += 1;
        }
    }
    assert!(compared > 80, "{compared}");
}

/// Returns an unused ID or name of the same form.
fn unused_id(id: &str) -> String {
    if id.len() == 26 {
        format!("{}{}", &id[..25], if id.ends_with('1') { '2' } else { '1' }).replacen(
            &id[..4],
            "01aa",
            1,
        )
    } else {
        "cedar".to_owned()
    }
}

#[tokio::test]
async fn lists_and_events_leave_other_namespaces_out() {
    let w = fixture().await;
    let exec = format!("/api/v1/sandboxes/{}/exec", w.sandbox);
    let body = json!({"argv": ["true"]}).to_string();
    w.server
        .send(Request::post(&exec, body).token(&w.admin))
        .await
        .ok();
    let (own, _) = w
        .server
        .scoped_token(Role::Viewer, ValidIn::Own.scope())
        .await;
    let markers = [
        MARKER,
        &w.job,
        &w.sweep,
        &w.sandbox,
        &w.workload,
        &own.to_string(),
        "\"amber\"",
    ];
    let mut seen = BTreeSet::new();
    for route in ROUTES {
        let lists = route.method == Method::Get && route.path_params().next().is_none();
        let not_lists = [
            Op::OidcGet,
            Op::EventVerify,
            Op::SandboxKeyGet,
            Op::DataImpactGet,
        ];
        if route.access == Access::Open || !lists || not_lists.contains(&route.op) {
            continue;
        }
        for valid_in in ValidIn::EACH {
            let (_, token) = w.server.scoped_token(Role::Admin, valid_in.scope()).await;
            let text = w.send(route, "x", &token).await;
            if route.scope == RouteScope::Cluster && valid_in != ValidIn::All {
                continue;
            }
            let text = text.ok().text();
            let found: Vec<_> = markers
                .iter()
                .filter(|mark| text.contains(**mark))
                .collect();
            let name = route.op.name();
            match valid_in {
                ValidIn::Other => assert!(found.is_empty(), "{name}: {found:?}"),
                ValidIn::Own | ValidIn::All if !found.is_empty() => {
                    seen.insert(name);
                }
                ValidIn::Own | ValidIn::All => {}
            }
        }
    }
    let lists = [
        "JobList",
        "SweepList",
        "SandboxList",
        "WorkloadList",
        "TokenList",
        "EventList",
        "NamespaceList",
    ];
    for name in lists {
        assert!(
            seen.contains(name),
            "{name} shows nothing to anybody: {seen:?}"
        );
    }
}

#[tokio::test]
async fn job_totals_leave_other_namespaces_out() {
    let w = fixture().await;
    let count = |valid_in: ValidIn| {
        let w = &w;
        async move {
            let (_, token) = w.server.scoped_token(Role::Viewer, valid_in.scope()).await;
            let get_cluster = Request::get("/api/v1/cluster").token(&token);
            w.server.send(get_cluster).await.ok().json()["jobs_total"].clone()
        }
    };
    assert_eq!(
        (count(ValidIn::Own).await, count(ValidIn::Other).await),
        (json!(2), json!(0))
    );
}

#[tokio::test]
async fn submitting_to_a_forbidden_namespace_fails_like_a_missing_one() {
    let w = fixture().await;
    let (_, token) = w
        .server
        .scoped_token(Role::Submitter, ValidIn::Other.scope())
        .await;
    let bodies = [
        ("/api/v1/jobs", json!({"job": "a", "command": ["x"]})),
        ("/api/v1/sandboxes", json!({"name": "a"})),
    ];
    for (path, body) in bodies {
        let submit = |namespace: &str| {
            let mut body = body.clone();
            body["namespace"] = json!(namespace);
            let request = Request::post(path, body.to_string()).token(&token);
            let server = &w.server;
            async move { server.send(request).await }
        };
        let (hidden, unknown) = (submit("amber").await, submit("cedar").await);
        hidden.error(404);
        unknown.error(404);
        assert_eq!(message(&hidden, "amber"), message(&unknown, "cedar"));
        submit("birch").await.ok();
        let near = submit("brich").await.error(404);
        assert!(
            near["message"]
                .as_str()
                .unwrap()
                .contains("did you mean birch")
        );
    }
}

#[tokio::test]
#[long]
async fn a_token_for_one_noun_and_verb_allows_exactly_their_routes() {
    let w = fixture().await;
    for noun in Noun::ALL {
        for verb in Verb::ALL {
            let scope = Scope {
                nouns: Some(BTreeSet::from([*noun])),
                verbs: Some(BTreeSet::from([*verb])),
                ..Scope::default()
            };
            let (_, token) = w.server.scoped_token(Role::Admin, scope).await;
            for route in ROUTES.iter().filter(|r| r.access != Access::Open) {
                let is_allowed = route.scope == RouteScope::Caller
                    || (route.resource_type, route.verb) == (*noun, *verb);
                let response = w.send(route, "nothing-here", &token).await;
                let case = format!("{} {noun} {verb}: {}", route.op.name(), response.status);
                assert_eq!(response.status != 403, is_allowed, "{case}");
            }
        }
    }
}

#[tokio::test]
async fn no_sandbox_route_reaches_an_instance_of_a_workload() {
    let w = fixture().await;
    let id = create_workload(&w.server, &w.admin, "web").await;
    let settled = Request::get(&format!("/api/v1/workloads/{id}?wait=20s"));
    let view = w.server.send(settled.token(&w.admin)).await.ok().json();
    let instance = view["instances"][0]["id"].as_str().unwrap();
    for route in ROUTES.iter().filter(|r| r.path.contains("/sandboxes/")) {
        for subject in [instance, "web"] {
            let response = w.send(route, subject, &w.admin).await;
            assert_eq!(response.status, 404, "{} {subject}", route.op.name());
        }
    }
}
