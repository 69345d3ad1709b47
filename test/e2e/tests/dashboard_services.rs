//! Tests the dashboard's workload and sandbox pages over HTTP, without a browser.

use prism_e2e::Server;
use prism_e2e::dashboard::Visitor;
use serde_json::json;

#[test]
fn forms_scale_and_delete_a_workload() {
    let server = Server::start_with(&["--pressure-threshold=1"]);
    let (api, visitor) = (server.api(), Visitor::log_in(server.api()));
    let spec = json!({"workload": "web", "command": ["sleep", "600"], "replicas": 0});
    let headers = [("content-type", "application/json")];
    api.send(
        "PUT",
        "/api/v1/workloads/web",
        &headers,
        spec.to_string().as_bytes(),
    )
    .expect(200);
    visitor
        .post("/ui/workloads/web/scale", "replicas=many")
        .expect(400);
    visitor
        .post("/ui/workloads/web/scale", "replicas=1")
        .expect(303);
    assert_eq!(api.get("/api/v1/workloads/web?wait=30").json()["ready"], 1);
    let page = visitor.get("/ui/workloads/web").expect(200).text();
    assert!(page.contains("Replica 0"), "{page}");
    assert!(page.contains("chart-latency"), "{page}");
    visitor.post("/ui/workloads/web/delete", "").expect(303);
    prism_e2e::until("the workload is removed", || {
        (api.get("/api/v1/workloads/web").status == 404).then_some(())
    });
}

#[test]
fn an_uploaded_page_is_downloaded_as_an_attachment() {
    let server = Server::start_with(&["--pressure-threshold=1"]);
    let visitor = Visitor::log_in(server.api());
    let files = format!("/ui/sandboxes/{}/files", server.sandbox());
    let form = "--b\r\nContent-Disposition: form-data; name=\"file\"; filename=\"../a.html\"\r\n\r\n<h1>\r\n--b--\r\n";
    visitor.post_multipart(&files, "b", form).expect(303);
    assert!(visitor.get(&files).expect(200).text().contains("a.html"));
    let download = visitor
        .get(&format!("{files}/download?path=/work/a.html"))
        .expect(200);
    assert_eq!(download.text(), "<h1>");
    assert!(
        download
            .header("content-disposition")
            .unwrap()
            .starts_with("attachment")
    );
}

#[test]
fn repeated_terminal_requests_take_effect_once() {
    let server = Server::start_with(&["--pressure-threshold=1"]);
    let visitor = Visitor::log_in(server.api());
    let shell = format!("/ui/sandboxes/{}/terminal/web-1", server.sandbox());
    for _ in 0..2 {
        visitor
            .post(&format!("{shell}/start"), "rows=24&columns=80")
            .expect(204);
        visitor
            .post(&format!("{shell}/input?key=a"), "n=$((n+1))\n")
            .expect(204);
    }
    visitor
        .post(&format!("{shell}/input?key=b"), "echo count=$n; exit\n")
        .expect(204);
    let events = visitor.get(&format!("{shell}/events")).expect(200).text();
    assert!(events.contains("count=1"), "{events}");
}

#[test]
fn a_rollback_that_loses_data_asks_first() {
    let server = Server::start_with(&["--pressure-threshold=1"]);
    let (api, visitor) = (server.api(), Visitor::log_in(server.api()));
    for name in ["old", "new"] {
        let volume = json!({"name": name, "at": "/data", "size": "1Mi", "keep": true});
        let spec = json!({"workload": "db", "command": ["sleep", "600"], "volumes": [volume],
            "update": {"min_healthy": "1ms"}});
        let (path, headers) = (
            "/api/v1/workloads/db?accept_data_loss",
            [("content-type", "application/json")],
        );
        api.send("PUT", path, &headers, spec.to_string().as_bytes())
            .expect(200);
        assert_eq!(api.get("/api/v1/workloads/db?wait=30").json()["ready"], 1);
    }
    let preview = visitor.get("/ui/data-impact?operation=WorkloadRollback&name=db");
    assert!(preview.expect(200).text().contains("volume new"));
    let rollback = |form| visitor.post("/ui/workloads/db/rollback", form);
    let page = rollback("revision=1").expect(409).text();
    assert!(page.contains("volume new"), "{page}");
    rollback("revision=1&accept_data_loss=true").expect(200);
}
