//! Tests workloads and stacks that run on the other cluster.

use prism_e2e::{Output, Server, until};
use prism_test_kit::{assert_contains, every_test, needs};
use serde_json::json;

use super::{Sites, get, items, put_cluster, token};
use crate::stacks::TINY_IMAGE;

every_test!(long);

const THERE: &str = "workloads/web?namespace=guests";

fn apply(server: &Server, fields: &str) -> Output {
    let text =
        format!("workload: web\npython: none\ngrace: 1s\nupdate: {{min_healthy: 100ms}}\n{fields}");
    server.ctl(&["workload", "apply", &server.place.write("web.yaml", text)])
}

fn until_logged(server: &Server, name: &str, text: &str) {
    until("the output", || {
        server
            .ctl(&["logs", name])
            .stdout
            .contains(text)
            .then_some(())
    });
}

#[test]
fn a_workload_is_applied_read_and_removed_from_home() {
    let Sites {
        home,
        other,
        link: _link,
    } = Sites::start();
    home.place
        .ctl_with(b"hidden", &["secret", "set", "KEY"])
        .expect(0);
    let fields =
        "cluster: b\nfiles: [page]\nsecrets: [KEY]\ncommand: echo $(cat page) $KEY; exec sleep 600";
    home.place.write("page", "first");
    assert_contains!(apply(&home, fields).stderr, "export_secrets");
    let fields = format!("{fields}\nexport_secrets: true");
    for (page, revision) in [("first", 1), ("first", 1), ("second", 2)] {
        home.place.write("page", page);
        apply(&home, &fields).expect(0);
        assert_eq!(get(&home, "workloads/web")["revision"], revision);
        until_logged(&home, "web", &format!("{page} ******"));
    }
    home.ctl(&["wait", "web"]).expect(0);
    assert_contains!(home.ctl(&["explain", "web"]).stdout, "RUNNING");
    assert_contains!(home.ctl(&["ls"]).stdout, "on cluster b");
    assert_contains!(home.ctl(&["events"]).stdout, "cluster.work_sent");
    assert_contains!(apply(&home, "command: sleep 1").stderr, "cannot move");
    assert!(get(&home, "clusters/b")["latency_ms"].as_f64().unwrap() > 0.0);
    home.ctl(&["workload", "rm", "web"]).expect(0);
    assert!(items(&other, "workloads").is_empty());
    assert!(items(&other, "secrets?namespace=guests").is_empty());
}

#[test]
fn a_secret_is_there_only_while_the_workload_uses_it() {
    let sites = Sites::start();
    for name in ["A", "B"] {
        let set = ["secret", "set", name];
        sites.home.place.ctl_with(b"hidden", &set).expect(0);
    }
    for (secrets, expected) in [("A, B", 2), ("B", 1), ("A, B", 2)] {
        let fields = "cluster: b\ncommand: sleep 600\nexport_secrets: true";
        apply(&sites.home, &format!("{fields}\nsecrets: [{secrets}]")).expect(0);
        until("the secrets there", || {
            (items(&sites.other, "secrets?namespace=guests").len() == expected).then_some(())
        });
    }
}

#[test]
fn a_removal_survives_an_outage_and_a_restart_of_the_leader() {
    let mut sites = Sites::start();
    apply(&sites.home, "cluster: b\ncommand: sleep 600").expect(0);
    sites.link.cut();
    let view = get(&sites.home, "workloads/web");
    assert_eq!(
        (&view["status"], &view["ready"]),
        (&json!("PENDING"), &json!(0))
    );
    assert!(!view["unknown_since"].is_null());
    assert_contains!(
        sites.home.ctl(&["workload", "get", "web"]).stdout,
        "unknown since"
    );
    assert_contains!(sites.home.ctl(&["ls"]).stdout, "b (not reporting)");
    let removal = sites.home.ctl(&["workload", "rm", "web"]);
    assert_contains!(removal.expect(0).stderr, "has not confirmed");
    sites.home.kill();
    sites.home.restart();
    assert_eq!(items(&sites.home, "workloads")[0]["status"], "DELETING");
    sites.link.restore();
    until("the removal", || {
        items(&sites.home, "workloads").is_empty().then_some(())
    });
    assert!(items(&sites.other, "workloads").is_empty());
}

