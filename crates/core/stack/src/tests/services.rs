//! Defaults, refusals, engines and lifecycle.

use prism_spec::{HealthProbe, RestartMode, StackEngine};
use prism_types::{Bytes, MilliCpu, Millis};

use super::*;
use crate::{PullPolicy, StackPermission};

#[test]
fn a_plain_service_has_the_defaults_of_compose() {
    let instance = workload("").instance;
    assert_eq!(instance.restart.policy, RestartMode::Never);
    assert_eq!(instance.grace, Some(Millis(10_000)));
    assert!(instance.options.unlimited.memory && instance.service.all_ports);
    assert_eq!(single("").permissions, []);
}

#[test]
fn every_supported_key_changes_the_workload_on_both_engines() {
    let keys = "command: a b; entrypoint: '', command: a; user: ':5'; working_dir: /a; init: false; stop_signal: SIGINT
        stop_grace_period: 0s; read_only: true; tty: true; stdin_open: true; shm_size: 1g; domainname: a.b; dns_search: a.b
        environment: {x-a.b: 1}; labels: [a]; ulimits: {core: 0}; restart: 'on-failure:2'; healthcheck: {disable: true}
        dns: 192.0.2.1; extra_hosts: ['a:::1']; tmpfs: '/run:exec,mode=755'; scale: 0; cpus: 0.5; mem_limit: 8m; pids_limit: 9
        mem_reservation: 1g; gpus: all; cap_add: [cap_chown]; cap_drop: [all]; security_opt: [no-new-privileges]
        platform: linux/arm64/v8; network_mode: none; network_mode: bridge; volumes: [/a]; logging: {driver: local}
        volumes: [{type: tmpfs, target: /t, tmpfs: {size: 1m, mode: 01777}}]; deploy: {mode: global}; deploy: {labels: [a]}
        deploy: {restart_policy: {max_attempts: 2}}; deploy: {update_config: {parallelism: 0, order: stop-first, delay: 1h}}
        deploy: {placement: {preferences: [{spread: node.labels.zone}]}}; x-prism: {scale: {min: 0, max: 1}}";
    let docker = TranslateOptions {
        engine: Some(StackEngine::Docker),
        ..options()
    };
    let on_docker = |key| workloads(&[&format!("a: {{image: x, {key}}}")], "", &docker);
    for key in keys.split([';', '\n']) {
        assert_eq!(single(key).spec.engine, StackEngine::Prism, "{key}");
        assert_ne!(workload(key), workload(""), "{key}");
        assert_ne!(on_docker(key), on_docker(""), "{key}");
    }
}

#[test]
fn all_refusals_are_reported_with_their_lines() {
    let services = [
        "a:",
        " image: x",
        " cpuset: '0'",
        " cap_add:",
        " - CHOWN",
        " - TYPO",
        " x-prism:",
        "  typo: 1",
        "  scale: {max: x}",
        "  routes:",
        "  - {host: a.test, port: 1}",
        "  - {host: b.test, port: 0}",
        "b: {build: ., logging: {driver: gelf}}",
    ];
    assert_eq!(
        refused(&services, "x-prism: {placement: x}"),
        [
            "4 services.a.cpuset",
            "7 services.a.cap_add",
            "9 services.a.x-prism.typo",
            "10 services.a.x-prism.scale.max",
            "13 services.a.x-prism.routes.port",
            "14 services.b.build",
            "14 services.b.logging.driver",
            "15 x-prism.placement"
        ]
    );
}

#[test]
fn unsupported_values_are_refused() {
    let keys = "restart: sometimes; ports: [1/sctp]; ports: ['1000-2000']; tmpfs: '/a:suid'; platform: windows; entrypoint: ''
        healthcheck: {interval: 1ms}; security_opt: ['seccomp:a.json']; volumes: ['/a:/a:rshared']
        scale: 2, volumes: [{type: volume, target: /a, volume: {nocopy: true}}]
        mem_limit: 8m, mem_reservation: 9m; deploy: {placement: {constraints: [node.role==manager]}}; cpus: 1e9
        deploy: {mode: global}, volumes: ['./a:/a']; deploy: {x-prism: {spread: node}}; environment: {PRISM_A: 1}
        volumes: [{type: bind, source: a, target: /a, bind: {create_host_path: false}}]; pid: host, labels: [prism.a]";
    for key in keys.split([';', '\n']) {
        assert_eq!(
            refused(&[&format!("a: {{image: x, {key}}}")], "").len(),
            1,
            "{key}"
        );
    }
}

