//! Tests the checks when a cluster is added, and when a request is forwarded.

use prism_e2e::{Server, TestEnv, until};
use serde_json::json;

use super::{Sites, get, items, put_cluster, token};

#[test]
fn adding_a_cluster_checks_its_pin_its_token_and_its_identity() {
    let (home, place) = (Server::start(), TestEnv::new());
    let data = format!("--data-dir={}", place.data().display());
    let _other = place.start("prismd", &["dev", "--api=https://127.0.0.1:0", &data]);
    let [url, pin, token] = ["api", "pin", "token"].map(|key| {
        until("the other cluster's context", || {
            let text =
                std::fs::read_to_string(place.path().join("config/prism/contexts.toml")).ok()?;
            let value = text
                .lines()
                .find_map(|line| line.strip_prefix(&format!("{key} = ")))?;
            Some(value.trim_matches('"').to_owned())
        })
    });
    let own = format!("http://{}", home.api().address);
    let valid = json!({"url": url, "pin": pin, "token": token});
    until("the other cluster", || {
        (put_cluster(&home, "b", &valid).status == 200).then_some(())
    });
    for (body, field) in [
        (
            json!({"url": url, "pin": "0".repeat(64), "token": token}),
            "url",
        ),
        (
            json!({"url": url, "pin": pin, "token": home.api().token}),
            "token",
        ),
        (json!({"url": own, "token": home.api().token}), "url"),
    ] {
        assert_eq!(
            put_cluster(&home, "c", &body).expect(400).json()["details"]["field"],
            field
        );
    }
    let list = get(&home, "clusters");
    assert_eq!(
        (
            list["items"].as_array().unwrap().len(),
            &list["total"]["nodes"]
        ),
        (1, &json!(2))
    );
    assert!(!list.to_string().contains(&token));
    assert!(items(&home, "secrets").is_empty());
}

#[test]
fn forwarding_grants_no_more_than_the_caller_has_here() {
    let sites = Sites::start();
    let (home, path) = (&sites.home, "/api/v1/clusters/b/jobs");
    let spec = json!({"job": "direct", "namespace": "guests", "command": "true"});
    home.api().post(path, &spec).expect(201);
    let listed = items(home, "clusters/b/jobs?namespace=guests&limit=1");
    assert_eq!(listed[0]["id"], sites.jobs_there()[0]["id"]);

    for kind in ["audit.remote_cluster_put", "audit.remote_forward_post"] {
        assert_eq!(
            items(home, &format!("events?kind={kind}")).len(),
            1,
            "{kind}"
        );
    }

    let as_token = |args| home.api().with_token(Some(&token(home, args)));
    let viewer = as_token(&["--role=viewer"]);
    viewer.get(path).expect(200);
    viewer.get(&format!("{path}/direct/submission")).expect(403);
    viewer.post(path, &spec).expect(403);
    as_token(&["--role=submitter", "--namespace=default"])
        .get(path)
        .expect(403);
    home.api()
        .get("/api/v1/clusters/b/clusters/c/jobs")
        .expect(404);
}

#[test]
fn a_new_token_must_reach_the_jobs_that_were_sent() {
    let sites = Sites::start();
    sites.hold_other(true);
    let spec = json!({"job": "sent", "cluster": "b", "command": "true"});
    sites.home.api().post("/api/v1/jobs", &spec).expect(201);
    sites.until_accepted("sent");
    sites
        .other
        .ctl(&["namespace", "create", "elsewhere"])
        .expect(0);
    let url = format!("http://{}", sites.link.address);
    for (namespace, status) in [("elsewhere", 409), ("guests", 200)] {
        let token = token(
            &sites.other,
            &["--role=submitter", "--namespace", namespace],
        );
        let body = json!({"url": url, "token": token, "namespace": namespace});
        put_cluster(&sites.home, "b", &body).expect(status);
    }
}

#[test]
fn a_new_token_keeps_the_namespace_settings() {
    let sites = Sites::start();
    let token = token(&sites.other, &["--role=submitter", "--namespace=guests"]);
    let plain = json!({"url": format!("http://{}", sites.link.address), "token": token});
    let mut restricted = plain.clone();
    restricted["namespaces"] = json!(["default"]);
    put_cluster(&sites.home, "b", &restricted).expect(200);
    let cluster = put_cluster(&sites.home, "b", &plain).expect(200).json();
    assert_eq!(
        (&cluster["namespace"], &cluster["namespaces"]),
        (&json!("guests"), &json!(["default"]))
    );
}
