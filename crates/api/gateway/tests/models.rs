//! Tests the routes of model calls, budgets and prices.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use prism_api::Role;
use prism_gateway_kit::{HttpResponse, Request, Server, server};
use prism_types::model::{
    CallBodies, CallId, CallMetering, ModelCall, ModelOperation, ModelProvider, TokenCounts,
};
use prism_types::{Id, Noun, RunId, Scope, TaskRef, TimeMs, Verb};
use serde_json::{Value, json};

struct Fixture {
    server: Server,
    admin: String,
    /// A job and a sandbox in `default`, and a job in `amber`.
    work: [Id; 3],
}

fn call(work: Id, namespace: &str, number: u64) -> ModelCall {
    let task = TaskRef {
        job: prism_types::JobId(work),
        index: u32::try_from(number % 2).unwrap(),
        attempt: 1,
    };
    ModelCall {
        id: CallId {
            meter: work,
            number,
        },
        namespace: namespace.parse().unwrap(),
        work,
        run: RunId::task(task),
        // Pairs of calls start together, so that the ID must break ties.
        started: TimeMs(1_700_000_000_000 + number / 2),
        provider: ModelProvider::OpenAi,
        server: "llm:80".to_owned(),
        operation: ModelOperation::Chat,
        model: "m".to_owned(),
        response_model: None,
        status: Some(200),
        is_stream: false,
        metering: CallMetering::Reported,
        tokens: TokenCounts {
            input: number,
            ..TokenCounts::default()
        },
        cost: None,
        latency_us: 1_500,
        first_token_us: None,
        message: None,
        context: Default::default(),
        bodies: Some(Box::new(CallBodies {
            request: "question".to_owned(),
            ..CallBodies::default()
        })),
    }
}

impl Fixture {
    /// Call N has N input tokens. The three pieces of work take turns, from call 0 to call 8.
    async fn new() -> Self {
        let server = server().await;
        server.namespace("amber").await;
        let admin = server.token(Role::Admin).await;
        let mut work = [Id(0); 3];
        let specs = [
            ("jobs", json!({"job": "a", "command": ["x"]})),
            ("sandboxes", json!({"name": "box"})),
            (
                "jobs",
                json!({"job": "b", "namespace": "amber", "command": ["x"]}),
            ),
        ];
        for (id, (path, spec)) in work.iter_mut().zip(specs) {
            let create = Request::post(&format!("/api/v1/{path}"), spec.to_string());
            let created = server.send(create.token(&admin)).await.ok().json();
            *id = created["id"].as_str().unwrap().parse().unwrap();
        }
        let owners = work.into_iter().zip(["default", "default", "amber"]);
        let calls = owners
            .cycle()
            .zip(0..9)
            .map(|((id, namespace), n)| call(id, namespace, n));
        server
            .node
            .model_calls
            .records
            .lock()
            .unwrap()
            .extend(calls);
        Self {
            server,
            admin,
            work,
        }
    }

    async fn get(&self, path: &str, token: &str) -> HttpResponse {
        let request = Request::get(&format!("/api/v1/{path}"));
        self.server.send(request.token(token)).await
    }

    async fn send(&self, method: &str, path: &str, body: &Value, token: &str) -> HttpResponse {
        let mut request = Request::new(method, &format!("/api/v1/{path}"));
        request.body = body.to_string().into_bytes();
        self.server.send(request.token(token)).await
    }

    /// The numbers of the calls on all pages, in the order of the list.
    async fn numbers(&self, query: &str, token: &str) -> Vec<u64> {
        let (mut numbers, mut cursor) = (Vec::new(), Some(String::new()));
        while let Some(after) = cursor {
            let path = format!("model-calls?{query}&cursor={after}");
            let page = self.get(&path, token).await.ok().json();
            let items = page["items"].as_array().unwrap();
            numbers.extend(items.iter().map(|it| it["input_tokens"].as_u64().unwrap()));
            cursor = page["next"].as_str().map(str::to_owned);
        }
        numbers
    }

    async fn token_for(&self, noun: Noun, verbs: &[Verb]) -> String {
        let scope = Scope {
            namespaces: Some(BTreeSet::from(["default".parse().unwrap()])),
            nouns: Some(BTreeSet::from([noun])),
            verbs: Some(verbs.iter().copied().collect()),
        };
        self.server.scoped_token(Role::Submitter, scope).await.1
    }
}

