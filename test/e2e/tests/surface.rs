//! Tests help, health checks, metrics, resource readings, OpenAPI and `doctor`.

use prism_e2e::{SharedServer, TestEnv, until};
use prism_test_kit::{every_test, long};
use serde_json::Value;

every_test!(also_as_user);

static SERVER: SharedServer = SharedServer::new();

#[test]
fn every_subcommand_prints_help_and_exits_with_0() {
    let place = TestEnv::new();
    for line in [
        "--help",
        "--version",
        "help",
        "run --help",
        "example --help",
        "job --help",
        "job submit --help",
        "sweep --help",
        "sandbox --help",
        "sandbox exec --help",
        "workload --help",
        "workload apply --help",
        "stack --help",
        "stack up --help",
        "schedule --help",
        "pool --help",
        "cluster --help",
        "image --help",
        "node --help",
        "info --help",
        "events --help",
        "explain --help",
        "doctor --help",
        "token --help",
        "context --help",
        "completion --help",
    ] {
        let args: Vec<&str> = line.split(' ').collect();
        let out = place.ctl(&args).expect(0);
        assert!(!out.stdout.is_empty(), "{line}");
    }
    let out = place
        .start("prismd", &["--help"])
        .wait(prism_e2e::TIMEOUT)
        .expect(0);
    assert!(out.stdout.contains("dev"), "{}", out.stdout);
}

#[test]
fn a_mistyped_argument_gets_a_suggestion() {
    let place = TestEnv::new();
    for (line, suggestion) in [
        ("jbo ls", "job"),
        ("job sumbit x", "submit"),
        ("job ls --outptu json", "--output"),
        ("job ls -o tabel", "table"),
        ("completion bsh", "bash"),
    ] {
        let args: Vec<&str> = line.split(' ').collect();
        let out = place.ctl(&args).expect(2);
        assert!(out.stderr.contains(suggestion), "{line}: {}", out.stderr);
    }
    let out = place
        .ctl(&["job", "ls", "--api", "http://127.0.0.1:9"])
        .expect(4);
    assert!(out.stderr.contains("127.0.0.1:9"), "{}", out.stderr);
}

#[test]
fn a_local_run_refuses_work_that_needs_other_nodes() {
    let place = TestEnv::new();
    for flag in ["--cluster=site-b", "--verify=2"] {
        place.ctl(&["run", flag, "--", "true"]).expect(2);
    }
}

#[test]
fn completion_scripts_are_printed_for_every_shell() {
    let place = TestEnv::new();
    for shell in ["bash", "zsh", "fish"] {
        let script = place.ctl(&["completion", shell]).expect(0).stdout;
        assert!(script.contains("PRISM_COMPLETE"), "{shell}");
    }
}

#[test]
fn built_in_examples_can_be_listed_written_and_run() {
    let place = TestEnv::new();
    let list = place.ctl(&["example"]).expect(0).stdout;
    for name in ["digits", "hello-job", "map-job", "runners"] {
        assert!(list.contains(name), "{list}");
    }
    let written = place.ctl(&["example", "hello-job"]).expect(0).stdout;
    let next = written
        .lines()
        .find_map(|l| l.trim().strip_prefix("next: prismctl "));
    let next: Vec<&str> = next.expect("it says what to run").split(' ').collect();
    assert_eq!(next, ["run", "hello-job/job.yaml"]);
    let stdout = place.ctl(&next).expect(0).stdout;
    assert!(stdout.contains("hello from task 7 of 8"), "{stdout}");
    let again = place.ctl(&["example", "hello-job"]).expect(2).stderr;
    assert!(again.contains("already exists"), "{again}");
}

#[test]
fn relative_xdg_directories_are_ignored() {
    let place = TestEnv::new();
    let mut command = place.command("prismctl");
    let add = ["context", "add", "lab", "--api", "http://127.0.0.1:9"];
    command.args(add).env("XDG_CONFIG_HOME", "config");
    place.launch(command).wait(prism_e2e::TIMEOUT).expect(0);
    assert!(
        place
            .path()
            .join("home/.config/prism/contexts.toml")
            .exists()
    );
    // Without --yes this is a dry run.
    let mut command = place.command("prismd");
    command
        .args(["server", "recover"])
        .env("XDG_STATE_HOME", "mine");
    let out = place.launch(command).wait(prism_e2e::TIMEOUT);
    let text = out.stdout + &out.stderr;
    assert!(text.contains("/prism/server"), "{text}");
    assert!(!text.contains("mine/prism"), "{text}");
}

#[test]
fn doctor_reports_missing_certificate_authorities() {
    TestEnv::new().bash("touch empty.pem; SSL_CERT_FILE=empty.pem prismctl doctor > report; grep '^ca-certificates  *degraded' report; grep ^tun-device report");
}

#[test]
fn doctor_reports_host_capabilities() {
    let place = TestEnv::new();
    let report = place.ctl(&["doctor", "-o", "json"]).expect(0).json();
    assert!(
        !report.as_object().is_none_or(serde_json::Map::is_empty) || report.is_array(),
        "{report}"
    );
    let text = place.ctl(&["doctor"]).expect(0).stdout;
    for word in ["namespace", "cgroup", "seccomp"] {
        assert!(text.to_lowercase().contains(word), "{word}: {text}");
    }
}

