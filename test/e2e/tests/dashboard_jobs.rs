//! Tests the job, log and submit pages without JavaScript.

use prism_e2e::dashboard::Visitor;
use prism_e2e::{SharedServer, until};
use prism_test_kit::assert_contains;
use serde_json::json;

static SERVER: SharedServer = SharedServer::new();

/// Posts the spec form and returns the status and the page.
fn submit(visitor: &Visitor, spec: &str, script: &str) -> (u16, String) {
    let part = "--cut\r\nContent-Disposition: form-data; name=";
    let body = format!(
        "{part}\"spec\"\r\n\r\n{spec}\r\n{part}\"attachments\"; filename=\"run.sh\"\r\n\r\n{script}\r\n--cut--\r\n"
    );
    let answer = visitor.post_multipart("/ui/submit", "cut", &body);
    (answer.status, answer.text())
}

#[test]
fn a_failed_task_leads_to_the_end_of_its_log() {
    let server = SERVER.get();
    let visitor = Visitor::log_in(server.api());
    let command = "[ $PRISM_TASK_INDEX = 0 ] || { seq 60000 >&2; echo '<img> boom' >&2; exit 1; }";
    let id = server.submit(&json!({"job": "fails", "array": 2, "retries": 0, "command": command}));
    server.finished(&id);
    let get = |path: &str| visitor.get(path).expect(200).text();
    let failures = format!("/ui/jobs/{id}?state=FAILED");
    assert!(get("/ui/jobs?failures=true").contains(&failures));
    let job = get(&failures);
    assert!(
        job.contains(">Task 1<") && !job.contains(">Task 0<"),
        "{job}"
    );
    let task = get(&format!("/ui/jobs/{id}/tasks/1"));
    assert!(task.contains("boom") && !task.contains("<img>"), "{task}");
    let log = format!("job={id}&task=1&stream=stderr");
    let events = get(&format!("/ui/logs/events?{log}"));
    assert!(events.contains("event: gap") && events.contains("boom"));
    assert!(get(&format!("/ui/logs/download?{log}")).starts_with("1\n2\n"));
}

#[test]
fn a_pasted_job_runs_its_attachment_and_offers_its_files() {
    let server = SERVER.get();
    let visitor = Visitor::log_in(server.api());
    let spec = "job: pasted\r\nscript: run.sh\r\noutputs: [out.txt]";
    let (status, page) = submit(&visitor, spec, "echo saved > out.txt");
    assert_eq!(status, 303, "{page}");
    server.finished("pasted");
    let get = |path: &str| {
        visitor
            .get(&format!("/ui/jobs/pasted/{path}"))
            .expect(200)
            .text()
    };
    for page in ["tasks/0", "files"] {
        assert!(get(page).contains("path=out.txt"), "{page}");
    }
    assert_eq!(get("file?task=0&path=out.txt"), "saved\n");
}

#[test]
fn a_pasted_workload_receives_its_attachment() {
    let server = SERVER.get();
    let visitor = Visitor::log_in(server.api());
    let spec = "workload: greeter\ncommand: [sh, run.sh]\nfiles: [run.sh]\nresources: {cpu: 50m}";
    let (status, page) = submit(&visitor, spec, "echo greetings; exec sleep 600");
    assert_eq!(status, 303, "{page}");
    until("the workload's output", || {
        let log = visitor.get("/ui/logs/download?workload=greeter").text();
        (log == "greetings\n").then_some(())
    });
    let search = |filters: &str| {
        visitor
            .get(&format!("/ui/logs/download?workload=greeter&{filters}"))
            .text()
    };
    assert!(search("grep=greet&since=1h&timestamps=true").ends_with("Z greetings\n"));
    assert_eq!(search("grep=farewell"), "");
}

#[test]
fn a_deleted_job_links_to_its_events() {
    let server = SERVER.get();
    let visitor = Visitor::log_in(server.api());
    let id = server.submit(&json!({"job": "deleted", "command": ["true"]}));
    server.finished(&id);
    assert_eq!(
        visitor.post(&format!("/ui/jobs/{id}/delete"), "").status,
        303
    );
    let page = visitor.get(&format!("/ui/jobs/{id}")).text();
    assert_contains!(page, "Job not found", &format!("/ui/events?subject={id}"));
}