#[test]
fn harmless_capabilities_need_privilege_only_on_docker() {
    let services = ["a: {image: x, cap_add: [NET_RAW, cap_mknod, SYS_CHROOT, IPC_LOCK, SYS_NICE]}"];
    let on_prism = stack(&services, "");
    assert!(on_prism.docker_reasons.is_empty());
    assert_eq!(on_prism.permissions, []);
    let on_docker = stack(&services, "x-prism: {engine: docker}").permissions;
    assert!(
        on_docker
            .iter()
            .any(|need| need.permission == StackPermission::Privileged)
    );
}

#[test]
fn keys_that_once_selected_docker_keep_a_stack_there() {
    use StackEngine::{Docker, Prism};
    for (key, previous, engine, expected) in [
        ("cap_add: [NET_RAW]", Docker, None, Docker),
        ("cap_add: [IPC_LOCK]", Docker, None, Docker),
        (
            "security_opt: ['no-new-privileges:false']",
            Docker,
            None,
            Docker,
        ),
        ("cap_add: [NET_RAW]", Docker, Some(Prism), Prism),
        ("cap_add: [NET_RAW]", Prism, None, Prism),
        ("cap_add: [CHOWN]", Docker, None, Prism),
    ] {
        let options = TranslateOptions {
            engine,
            previous_engine: Some(previous),
            ..options()
        };
        let project = project(&[&format!("a: {{image: x, {key}}}")], "");
        let result = translate(&project, &options).unwrap();
        assert_eq!(result.spec.engine, expected, "{key}");
        assert_eq!(result.permissions.is_empty(), expected == Prism, "{key}");
    }
}

#[test]
fn one_key_moves_the_whole_stack_to_docker() {
    let privileged = [
        "privileged: true",
        "network_mode: host",
        "pid: host",
        "cap_add: [NET_ADMIN]",
        "cap_add: [ALL]",
        "devices: [/dev/a]",
        "volumes: ['/var/run/docker.sock:/s']",
        "security_opt: ['label:disable']",
    ];
    let others = ["sysctls: [a=1]", "group_add: [1]", "volumes: [/run]"];
    for key in privileged.iter().chain(&others) {
        let services = ["a: {image: x}", &format!("b: {{image: x, {key}}}")];
        let result = stack(&services, "");
        assert_eq!(
            result.spec.services[0].workload.instance.kind.name(),
            "docker"
        );
        assert_eq!(result.docker_reasons[0].location.line, 3);
        let needs_privilege = result
            .permissions
            .iter()
            .any(|need| need.permission == StackPermission::Privileged);
        assert_eq!(needs_privilege, privileged.contains(key), "{key}");
        assert_eq!(refused(&services, "x-prism: {engine: prism}").len(), 1);
    }
}

#[test]
fn a_health_check_restarts_a_hung_service_but_allows_a_slow_start() {
    let spec = workload("healthcheck: {test: a || b, start_period: 1h}");
    let check = spec.instance.health.clone().unwrap();
    assert_eq!(
        check.probe,
        HealthProbe::Command(strings(&["/bin/sh", "-c", "a || b"]))
    );
    assert_eq!((check.interval, check.retries), (Millis(30_000), 3));
    assert!(spec.instance.restart.on_unhealthy && spec.policy.update.deadline > check.start_period);
}

#[test]
fn an_awaited_migration_runs_once() {
    let services = [
        "a: {image: x, depends_on: {m_1: {condition: service_completed_successfully}}}",
        "m_1: {image: x, restart: always}",
    ];
    let all = workloads(&services, "", &options());
    assert_eq!(all[0].instance.service.depends_on[0].workload, all[1].name);
    assert!(all[1].policy.one_shot && !all[0].policy.one_shot);
    assert_eq!(all[1].instance.restart.policy, RestartMode::OnFailure);
}