#[test]
fn explain_covers_error_codes_and_jobs() {
    let server = SERVER.get();
    for subject in ["PRISM-T003", "PRISM-R001", "out_of_memory"] {
        let out = server.ctl(&["explain", subject]).expect(0);
        assert!(out.stdout.len() > 100, "{}", out.stdout);
    }
    let out = server.ctl(&["explain", "PRISM-X999"]);
    assert_ne!(out.code, Some(0));
    let spec =
        serde_json::json!({"job": "explained", "command": ["true"], "resources": {"cpu": "4000"}});
    let id = server.submit(&spec);
    let explanation = server.ctl(&["explain", &id]).expect(0).stdout;
    assert!(
        explanation.contains("cpu"),
        "it can never be placed, and the reason is cpu: {explanation}"
    );
    server.ctl(&["job", "cancel", &id]).expect(0);
}

#[test]
fn health_metrics_and_openapi_are_served_and_valid() {
    let server = SERVER.get();
    let health = server.api().get("/health").expect(200).json();
    assert_eq!(
        (&health["live"], &health["ready"]),
        (&Value::Bool(true), &Value::Bool(true))
    );
    let metrics = server.api().get("/metrics").expect(200).text();
    for name in [
        "prism_build_info",
        "prism_tasks{",
        "prism_jobs{",
        "prism_sandboxes{",
    ] {
        assert!(metrics.contains(name), "{name}");
    }
    for line in metrics
        .lines()
        .filter(|l| !l.is_empty() && !l.starts_with('#'))
    {
        let value = line.rsplit(' ').next().unwrap_or_default();
        assert!(value.parse::<f64>().is_ok(), "{line}");
    }
    let document = server.api().get("/openapi.json").expect(200).json();
    assert!(
        document["openapi"]
            .as_str()
            .is_some_and(|v| v.starts_with("3."))
    );
    let paths = document["paths"].as_object().expect("paths");
    assert!(paths.len() > 25, "{}", paths.len());
    for (path, methods) in paths {
        if methods.get("get").is_none() || path.contains('{') {
            continue;
        }
        let mut parameters = methods["get"]["parameters"]
            .as_array()
            .into_iter()
            .flatten();
        let expected = if parameters.any(|it| it["required"] == true) {
            400
        } else if path == "/api/v1/oidc" {
            // No provider is configured.
            404
        } else {
            200
        };
        assert_eq!(server.api().get(path).status, expected, "{path}");
    }
}

#[test]
fn node_readings_match_the_host() {
    let server = SERVER.get();
    let nodes = prism_e2e::until("the node's readings", || {
        let nodes = server.api().get("/api/v1/nodes").expect(200).json()["items"].clone();
        nodes[0]["readings"]["memory_total"]
            .is_u64()
            .then_some(nodes)
    });
    assert_eq!(nodes.as_array().map(Vec::len), Some(1));
    let node = &nodes[0];
    assert_eq!(node["state"], "HEALTHY");
    let meminfo = std::fs::read_to_string("/proc/meminfo").expect("this is Linux");
    let total: u64 = meminfo
        .lines()
        .find_map(|l| {
            l.strip_prefix("MemTotal:")?
                .trim()
                .strip_suffix(" kB")?
                .parse()
                .ok()
        })
        .expect("it says how much there is");
    assert_eq!(node["facts"]["memory_bytes"].as_u64(), Some(total << 10));
    let cpus = std::thread::available_parallelism().map_or(0, |n| n.get() as u64);
    assert!(node["facts"]["cpus"].as_u64() >= Some(cpus), "{node}");
    let load = node["readings"]["load"][0].as_f64().expect("a load");
    assert!((0.0..10_000.0).contains(&load));
}

#[test]
#[long]
fn every_list_prints_as_table_json_and_yaml() {
    let server = SERVER.get();
    for command in [
        "node ls",
        "node top",
        "job ls",
        "sweep ls",
        "sandbox ls",
        "workload ls",
        "schedule ls",
        "pool ls",
        "cluster ls",
        "image ls",
        "token ls",
        "context ls",
        "info",
        "events",
    ] {
        for format in ["table", "json", "yaml"] {
            let args: Vec<&str> = command.split(' ').chain(["-o", format]).collect();
            let out = server.ctl(&args).expect(0);
            if format == "json" {
                out.json_or_lines();
            }
        }
    }
    let name = server.api().get("/api/v1/nodes").expect(200).json()["items"][0]["name"].clone();
    server
        .ctl(&["node", "info", name.as_str().expect("a name")])
        .expect(0);
}

#[test]
fn a_cordoned_node_gets_no_work_until_uncordoned() {
    let server = prism_e2e::Server::start();
    let name = server.api().get("/api/v1/nodes").expect(200).json()["items"][0]["name"].clone();
    let name = name.as_str().expect("a name");
    server.ctl(&["node", "cordon", name]).expect(0);
    let id = server.submit(
        &serde_json::json!({"job": "waits", "command": ["true"], "resources": {"cpu": "50m"}}),
    );
    let explanation = server.ctl(&["explain", &id]).expect(0).stdout;
    assert!(explanation.contains("cordon"), "{explanation}");
    server.ctl(&["node", "uncordon", name]).expect(0);
    assert_eq!(server.finished(&id)["status"], "COMPLETED");
}

#[test]
fn a_data_directory_may_be_relative() {
    let place = TestEnv::new();
    let mut command = place.command("prismd");
    command.args(["dev", "--api=127.0.0.1:0", "--data-dir=here"]);
    let mut server = place.launch(command);
    until("the server to answer", || {
        assert!(!server.has_exited(), "{}", server.stderr());
        (place.ctl(&["info"]).code == Some(0)).then_some(())
    });
    let submit = ["job", "submit", "--array=2", "--wait", "--", "true"];
    place.ctl(&submit).expect(0);
    assert!(place.work().join("here/node.json").is_file());
    server.signal(rustix::process::Signal::TERM);
    server.wait(std::time::Duration::from_secs(30)).expect(0);
}
