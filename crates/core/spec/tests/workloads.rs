//! Workload files and requests.

use std::collections::BTreeSet;

use prism_spec::{
    Manifest, RestartMode, RestartPolicy, SpecError, WorkloadSpec, parse_workload_draft,
    parse_workload_file, parse_workload_request,
};
use prism_types::{MilliCpu, named};
use serde_json::{Value, json};

/// Parses a minimal file with `extra` from line 3 on.
fn file(extra: &str) -> Result<WorkloadSpec, SpecError> {
    let text = format!("workload: web\ncommand: 'echo {{index}}'\n{extra}\n");
    parse_workload_file("web.yaml", text.as_bytes())
}

fn request(body: &Value) -> Result<WorkloadSpec, SpecError> {
    let offered = BTreeSet::from(["container", "process", "toy"].map(str::to_owned));
    parse_workload_request(body.to_string().as_bytes(), &offered)
}

const VALID: &[&str] = &[
    "",
    "kind: process\nimage: host\nnamespace: team\nreplicas: 0\nworkdir: /tmp\npids: 7",
    "resources: {cpu: 500m, memory: 1G, gpu: 0.25}\nenv: {A: 1}\nlabels: {b: c}\ngrace: 0s",
    "secrets: [key]\nnetwork: internet\npublish: ['8080:80']\ndevices: [kvm]",
    "volumes: ['/a:/b:ro', {name: db, size: 1Gi, keep: true}]",
    "restart: unless-stopped",
    "restart: never",
    "health: none\nuser: '1000:staff'\nstop_signal: QUIT\ninit: false\nenv: {a.b-c: d}",
    "image: a:1\nentrypoint: ''\nhealth: none\nimage_volumes: false\nvolumes: ['/a:/usr/share/a']",
    "kind: docker\nimage: a\nprivileged: true\ncpu_shares: 512\npublish: [53, 53/udp]",
    "replicas: per_node\nconstraints: {a: b, c: {not: [d, 1]}}\npreempt: true\npriority: -3",
    "replicas: 3\npublish: [80]\nspread: zone\nrevision_id: 1.10",
    "update: {before: ./migrate, max_unavailable: 2, max_surge: 0, order: stop-first}",
    "update: {min_healthy: 0s, deadline: 1500ms, rollback: false}",
    "scale: {max: 5, cpu: 70}",
    "scale: {min: 0, max: 5, queue: {job: a, per_replica: 9}, cooldown: 5s}",
    "restart: {policy: on-failure, max_retries: 2}",
    "health: {http: /up, port: 80, interval: 1500ms, timeout: 1s, retries: 9, start_period: 1m}",
    "health: {tcp: 80}",
    "health: {tcp: true, port: 80}",
    "health: {command: test -e ready}",
];

#[test]
fn the_default_is_one_replica_that_always_restarts() {
    let spec = file("").unwrap();
    assert_eq!((spec.replicas, spec.initial_replicas()), (None, 1));
    assert_eq!(
        spec.instance.restart,
        RestartPolicy::new(RestartMode::Always)
    );
}

#[test]
fn a_shell_command_keeps_its_braces() {
    let spec = file("").unwrap();
    assert_eq!(spec.instance.main_command(), ["sh", "-c", "echo {index}"]);
}

#[test]
fn only_stated_cpu_is_reserved() {
    let reserved = |extra: &str| file(extra).unwrap().instance.reserves().cpu;
    assert_eq!(reserved("resources: {memory: 1Gi}"), MilliCpu(0));
    assert_eq!(reserved("resources: {cpu: 1}"), MilliCpu(1_000));
}

#[test]
fn the_request_form_round_trips() {
    for extra in VALID {
        let spec = file(extra).unwrap();
        assert_eq!(request(&spec.to_request()), Ok(spec));
    }
}

#[test]
fn the_named_encoding_round_trips() {
    for extra in VALID {
        let spec = file(extra).unwrap();
        let bytes = named::append(&spec, Vec::new()).unwrap();
        assert_eq!(named::decode::<WorkloadSpec>(&bytes).unwrap(), spec);
    }
}

