//! Tests the requests that need rights. No role and no other right replaces a missing one.

use std::time::Duration;

use prism_api::{Op, ROUTES, Role, Route};
use prism_gateway::GatewayConfig;
use prism_gateway_kit::{HttpResponse, Server};
use prism_types::{Right, Rights};
use serde_json::{Value, json};

use super::permissions::{RoutePermission, create_token};
use super::request;
use crate::pools;

const NAME: &str = "burst";

/// A route, a body, and the rights that it needs, in the syntax of `--allow`.
type RightsCase = (Op, Value, &'static str);

fn merged(base: &Value, extra: &Value) -> Value {
    let mut fields = base.as_object().unwrap().clone();
    fields.extend(extra.as_object().unwrap().clone());
    fields.into()
}

fn spec_cases() -> Vec<RightsCase> {
    let path = (json!({"volumes": ["/srv/data:/data"]}), "host-paths");
    let network = (json!({"network": ["10.0.0.0/8"]}), "private-network");
    let port = (json!({"publish": ["8080:80"]}), "publish");
    let plain = (json!({"isolation": "none"}), "unsandboxed");
    let route = (
        json!({"routes": [{"host": "a.test", "port": 80}]}),
        "routes",
    );
    let docker = (json!({"kind": "docker", "image": "app"}), "docker");
    let privileged = (
        merged(&docker.0, &json!({"privileged": true})),
        "docker,privileged",
    );
    let mut cases = Vec::new();
    let mut add = |op: Op, base: Value, settings: &[&(Value, &'static str)]| {
        for (extra, rights) in [&path, &network].iter().chain(settings) {
            cases.push((op, merged(&base, extra), *rights));
        }
    };
    let job = json!({"job": NAME, "command": ["x"]});
    let schedule = merged(&job, &json!({"schedule": {"cron": "0 0 29 2 *"}}));
    let sweep = json!({"sweep": NAME, "command": ["x"], "space": {"x": [1, 2]}});
    add(Op::JobSubmit, job, &[&port, &plain]);
    add(Op::ScheduleApply, schedule, &[&port, &plain]);
    let pipeline = json!({"pipeline": NAME, "stages": [{"job": NAME, "command": ["x"]}]});
    add(Op::PipelineSubmit, pipeline, &[&port, &plain]);
    add(Op::SweepExtend, sweep.clone(), &[]);
    add(Op::SweepSubmit, sweep, &[&plain]);
    add(Op::SandboxCreate, json!({"name": NAME}), &[&port]);
    for op in [Op::AgentPut, Op::AgentUpgrade, Op::AgentTypePut] {
        add(op, json!({"agent": NAME, "command": ["x"]}), &[]);
    }
    for op in [Op::WorkloadApply, Op::WorkloadPlan] {
        let workload = json!({"workload": NAME, "command": ["x"]});
        add(op, workload, &[&port, &route, &docker, &privileged]);
    }
    let image = format!("file:///srv/vm.img@sha256:{}", "0".repeat(64));
    let vm =
        json!({"workload": NAME, "kind": "vm", "image": image, "networks": [{"network": "lan"}]});
    cases.push((Op::WorkloadApply, vm, "host-paths,vm-networks"));
    for op in [Op::StackApply, Op::StackPlan] {
        let compose = "services: {web: {image: app, command: [x], ports: ['8080:80']}}";
        cases.push((op, json!({"compose": compose}), "publish"));
        // The two refs end an allowed request before it starts Git.
        cases.push((
            op,
            json!({"git": {"url": "/srv/repository#a", "ref": "b"}}),
            "git",
        ));
    }
    let app = json!({"release": {"image": "app"}, "settings": {"publish": "8080:PORT"}});
    cases.push((Op::AppApply, app, "publish"));
    for op in [Op::AppApply, Op::AppDeployStart] {
        let body = json!({"git": {"url": "/srv/repository#a", "ref": "b"}});
        cases.push((op, body, "git"));
    }
    cases.push((
        Op::BuildCreate,
        merged(&crate::builds::body(), &network.0),
        network.1,
    ));
    cases.push((Op::PoolApply, pools::spec(), "unsandboxed"));
    cases
}

struct RightsFixture {
    server: Server,
    admin: String,
}

impl RightsFixture {
    async fn new() -> Self {
        let config = GatewayConfig {
            start_wait: Duration::from_millis(20),
            ..pools::config()
        };
        let server = prism_gateway_kit::without_node(config).await;
        server.connect().await;
        server.node.data.enable();
        let admin = server.token(Role::Admin).await;
        Self { server, admin }
    }

    /// Creates work even if the fake node cannot run it.
    async fn create(&self, op: Op, spec: &Value) {
        let route = Route::of(op);
        let mut request = request(route, NAME).token(&self.admin);
        if route.query.iter().any(|it| it.name == "fit") {
            request.target.push_str("?fit=false");
        }
        request.body = spec.to_string().into_bytes();
        self.server.send(request).await.ok();
    }

    /// A null `body` stands for the route's usual one.
    async fn send(&self, op: Op, body: &Value, token: &str) -> HttpResponse {
        let mut request = request(Route::of(op), NAME).token(token);
        if !body.is_null() {
            request.body = body.to_string().into_bytes();
        }
        self.server.send(request).await
    }

    async fn assert_needs(&self, (op, body, rights): RightsCase) {
        let row = RoutePermission::of(Route::of(op));
        let namespace = (!row.needs_all_namespaces()).then_some("default");
        let needed = parse(rights);
        let mut callers = Vec::new();
        for role in row.roles() {
            callers.extend(
                needed
                    .iter()
                    .map(|right| (role, Rights::ALL.without(right.into()), true)),
            );
        }
        // A submitter cannot upgrade another token's agent.
        let lowest = if op == Op::AgentUpgrade {
            "operator"
        } else {
            row.roles()[0]
        };
        callers.push((lowest, needed, false));
        for (role, held, is_refused) in callers {
            let token = create_token(&self.server, &self.admin, role, held, namespace).await;
            let response = self.send(op, &body, &token).await;
            assert_eq!(
                response.status == 403,
                is_refused,
                "{op:?} {body} as {role} [{held}]: {}",
                response.text()
            );
        }
    }
}

fn parse(rights: &str) -> Rights {
    rights
        .split(',')
        .map(|name| name.parse::<Right>().unwrap())
        .collect()
}

#[test]
fn every_right_and_every_route_that_takes_a_spec_has_a_case() {
    let cases = spec_cases();
    let covered = cases
        .iter()
        .map(|case| parse(case.2))
        .fold(Rights::NONE, Rights::union);
    assert_eq!(covered, Rights::ALL);
    let document = prism_api::openapi("1");
    for route in ROUTES {
        let operation = &document["paths"][route.path][route.method.as_str().to_lowercase()];
        if operation["requestBody"]
            .to_string()
            .contains("Submission\"")
        {
            assert!(
                cases.iter().any(|case| case.0 == route.op),
                "add a case for {}",
                route.op.name()
            );
        }
    }
}

#[tokio::test]
async fn a_spec_needs_exactly_its_rights() {
    for case in spec_cases() {
        let w = RightsFixture::new().await;
        if case.0 == Op::SweepExtend {
            w.create(
                Op::SweepSubmit,
                &merged(&case.1, &json!({"space": {"x": [1]}})),
            )
            .await;
        }
        if case.0 == Op::AgentUpgrade {
            w.create(Op::AgentPut, &json!({"agent": NAME, "command": ["x"]}))
                .await;
        }
        w.assert_needs(case).await;
    }
}

#[tokio::test]
async fn a_token_passes_on_only_its_own_rights() {
    let w = RightsFixture::new().await;
    for right in Right::ALL {
        let body = json!({"name": right, "role": "submitter", "namespaces": ["default"], "allow": [right]});
        w.assert_needs((Op::TokenCreate, body, right.as_str()))
            .await;
    }
    w.server.namespace(NAME).await;
    w.assert_needs((
        Op::NamespaceGrant,
        json!({"add_ports": ["8080"]}),
        "publish",
    ))
    .await;
    w.assert_needs((
        Op::NamespaceGrant,
        json!({"add_hosts": ["a.test"]}),
        "routes",
    ))
    .await;
}

#[tokio::test]
async fn a_private_webhook_needs_its_right() {
    let w = RightsFixture::new().await;
    let body = json!({"url": format!("http://{}/hook", w.server.address)});
    w.assert_needs((Op::WebhookPut, body, "private-network"))
        .await;
}

#[tokio::test]
async fn using_existing_work_needs_its_rights() {
    let w = RightsFixture::new().await;
    let path = json!({"volumes": ["/srv/data:/data"]});
    for (op, spec) in [
        (Op::SandboxCreate, json!({"name": NAME})),
        (
            Op::WorkloadApply,
            json!({"workload": NAME, "command": ["x"]}),
        ),
    ] {
        w.create(op, &merged(&spec, &path)).await;
    }
    for op in [
        Op::ExecStart,
        Op::FilePut,
        Op::ChannelOpen,
        Op::ChannelRead,
        Op::SandboxFork,
        Op::WorkloadRestart,
    ] {
        w.assert_needs((op, Value::Null, "host-paths")).await;
    }
    w.assert_needs((Op::WorkloadScale, json!({"replicas": 2}), "host-paths"))
        .await;
}
