//! What a session may do, and from where.

use prism_e2e::dashboard::Visitor;
use serde_json::json;

use super::{SERVER, token_form, with_role};

pub(super) fn assert_api_refuses(visitor: &Visitor) {
    let (_, secret) = visitor.cookie.split_once('=').expect("a cookie");
    let bearer = format!("Bearer {secret}");
    let as_token = bearer.replace("ps_", "pt_");
    for header in [
        ("authorization", bearer.as_str()),
        ("authorization", as_token.as_str()),
        ("x-prism-login", secret),
    ] {
        visitor
            .send("GET", "/api/v1/jobs", &[header], "")
            .expect(401);
    }
    visitor.get(&format!("/ui/login?code={secret}")).expect(401);
}

#[test]
fn the_cookie_is_neither_a_token_nor_a_link() {
    let server = SERVER.get();
    assert_api_refuses(&Visitor::log_in(server.api()));
}

#[test]
fn forms_from_other_origins_change_nothing() {
    let server = SERVER.get();
    let visitor = Visitor::log_in(server.api());
    let form = format!("name=forged&role=admin&{}", token_form(server.api()));
    for path in ["/ui/tokens/new", "/ui/login", "/ui/logout"] {
        for header in [
            ("origin", "http://other.test"),
            ("origin", "http://127.0.0.1:1"),
            ("sec-fetch-site", "same-site"),
        ] {
            visitor.send("POST", path, &[header], &form).expect(403);
        }
    }
    visitor
        .send("POST", "/ui/tokens/new", &[], &form)
        .expect(403);
    assert!(
        !visitor
            .get("/ui/tokens")
            .expect(200)
            .text()
            .contains("forged")
    );
}

#[test]
fn actions_need_their_api_role_and_are_audited() {
    let server = SERVER.get();
    let job = server.submit(&json!({"job": "long", "command": ["sleep", "600"]}));
    let cancel = format!("/ui/jobs/{job}/cancel");
    let viewer = Visitor::log_in(&with_role(&server, "viewer"));
    let submitter = Visitor::log_in(&with_role(&server, "submitter"));
    for (visitor, allowed) in [(viewer, false), (submitter, true)] {
        visitor.get("/ui/tokens").expect(403);
        let page = visitor.get(&format!("/ui/jobs/{job}")).expect(200).text();
        assert_eq!(page.contains(&cancel), allowed);
        visitor
            .post(&cancel, "")
            .expect(if allowed { 303 } else { 403 });
    }
    let events = server
        .api()
        .get("/api/v1/events?kind=audit.job_cancel")
        .json();
    assert_eq!(events["items"][0]["audit"]["actor"], "submitter");
}

#[test]
fn a_session_has_the_scope_of_its_token() {
    let server = SERVER.get();
    server.ctl(&["namespace", "create", "team"]).expect(0);
    let job = server.submit(&json!({"job": "elsewhere", "command": ["true"]}));
    let body =
        json!({"name": "team", "role": "admin", "namespaces": ["team"], "resources": ["jobs"]});
    let created = server
        .api()
        .post("/api/v1/tokens", &body)
        .expect(201)
        .json();
    let visitor = Visitor::log_in(&server.api().with_token(created["token"].as_str()));
    assert!(!visitor.get("/ui/jobs").expect(200).text().contains(&job));
    visitor.get(&format!("/ui/jobs/{job}")).expect(404);
    visitor.get("/ui/nodes").expect(403);
}

fn log_in_with_new_token(api: &prism_e2e::Api, token: &serde_json::Value) -> Visitor {
    let created = api.post("/api/v1/tokens", token).expect(201).json();
    Visitor::log_in(&api.with_token(created["token"].as_str()))
}

#[test]
fn a_token_with_one_namespace_submits_to_it() {
    let server = SERVER.get();
    server.ctl(&["namespace", "create", "single"]).expect(0);
    let token = json!({"name": "single", "role": "submitter", "namespaces": ["single"]});
    let visitor = log_in_with_new_token(server.api(), &token);
    visitor
        .post("/ui/submit/command", "command=true")
        .expect(303);
    let jobs = server.api().get("/api/v1/jobs?namespace=single").json();
    assert_eq!(jobs["items"][0]["namespace"], "single");
}

#[test]
fn the_root_leads_to_the_first_allowed_page() {
    let server = SERVER.get();
    let token = json!({"name": "jobs-only", "role": "submitter", "resources": ["jobs"]});
    let root = log_in_with_new_token(server.api(), &token).get("/");
    assert_eq!(root.expect(303).header("location"), Some("/ui/jobs"));
}

#[test]
fn pages_and_errors_have_a_strict_policy() {
    let server = SERVER.get();
    let visitor = Visitor::log_in(server.api());
    for path in ["/", "/ui/missing", "/ui/login?code=wrong"] {
        let page = visitor.get(path);
        let policy = page.header("content-security-policy").unwrap();
        assert!(policy.contains("default-src 'none'") && !policy.contains("'unsafe-"));
        assert_eq!(page.header("cache-control"), Some("no-store"));
    }
}