#[tokio::test]
async fn pages_of_any_size_have_each_call_once_and_newest_first() {
    let w = Fixture::new().await;
    // The second node has copies of the same records.
    w.server.connect_second_node().await;
    let all = w.numbers("", &w.admin).await;
    assert!(
        all.len() == 9 && all.is_sorted_by_key(|n| std::cmp::Reverse(n / 2)),
        "{all:?}"
    );
    for limit in [1, 2, 8, 9] {
        assert_eq!(w.numbers(&format!("limit={limit}"), &w.admin).await, all);
    }
}

#[tokio::test]
async fn calls_are_selected_by_work_task_and_namespace() {
    let w = Fixture::new().await;
    let [job, _, other] = w.work;
    for (query, expected) in [
        (format!("work={job}"), &[6, 3, 0][..]),
        (format!("work={job}&task=0&limit=1"), &[6, 0]),
        (format!("work={job}&work={other}&task=1"), &[5, 3]),
        ("namespace=amber".to_owned(), &[8, 5, 2]),
    ] {
        assert_eq!(w.numbers(&query, &w.admin).await, expected, "{query}");
    }
    w.get("model-calls?namespace=ambre", &w.admin)
        .await
        .error(404);
}

#[tokio::test]
async fn a_token_sees_only_the_calls_of_work_whose_logs_it_may_read() {
    let w = Fixture::new().await;
    let [job, sandbox, other] = w.work;
    let token = w.token_for(Noun::Jobs, &[Verb::Read]).await;
    assert_eq!(w.numbers("limit=2", &token).await, [6, 3, 0]);
    for (path, status) in [
        (format!("model-calls/{job}-3"), 200),
        (format!("model-calls/{sandbox}-1"), 404),
        (format!("model-calls/{other}-2"), 404),
        (format!("model-calls?work={sandbox}"), 403),
        (format!("model-calls?work={other}"), 404),
        ("model-calls?namespace=amber".to_owned(), 404),
        (format!("model-budgets/{job}"), 200),
        (format!("model-budgets/{sandbox}"), 403),
        (format!("model-budgets/{other}"), 404),
    ] {
        assert_eq!(w.get(&path, &token).await.status, status, "{path}");
    }
}

#[tokio::test]
async fn hidden_calls_beyond_a_node_s_largest_answer_do_not_end_the_list() {
    let w = Fixture::new().await;
    let newer = (10..1_200).map(|n| call(w.work[1], "default", n));
    w.server
        .node
        .model_calls
        .records
        .lock()
        .unwrap()
        .extend(newer);
    let token = w.token_for(Noun::Jobs, &[Verb::Read]).await;
    assert_eq!(w.numbers("", &token).await, [6, 3, 0]);
}

#[tokio::test]
async fn only_a_single_call_has_its_bodies() {
    let w = Fixture::new().await;
    let page = w.get("model-calls", &w.admin).await.ok().json();
    let listed = &page["items"][0];
    assert_eq!([&listed["request"], &listed["cost_usd"]], [&Value::Null; 2]);
    let path = format!("model-calls/{}", listed["id"].as_str().unwrap());
    let call = w.get(&path, &w.admin).await.ok().json();
    assert_eq!([&call["request"], &call["work_name"]], ["question", "b"]);
}

#[tokio::test]
async fn a_page_reports_until_when_records_were_deleted() {
    let w = Fixture::new().await;
    let deleted_until = Some(prism_types::TimeMs(5_000));
    *w.server.node.model_calls.deleted_until.lock().unwrap() = deleted_until;
    let path = format!("model-calls?work={}", w.work[1]);
    let page = w.get(&path, &w.admin).await.ok().json();
    assert_eq!(page["deleted_until"], serde_json::json!(deleted_until));
}

#[tokio::test]
async fn a_node_that_does_not_answer_is_named() {
    let w = Fixture::new().await;
    let sandbox = w.work[1];
    w.server.connect_second_node().await;
    w.server
        .node
        .model_calls
        .fails
        .store(true, Ordering::Relaxed);
    let page = w
        .get(&format!("model-calls?work={sandbox}"), &w.admin)
        .await
        .ok()
        .json();
    assert!(
        page["unavailable"].as_str().unwrap().contains("node n1"),
        "{page}"
    );
    assert!(
        page["notice"].as_str().unwrap().contains("node n2"),
        "{page}"
    );
    let error = w
        .get(&format!("model-calls/{sandbox}-1"), &w.admin)
        .await
        .error(404);
    assert_eq!(error["retryable"], true);
}

