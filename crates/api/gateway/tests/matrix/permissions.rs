//! Compares every route with `permissions.txt`, which is independent of the server's route table.

use prism_api::{ROUTES, Route};
use prism_gateway_kit::{Request, Server};
use prism_types::{Right, Rights};
use serde_json::json;

use super::{Fixture, fixture, request};

const ROLES: [&str; 4] = ["viewer", "submitter", "operator", "admin"];

/// One row of the table.
pub(super) struct RoutePermission {
    name: &'static str,
    role: &'static str,
    flags: Vec<&'static str>,
}

impl RoutePermission {
    fn all() -> impl Iterator<Item = Self> {
        let lines = include_str!("permissions.txt").lines();
        lines
            .filter(|line| !line.starts_with('#'))
            .filter_map(|line| {
                let mut words = line.split_whitespace();
                Some(Self {
                    name: words.next()?,
                    role: words.next()?,
                    flags: words.collect(),
                })
            })
    }

    pub(super) fn of(route: &Route) -> Self {
        let name = route.op.name();
        Self::all()
            .find(|row| row.name == name)
            .unwrap_or_else(|| panic!("add {name} to permissions.txt"))
    }

    fn is_open(&self) -> bool {
        self.role == "anyone"
    }

    pub(super) fn needs_all_namespaces(&self) -> bool {
        self.flags.contains(&"all-namespaces")
    }

    /// The allowed roles, lowest first.
    pub(super) fn roles(&self) -> Vec<&'static str> {
        ROLES
            .into_iter()
            .skip_while(|role| !self.is_open() && *role != self.role)
            .collect()
    }
}

/// Creates a token through the API, because the harness's own tokens have every right.
pub(super) async fn create_token(
    server: &Server,
    admin: &str,
    role: &str,
    rights: Rights,
    namespace: Option<&str>,
) -> String {
    let name = format!("t{:x}", server.control.new_id_parts().1);
    let (allow, namespaces) = (Vec::from_iter(rights.iter()), namespace.map(|name| [name]));
    let body = json!({"name": name, "role": role, "allow": allow, "namespaces": namespaces});
    let create = Request::post("/api/v1/tokens", body.to_string()).token(admin);
    let created = server.send(create).await.ok().json();
    created["token"].as_str().unwrap().to_owned()
}

#[test]
fn the_table_has_one_row_for_each_route() {
    for route in ROUTES {
        assert!(
            !RoutePermission::of(route).roles().is_empty(),
            "{}: unknown role",
            route.op.name()
        );
    }
    assert_eq!(
        RoutePermission::all().count(),
        ROUTES.len(),
        "remove stale or repeated rows"
    );
}

#[tokio::test]
async fn only_open_routes_work_without_a_token() {
    let w = fixture().await;
    for route in ROUTES {
        let row = RoutePermission::of(route);
        let status = w.server.send(request(route, "nothing-here")).await.status;
        // A push needs the stack's secret instead.
        assert_eq!(
            status == 401,
            !row.is_open() || ["StackPush", "AppPush"].contains(&row.name),
            "{}",
            row.name
        );
    }
}

#[tokio::test]
async fn no_right_replaces_a_role_or_a_namespace() {
    let w = fixture().await;
    let mut kinds = vec![
        (Rights::NONE, None),
        (Rights::ALL, None),
        (Rights::ALL, Some("amber")),
    ];
    kinds.extend(Right::ALL.iter().map(|right| (Rights::from(*right), None)));
    let mut tokens = Vec::new();
    for role in ROLES {
        for &(rights, namespace) in &kinds {
            let token = create_token(&w.server, &w.admin, role, rights, namespace).await;
            tokens.push((role, rights, namespace, token));
        }
    }
    let mut wrong = Vec::new();
    for route in ROUTES {
        let row = RoutePermission::of(route);
        for (role, rights, namespace, token) in &tokens {
            let is_allowed =
                row.roles().contains(role) && (namespace.is_none() || !row.needs_all_namespaces());
            let status = w.send(route, "nothing-here", token).await.status;
            if (status != 403) != is_allowed || (status == 401 && !row.is_open()) {
                wrong.push(format!(
                    "{} {role} [{rights}] {namespace:?}: {status}",
                    row.name
                ));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// Creates an agent with the name `kind`, and returns a token of that kind for it.
async fn agent_token(w: &Fixture, kind: &str) -> String {
    let path = format!("/api/v1/agents/{kind}");
    let spec = json!({"agent": kind, "external": true}).to_string();
    w.server
        .send(Request::put(&path, spec).token(&w.admin))
        .await
        .ok();
    let create = Request::post(&format!("{path}/tokens"), json!({"kind": kind}).to_string());
    let created = w.server.send(create.token(&w.admin)).await.ok().json();
    created["token"].as_str().unwrap().to_owned()
}

/// Deploys the types `caller` and `other`, and returns a caller token for the first.
async fn caller_token(w: &Fixture) -> String {
    for name in ["caller", "other"] {
        let spec = json!({"agent": name, "command": ["x"], "type": {"a2a": true}});
        let deploy = Request::put(&format!("/api/v1/agent-types/{name}"), spec.to_string());
        w.server.send(deploy.token(&w.admin)).await.ok();
    }
    let body = json!({"caller": "acme"}).to_string();
    let create = Request::post("/api/v1/agent-types/caller/tokens", body);
    let created = w.server.send(create.token(&w.admin)).await.ok().json();
    created["token"].as_str().unwrap().to_owned()
}

#[tokio::test]
async fn agent_tokens_reach_only_their_routes_and_their_agent() {
    let w = fixture().await;
    let tokens = [
        ("client", "program", agent_token(&w, "client").await),
        ("program", "client", agent_token(&w, "program").await),
        ("browser", "client", agent_token(&w, "browser").await),
        ("caller", "other", caller_token(&w).await),
    ];
    for route in ROUTES {
        let row = RoutePermission::of(route);
        if row.is_open() {
            continue;
        }
        for (kind, other_agent, token) in &tokens {
            let (agent, expected): (&str, &[u16]) = match row.flags.contains(kind) {
                // These routes describe only the token itself, and its type.
                true if ["CallerGet", "AgentTypeList"].contains(&row.name) => (*kind, &[200]),
                true => (*other_agent, &[400, 404]),
                false => (*kind, &[403]),
            };
            let status = w.send(route, agent, token).await.status;
            assert!(expected.contains(&status), "{} {kind}: {status}", row.name);
        }
    }
}