#[test]
fn a_workload_of_the_other_clusters_users_is_never_changed() {
    let Sites {
        home,
        other,
        link: _link,
    } = Sites::start();
    apply(&home, "cluster: b\ncommand: sleep 600").expect(0);
    apply(&other, "namespace: guests\ncommand: sleep 601").expect(0);
    assert_eq!(get(&home, "workloads/web")["status"], "FAILED");
    assert_contains!(
        apply(&home, "cluster: b\ncommand: sleep 602").stderr,
        "already has a workload web"
    );
    let removal = home.ctl(&["workload", "rm", "web"]);
    assert_contains!(removal.expect(0).stderr, "Keeps workload web");
    let theirs = get(&other, THERE);
    assert_eq!(
        (&theirs["revision"], &theirs["status"]),
        (&json!(2), &json!("RUNNING"))
    );
}

#[test]
fn new_cluster_settings_must_reach_the_sent_workloads() {
    let sites = Sites::start();
    apply(&sites.home, "cluster: b\ncommand: sleep 600").expect(0);
    sites
        .other
        .ctl(&["namespace", "create", "elsewhere"])
        .expect(0);
    let url = format!("http://{}", sites.link.address);
    for (namespace, status) in [("elsewhere", 409), ("guests", 200)] {
        let rights = ["--role=submitter", "--namespace", namespace];
        let body =
            json!({"url": url, "token": token(&sites.other, &rights), "namespace": namespace});
        put_cluster(&sites.home, "b", &body).expect(status);
    }
}

#[test]
fn the_callers_rights_at_home_apply() {
    let sites = Sites::start();
    let with_role = |role| {
        sites
            .home
            .api()
            .with_token(Some(&token(&sites.home, &[role])))
    };
    let (submitter, viewer) = (with_role("--role=submitter"), with_role("--role=viewer"));
    let (path, kind) = (
        "/api/v1/workloads/web",
        [("content-type", "application/json")],
    );
    let mut spec =
        json!({"workload": "web", "cluster": "b", "command": "sleep 600", "env": {"A": "private"}});
    viewer
        .send("PUT", path, &kind, spec.to_string().as_bytes())
        .expect(403);
    submitter
        .send("PUT", path, &kind, spec.to_string().as_bytes())
        .expect(200);
    assert!(!viewer.get(path).expect(200).text().contains("private"));
    viewer.delete(path).expect(403);
    spec["network"] = json!(["10.0.0.1:80"]);
    let refusal = submitter
        .send("PUT", path, &kind, spec.to_string().as_bytes())
        .expect(403);
    assert!(!refusal.text().contains("cluster b:"), "{}", refusal.text());
}

#[test]
fn only_volumes_that_the_workload_created_are_used() {
    let Sites {
        home,
        other,
        link: _link,
    } = Sites::start();
    let with = |volume: &str| {
        format!(
            "cluster: b\nvolumes: [{{name: {volume}, at: /data, size: 16Mi, keep: true}}]\ncommand: echo x >> /data/n; echo runs $(wc -l < /data/n); exec sleep 600"
        )
    };
    other
        .ctl(&[
            "volume",
            "create",
            "theirs",
            "--size=16Mi",
            "--namespace=guests",
        ])
        .expect(0);
    assert_contains!(
        apply(&home, &with("theirs")).stderr,
        "already has a volume theirs"
    );
    apply(&home, &with("ours")).expect(0);
    until_logged(&home, "web", "runs 1");
    home.ctl(&["workload", "rm", "web"]).expect(0);
    apply(&home, &with("ours")).expect(0);
    until_logged(&home, "web", "runs 2");
    home.ctl(&["workload", "rm", "web", "--volumes"]).expect(0);
    assert_eq!(items(&other, "volumes?namespace=guests").len(), 1);
}

const WITH_VOLUME: &str =
    "cluster: b\nvolumes: [{name: data, at: /data, size: 16Mi, keep: true}]\ncommand: sleep 600";

#[test]
fn a_volume_that_was_replaced_there_is_not_mounted_again() {
    let sites = Sites::start();
    apply(&sites.home, WITH_VOLUME).expect(0);
    sites.home.ctl(&["workload", "rm", "web"]).expect(0);
    for args in [&["rm", "data"][..], &["create", "data", "--size=16Mi"]] {
        let args = [&["volume"][..], args, &["--namespace=guests"][..]].concat();
        sites.other.ctl(&args).expect(0);
    }
    assert_contains!(
        apply(&sites.home, WITH_VOLUME).stderr,
        "already has a volume data"
    );
    assert!(items(&sites.other, "workloads").is_empty());
}

#[test]
fn a_second_removal_says_where_the_volumes_remain() {
    let sites = Sites::start();
    apply(&sites.home, WITH_VOLUME).expect(0);
    sites.home.ctl(&["workload", "rm", "web"]).expect(0);
    let again = sites.home.ctl(&["workload", "rm", "web", "--volumes"]);
    assert_contains!(again.expect(1).stderr, "namespace guests of cluster b");
}