#[test]
fn errors_name_the_file_line_and_field() {
    assert_errors(&[
        ("name: other", "name", "twice"),
        ("replica: 2", "", "did you mean"),
        ("config: {a: b}", "", "unknown field"),
        ("replicas: 20001", "replicas", "0 to 20000"),
        ("kind: toy", "kind", "unknown kind"),
        ("image: a\nkind: process", "image", "kind: container"),
        ("workdir: app", "workdir", "absolute"),
        ("publish: [80, '80:81']", "publish", "same port"),
        ("volumes: [{name: db, size: 1Gi}]", "volumes[0]", "keep"),
        ("restart: often", "restart", "on-failure"),
        (
            "restart: {policy: never, max_retries: 1}",
            "restart.max_retries",
            "no effect",
        ),
        ("health: {tcp: 1, http: /}", "health", "exactly one"),
        ("health: {http: /}", "health", "port"),
        ("health: {http: '/a b', port: 1}", "health.http", "path"),
        ("health: {tcp: 65536}", "health.tcp", "65535"),
        ("health: {command: x, port: 1}", "health.port", "no port"),
        ("health: {tcp: 1, interval: 0}", "health.interval", "10ms"),
    ]);
}

#[test]
fn fields_that_the_kind_cannot_honour_are_refused() {
    assert_errors(&[
        ("kind: docker", "kind", "needs an `image`"),
        ("privileged: true\nimage: a", "privileged", "kind: docker"),
        ("entrypoint: [a]", "entrypoint", "needs an `image`"),
        ("volumes: ['/a:/usr/share/a']", "volumes[0]", "reserved"),
        ("network: none\nkind: docker\nimage: a", "network", "bridge"),
        (
            "secrets: [{name: a, host: a.example}]\nkind: docker\nimage: a",
            "secrets[0].host",
            "bridge",
        ),
    ]);
}

#[test]
fn invalid_program_settings_are_refused() {
    assert_errors(&[
        ("entrypoint: a b\nimage: a", "entrypoint", "list"),
        ("args: [a]", "args", "list"),
        ("user: 'a:b:c'", "user", "USER:GROUP"),
        ("stop_signal: END", "stop_signal", "SIGTERM"),
        ("files: [{path: a, mode: '0600'}]", "files[0]", "0644"),
        ("resolved: {}", "", "unknown field"),
    ]);
}

#[test]
fn a_vm_refuses_a_command() {
    let error = file("kind: vm").unwrap_err();
    assert_eq!((error.position.line, &*error.field), (2, "command"));
    assert!(error.message.contains("cloud_init"), "{error}");
}

#[test]
fn contradictory_policies_are_refused() {
    assert_errors(&[
        ("replicas: all", "replicas", "per_node"),
        ("replicas: 1001\nvolumes: [/a]", "replicas", "1000"),
        ("replicas: 9\nscale: {max: 5, cpu: 1}", "replicas", "1 to 5"),
        ("spread: a\nreplicas: per_node", "spread", "per_node"),
        ("scale: {max: 5}", "scale", "target"),
        ("scale: {min: 3, max: 2, cpu: 1}", "scale.max", "from 3"),
        ("scale: {min: 0, max: 2, cpu: 1}", "scale.min", "queue"),
        ("update: {deadline: 1s}", "update.deadline", "min_healthy"),
        (
            "update: {max_surge: 0, order: start-first}",
            "update.max_surge",
            "at least 1",
        ),
        (
            "update: {max_surge: 0, max_unavailable: 0}",
            "update.max_unavailable",
            "raise it to 1",
        ),
        (
            "update: {max_unavailable: 2}\nreplicas: 3\nvolumes: [/a]",
            "update.max_unavailable",
            "raise it to 3",
        ),
    ]);
}

/// Each case has the lines to add, the expected field and a part of the expected message.
pub(crate) fn assert_errors(cases: &[(&str, &str, &str)]) {
    for &(extra, field, text) in cases {
        let error = file(extra).unwrap_err();
        let found = (&*error.file, error.position.line, &*error.field);
        assert_eq!(found, ("web.yaml", 3, field), "{error}");
        assert!(error.message.contains(text), "{error}");
    }
}

#[test]
fn an_offered_custom_kind_is_accepted() {
    let spec = request(&json!({"name": "a", "kind": "toy", "config": {"b": 1}})).unwrap();
    assert_eq!(spec.instance.kind.name(), "toy");
    assert_eq!(spec.to_request()["config"], json!({"b": "1"}));
    assert_eq!(request(&spec.to_request()), Ok(spec));
}

#[test]
fn a_built_in_name_is_never_a_custom_kind() {
    let error = request(&json!({"name": "a", "kind": "container"})).unwrap_err();
    assert_eq!(error.field, "kind");
}

#[test]
fn devices_and_writable_volumes_are_exclusive() {
    for (extra, expected) in [
        ("network: internet", false),
        ("volumes: ['/a:/b:ro', {name: c, read_only: true}]", false),
        ("volumes: [/a]", true),
        ("volumes: [{name: c}]", true),
        ("publish: [8080]", false),
        ("devices: [kvm]", true),
    ] {
        assert_eq!(
            file(extra).unwrap().instance.is_exclusive(),
            expected,
            "{extra}"
        );
    }
}