#[test]
fn limits_are_separate_from_reservations() {
    let spec = workload(
        "deploy: {resources: {limits: {cpus: 0.1, memory: 1g}, reservations: {memory: 64m}}}",
    )
    .instance;
    assert_eq!(
        (spec.resources.cpu, spec.resources.memory),
        (MilliCpu(100), Bytes::mib(1024))
    );
    assert_eq!(
        (spec.requests.cpu, spec.requests.memory),
        (MilliCpu(0), Bytes::mib(64))
    );
    assert!(!spec.options.unlimited.cpu && !spec.options.unlimited.memory);
}

#[test]
fn the_log_limit_covers_all_files() {
    let spec = workload("logging: {options: {max-size: 10m, max-file: 3}}");
    assert_eq!(spec.instance.options.log_bytes, Some(Bytes::mib(30)));
}

#[test]
fn a_built_image_serves_every_service_that_names_it() {
    let mut options = options();
    options.built_images.insert("a".into(), "built:1".into());
    let all = workloads(&["a: {image: x, build: .}", "b: {image: x}"], "", &options);
    assert!(
        all.iter()
            .all(|spec| spec.instance.written_image() == Some("built:1"))
    );
}

#[test]
fn an_unbuilt_service_falls_back_to_its_image() {
    let result = single("build: ., pull_policy: never");
    assert_eq!(result.warnings[0].key, "services.a.build");
    assert_eq!(result.pull_policies["a"], PullPolicy::Never);
}

#[test]
fn similar_and_long_names_stay_distinct() {
    let long = "a".repeat(80);
    let services = ["a-b", "a_b", "a.b", "A-b", &long, &format!("{long}b")]
        .map(|name| format!("{name}: {{image: x}}"));
    let all = workloads(&services.each_ref().map(String::as_str), "", &options());
    let names: std::collections::BTreeSet<_> = all.iter().map(|spec| spec.name.as_str()).collect();
    assert!(names.len() == 6 && names.contains("app-a-b"));
}

#[test]
fn timings_without_a_test_tune_the_check_of_the_image() {
    let spec = workload("healthcheck: {interval: 1s, start_period: 1h}");
    assert!(spec.policy.update.deadline > Millis(3_600_000));
    let mut instance = (*spec.instance).clone();
    assert_eq!(instance.health_check(), None);
    instance.resolved.image_config.health = Some(prism_types::ImageHealthCheck {
        command: strings(&["check"]),
        interval: Millis(9_000),
        timeout: Millis(7_000),
        retries: 5,
        start_period: Millis(0),
    });
    let check = instance.health_check().unwrap();
    assert_eq!(check.probe, HealthProbe::Command(strings(&["check"])));
    assert_eq!((check.interval, check.retries), (Millis(1_000), 5));
}

#[test]
fn the_environment_is_limited_by_size_and_not_by_count() {
    let keys = |value: &str| {
        let pairs = Vec::from_iter((0..335).map(|n| format!("V{n}={value}")));
        format!("environment: [{}]", pairs.join(", "))
    };
    assert_eq!(workload(&keys("x")).instance.env.len(), 335);
    let service = format!("a: {{image: x, {}}}", keys(&"x".repeat(200)));
    assert_eq!(refused(&[&service], ""), ["2 services.a.environment"]);
}

#[test]
fn a_refused_definition_names_a_service_that_uses_it() {
    for (keys, rest) in [
        ("networks: [n.1]", "networks: {n.1: {driver: macvlan}}"),
        ("volumes: ['data:/v']", "volumes: {data: {driver: other}}"),
        ("secrets: [s]", "secrets: {s: {file: missing}}"),
    ] {
        let services = ["a: {image: x}", &format!("b: {{image: x, {keys}}}")];
        let notes = translate(&project(&services, rest), &options()).unwrap_err();
        assert!(
            notes[0].message.ends_with("(used by service b)"),
            "{notes:?}"
        );
    }
}

#[test]
fn workload_fields_lead_back_to_compose_keys() {
    let result = stack(
        &["a: {image: x, ports: [80]}", "b: {image: x, pid: host}"],
        "",
    );
    let keys = &result.service_keys;
    assert_eq!(keys["a"].behind("publish[0]"), ["ports"]);
    assert_eq!(keys["a"].behind("kind"), ["services.b.pid"]);
    assert_eq!(keys["b"].behind("privileged"), ["pid"]);
}

#[test]
fn the_host_image_is_refused_at_its_key() {
    let refusals = super::refused(&["a: {image: host}"], "");
    assert_eq!(refusals, ["2 services.a.image"]);
}