#[test]
fn the_hint_for_a_stopped_workload_names_its_cluster() {
    let sites = Sites::start();
    apply(&sites.home, "cluster: b\ncommand: sleep 600").expect(0);
    let stop = ["workload", "stop", "web", "--namespace=guests"];
    sites.other.ctl(&stop).expect(0);
    let waited = sites.home.ctl(&["workload", "wait", "web"]);
    assert_contains!(waited.expect(1).stderr, "on cluster b");
}

#[test]
fn a_pending_removal_deletes_only_its_own_volumes_after_the_work_is_gone() {
    let sites = Sites::start();
    let there = |args: &[&str]| {
        let args = [args, &["--namespace=guests"]].concat();
        sites.other.ctl(&args).expect(0);
    };
    let volume = |name: &str| format!("{{name: {name}, at: /{name}, size: 16Mi, keep: true}}");
    let with = |volumes: String| format!("volumes: [{volumes}]\ncommand: sleep 600");
    let all = ["ours", "recreated", "shared"].map(volume).join(", ");
    apply(&sites.home, &format!("cluster: b\n{}", with(all))).expect(0);
    sites.link.cut();
    let removal = sites.home.ctl(&["workload", "rm", "web", "--volumes"]);
    assert_contains!(removal.expect(0).stderr, "has not confirmed");
    there(&["workload", "rm", "web"]);
    there(&["volume", "rm", "recreated"]);
    there(&["volume", "create", "recreated", "--size=16Mi"]);
    let theirs = format!(
        "workload: db\nnamespace: guests\npython: none\nupdate: {{min_healthy: 100ms}}\n{}",
        with(volume("shared"))
    );
    let file = sites.other.place.write("db.yaml", theirs);
    sites.other.ctl(&["workload", "apply", &file]).expect(0);
    sites.link.restore();
    until("the removal", || {
        items(&sites.home, "workloads").is_empty().then_some(())
    });
    let left = items(&sites.other, "volumes?namespace=guests");
    let names = Vec::from_iter(left.iter().map(|it| it["name"].as_str().unwrap()));
    assert_eq!(names, ["recreated", "shared"]);
    assert_contains!(sites.home.ctl(&["events"]).stdout, "were kept");
}

#[test]
fn a_time_zone_bind_does_not_borrow_the_stored_tokens_right() {
    let sites = Sites::start();
    let rights = ["--role=submitter", "--allow=host-paths"];
    let url = format!("http://{}", sites.link.address);
    let link = json!({"url": url, "token": token(&sites.other, &rights), "namespace": "guests"});
    put_cluster(&sites.home, "b", &link).expect(200);
    let submitter = token(&sites.home, &["--role=submitter"]);
    let compose = "services: {web: {image: tiny, volumes: ['/etc/localtime:/etc/localtime']}}";
    let body = json!({"cluster": "b", "files": {"compose.yaml": compose}}).to_string();
    let kind = [("content-type", "application/json")];
    let api = sites.home.api().with_token(Some(&submitter));
    let refusal = api
        .send("PUT", "/api/v1/stacks/shop", &kind, body.as_bytes())
        .expect(403);
    assert_contains!(refusal.text(), "--allow host-paths");
    assert!(items(&sites.other, "stacks").is_empty());
}

#[test]
#[needs(tun)]
fn a_stack_runs_there_with_its_binds() {
    let Sites {
        home,
        other,
        link: _link,
    } = Sites::start();
    other.bash(&format!("start_server() {{ :; }}\n{TINY_IMAGE}"));
    let compose = "services: {web: {image: tiny, command: [sh, -c, 'cat /page; exec sleep 600'], stop_grace_period: 1s, volumes: ['./page:/page:ro']}}";
    home.place.write("compose.yaml", compose);
    for (page, flags) in [("first", &["--cluster=b"][..]), ("second", &[])] {
        home.place.write("page", format!("{page}\n"));
        home.ctl(&[&["stack", "up", "-p", "shop"], flags].concat())
            .expect(0);
        until_logged(&home, "shop", page);
    }
    home.ctl(&["wait", "shop"]).expect(0);
    assert_eq!(items(&home, "stacks")[0]["cluster"], "b");
    let refusal = home.ctl(&["stack", "restart", "-p", "shop"]);
    assert!(!refusal.expect(1).stderr.contains("stack start"));
    home.ctl(&["stack", "down", "shop"]).expect(0);
    assert!(items(&other, "stacks").is_empty());
}