#[test]
fn restart_no_means_never() {
    let never = file("restart: never").unwrap();
    for extra in ["restart: no", "restart: 'no'", "restart: {policy: no}"] {
        assert_eq!(file(extra).unwrap(), never);
    }
}

#[test]
fn a_writable_volume_stops_first_unless_the_order_is_stated() {
    let stops_first = |extra: &str| {
        let spec = file(extra).unwrap();
        spec.policy.update.stops_first(&spec.instance)
    };
    assert!(stops_first("volumes: [/a]"));
    assert!(!stops_first("volumes: [/a]\nupdate: {order: start-first}"));
}

#[test]
fn uploaded_inputs_become_trees_of_the_request() {
    let text = b"workload: web\nimage: a\nfiles: [a.conf]\nproject: app\n";
    let mut draft = parse_workload_draft("web.yaml", text).unwrap();
    assert_eq!(draft.inputs.take_shared_files(), ["a.conf"]);
    let mut job = draft.inputs.resolve(Default::default()).unwrap();
    assert_eq!(job.local.project.as_deref(), Some("app"));
    job.spec.project.trees = vec![Manifest::default().tree_at("/work")];
    draft.spec.set_inputs(&job.spec).unwrap();
    let received = request(&draft.spec.to_request()).unwrap();
    assert_eq!(received.instance.project.trees, job.spec.project.trees);
}

#[test]
fn a_request_cannot_name_local_inputs() {
    for field in ["files", "project", "python"] {
        let error = request(&json!({"name": "a", "image": "a", field: "b"})).unwrap_err();
        assert_eq!(error.field, field);
    }
}

#[test]
fn only_the_native_engine_merges_output_streams() {
    assert!(file("env: {PRISM_STDERR: stdout}").is_ok());
    assert!(file("env: {PRISM_STDERR: file}").is_err());
    assert!(file("kind: docker\nimage: a\nenv: {PRISM_STDERR: stdout}").is_err());
}

#[test]
fn a_no_break_space_after_a_key_is_named() {
    for extra in [
        "replicas:\u{a0}2",
        "replicas:\u{a0}2\n\ngrace: 1s",
        "replicas\u{a0}: 2",
        "resources: {cpu:\u{a0}1}",
    ] {
        let error = file(extra).unwrap_err();
        assert!(
            error.message.contains("line 3 has a no-break space"),
            "{error}"
        );
    }
}

#[test]
fn a_no_break_space_in_a_value_is_not_blamed() {
    let error = file("env: {A: 'total:\u{a0}1'}\nreplicas: many").unwrap_err();
    assert!(!error.message.contains("no-break"), "{error}");
}

#[test]
fn a_no_break_space_outside_quotes_is_named_in_toml_and_json() {
    for (name, text) in [
        ("w.toml", "workload = 'a' # it's\nreplicas\u{a0}= 2"),
        ("w.toml", "workload = ''\nreplicas =\u{a0}2"),
        ("w.toml", "command = \"\\\"\"\n\u{a0}replicas = 2"),
        ("w.toml", "workload = 'a'\nresources = {cpu\u{a0}= 1}"),
        ("-", "\nworkload\u{a0}= 'a'"),
        ("w.json", "{\n\"workload\":\u{a0}\"a\"}"),
    ] {
        let error = prism_spec::parse_workload_file(name, text.as_bytes()).unwrap_err();
        assert!(
            error.message.contains("line 2 has a no-break space"),
            "{error}"
        );
    }
}

#[test]
fn a_no_break_space_in_a_toml_string_or_comment_is_not_blamed() {
    let text =
        "workload = 'a\u{a0}' #\u{a0}\ncommand = \"\"\"\n\" b\u{a0}= 1\"\"\"\nreplicas = = 2";
    let error = prism_spec::parse_workload_file("w.toml", text.as_bytes()).unwrap_err();
    assert!(!error.message.contains("no-break"), "{error}");
}

#[test]
fn the_output_of_workload_get_is_read_as_its_spec() {
    let read = |text: &str| prism_spec::parse_workload_file("web.yaml", text.as_bytes());
    let spec = "{workload: web, image: nginx, replicas: 2}";
    let output = format!("id: a\nname: other\nreplicas: 5\nspec: {spec}");
    assert_eq!(read(&output).unwrap(), read(spec).unwrap());
    let error = read("id: a\nname: web\nspec: null").unwrap_err();
    assert!(error.to_string().contains("has no `spec`"), "{error}");
}