#[tokio::test]
async fn a_budget_change_keeps_the_omitted_limits() {
    let w = Fixture::new().await;
    let path = format!("model-budgets/{}", w.work[1]);
    let first = json!({"usd": 2.5, "tokens": 1000, "calls_per_minute": 6});
    w.send("POST", &path, &first, &w.admin).await.ok();
    let second = json!({"tokens": "none", "accept_unmetered": true});
    w.send("POST", &path, &second, &w.admin).await.ok();
    let view = w.get(&path, &w.admin).await.ok().json();
    let limits = json!([view["usd"], view["tokens"], view["calls_per_minute"]]);
    assert_eq!(limits, json!([2.5, null, 6]));
    for bad in [
        json!({}),
        json!({"usd": -1}),
        json!({"usd": "nan"}),
        json!({"tokens": 0.5}),
    ] {
        w.send("POST", &path, &bad, &w.admin).await.error(400);
    }
}

#[tokio::test]
async fn a_budget_change_needs_the_right_to_change_the_work() {
    let w = Fixture::new().await;
    let (path, body) = (format!("model-budgets/{}", w.work[1]), json!({"usd": 1}));
    for (noun, verbs, status) in [
        (Noun::Sandboxes, &[Verb::Read, Verb::Change][..], 200),
        (Noun::Sandboxes, &[Verb::Read, Verb::Create], 403),
        (Noun::Jobs, &[Verb::Read, Verb::Change], 403),
    ] {
        let token = w.token_for(noun, verbs).await;
        assert_eq!(w.send("POST", &path, &body, &token).await.status, status);
    }
}

#[tokio::test]
async fn an_agent_s_own_token_cannot_change_its_budget() {
    let w = Fixture::new().await;
    let spec = json!({"agent": "solo", "external": true});
    w.send("PUT", "agents/solo", &spec, &w.admin).await.ok();
    let agent = w.get("agents/solo", &w.admin).await.ok().json();
    let path = format!("model-budgets/{}", agent["id"].as_str().unwrap());
    let (kind, body) = (json!({"kind": "program"}), json!({"usd": 9}));
    let own = w
        .send("POST", "agents/solo/tokens", &kind, &w.admin)
        .await
        .ok()
        .json();
    w.send("POST", &path, &body, own["token"].as_str().unwrap())
        .await
        .error(403);
    w.send("POST", &path, &body, &w.admin).await.ok();
}

#[tokio::test]
async fn a_price_override_applies_to_a_prefix_until_it_is_removed() {
    let w = Fixture::new().await;
    let body = json!({"model": "lab/llm:*", "input": 0.05, "output": 0.2});
    w.send("PUT", "model-prices", &body, &w.admin).await.ok();
    let page = w.get("model-prices?limit=2", &w.admin).await.ok().json();
    let sources = [0, 1].map(|index| &page["items"][index]["source"]);
    assert_eq!(sources, ["override", "built-in"]);
    let price = async || {
        let page = w
            .get("model-prices?model=lab/llm:8b", &w.admin)
            .await
            .ok()
            .json();
        page["items"][0]["input"].as_f64()
    };
    assert_eq!(price().await, Some(0.05));
    let (path, nothing) = ("model-prices?model=lab/llm:*", json!({}));
    w.send("DELETE", path, &nothing, &w.admin).await.ok();
    assert_eq!(price().await, None);
    w.send("DELETE", path, &nothing, &w.admin).await.error(404);
    for (model, input) in [("a*b", 1), ("", 1), ("a", -1)] {
        let body = json!({"model": model, "input": input, "output": 1});
        w.send("PUT", "model-prices", &body, &w.admin)
            .await
            .error(400);
    }
}

#[tokio::test]
async fn an_agent_type_s_allowance_takes_only_model_limits() {
    let w = Fixture::new().await;
    let spec = json!({"agent": "chat", "command": ["x"]});
    w.send("PUT", "agent-types/chat", &spec, &w.admin)
        .await
        .ok();
    for (body, status) in [
        (json!({"holder": "type:chat", "model_usd": 0}), 204),
        (json!({"holder": "type:default/chat", "model_rate": 6}), 204),
        (json!({"holder": "type:chat", "cpu_hours": 1}), 400),
        (json!({"holder": "type:amber/chat", "model_usd": 1}), 404),
    ] {
        assert_eq!(
            w.send("POST", "allowances", &body, &w.admin).await.status,
            status,
            "{body}"
        );
    }
    let page = w.get("allowances", &w.admin).await.ok().json();
    let it = &page["items"][0];
    assert_eq!(
        json!([
            it["holder"],
            it["model_usd"]["limit"],
            it["model_rate"],
            it["exhausted"]
        ]),
        json!(["type:default/chat", 0.0, 6, true])
    );
}
