//! Tests work that runs on a second cluster, which the home cluster reaches through a relay.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

mod access;
mod jobs;
mod outages;
mod relay;
mod services;

use prism_e2e::{Response, Server, until};
use prism_test_kit::every_test;
use serde_json::{Value, json};

use relay::Relay;

every_test!(group(cluster));

/// Two clusters. `home` knows `other` as `b`.
struct Sites {
    home: Server,
    other: Server,
    link: Relay,
}

impl Sites {
    fn start() -> Self {
        let (home, other) = (Server::start(), Server::start());
        let link = Relay::to(&other.api().address);
        other.ctl(&["namespace", "create", "guests"]).expect(0);
        let token = token(&other, &["--role=submitter", "--namespace=guests"]);
        let url = format!("http://{}", link.address);
        let body = json!({"url": url, "token": token, "namespace": "guests"});
        put_cluster(&home, "b", &body).expect(200);
        Self { home, other, link }
    }

    /// Stops or resumes scheduling on the other cluster, so that a test decides when tasks run.
    fn hold_other(&self, is_held: bool) {
        cordon(&self.other, is_held);
    }

    fn until_job(&self, job: &str, what: &str, holds: impl Fn(&Value) -> bool) -> Value {
        until(what, || {
            Some(get(&self.home, &format!("jobs/{job}"))).filter(&holds)
        })
    }

    fn until_accepted(&self, job: &str) {
        self.until_job(job, "acceptance", |job| job["remote"]["job"].is_string());
    }

    fn cut_until_unknown(&self, job: &str) {
        self.link.cut();
        self.until_job(job, "an unknown status", |job| {
            !job["remote"]["unknown_since"].is_null()
        });
    }

    fn jobs_there(&self) -> Vec<Value> {
        items(&self.other, "jobs")
    }
}

fn cordon(server: &Server, is_on: bool) {
    let node = items(server, "nodes")[0]["id"].as_str().unwrap().to_owned();
    let action = if is_on { "cordon" } else { "uncordon" };
    server.ctl(&["node", action, &node]).expect(0);
}

fn token(server: &Server, args: &[&str]) -> String {
    let name = format!("t{}", items(server, "tokens").len());
    let created = server.ctl(&[&["token", "create", &name], args].concat());
    created.expect(0).stdout.trim().to_owned()
}

fn put_cluster(server: &Server, name: &str, body: &Value) -> Response {
    let (path, kind) = (
        format!("/api/v1/clusters/{name}"),
        [("content-type", "application/json")],
    );
    server
        .api()
        .send("PUT", &path, &kind, body.to_string().as_bytes())
}

fn get(server: &Server, path: &str) -> Value {
    server
        .api()
        .get(&format!("/api/v1/{path}"))
        .expect(200)
        .json()
}

fn items(server: &Server, path: &str) -> Vec<Value> {
    get(server, path)["items"].as_array().unwrap().clone()
}
