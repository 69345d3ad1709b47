//! `kind: microvm` and `isolation: microvm`.

use prism_spec::{
    InstanceSpec, SpecError, WireKind, WorkloadSpec, parse_file, parse_sandbox_wire, parse_wire,
    parse_workload_file, parse_workload_request, sandbox_to_wire,
};
use prism_types::{Bytes, Resources};

/// The default memory and its overhead.
const RESERVED: Bytes = Bytes::mib(256 + 160 + 4);

fn workload(fields: &str) -> Result<WorkloadSpec, SpecError> {
    let text = format!("workload: a\nkind: microvm\ncommand: [x]\n{fields}");
    parse_workload_file("w.yaml", text.as_bytes())
}

#[test]
fn a_workload_survives_its_request_form() {
    for fields in [
        "",
        "image: a\nmonitor: cloud-hypervisor\nuser: b\ntmpfs: /usr/share/a",
    ] {
        let spec = workload(fields).unwrap();
        let body = spec.to_request().to_string();
        assert_eq!(
            parse_workload_request(body.as_bytes(), &Default::default()),
            Ok(spec)
        );
    }
}

#[test]
fn a_hook_is_charged_for_its_monitor_and_a_prefetch_is_not() {
    let spec = workload("").unwrap().instance;
    assert_eq!(spec.for_hook(&["y".to_owned()]).charged().memory, RESERVED);
    assert_eq!(spec.for_prefetch().charged(), Resources::default());
}

#[test]
fn capabilities_in_a_guest_need_no_host_access() {
    let spec = workload("cap_add: [SYS_ADMIN]").unwrap().instance;
    assert_eq!(spec.privileged_setting(), None);
}

#[test]
fn firecracker_is_refused_with_shared_directories() {
    for fields in ["image: host", "image: a\nvolumes: [{name: b}]"] {
        let error = workload(&format!("monitor: firecracker\n{fields}")).unwrap_err();
        assert_eq!(error.field, "monitor");
    }
}

#[test]
fn a_sandbox_keeps_its_isolation_as_an_instance_and_as_a_request() {
    let sandbox = parse_sandbox_wire(
        br#"{"isolation": "microvm", "snapshot": "a", "cold_boot": true, "monitor": "qemu"}"#,
    )
    .unwrap();
    let spec = InstanceSpec::from(&sandbox);
    assert_eq!(
        (spec.required_kind(), spec.reserves().memory),
        ("microvm", RESERVED)
    );
    let body = sandbox_to_wire(&spec.to_sandbox().unwrap()).to_string();
    assert_eq!(parse_sandbox_wire(body.as_bytes()), Ok(sandbox));
}

#[test]
fn an_ordinary_sandbox_sends_nothing_that_older_servers_refuse() {
    let body = sandbox_to_wire(&parse_sandbox_wire(b"{}").unwrap());
    for field in ["isolation", "cold_boot", "monitor"] {
        assert_eq!(body.get(field), None, "{field}");
    }
}

#[test]
fn a_task_reserves_memory_for_its_monitor() {
    let job = parse_wire(
        WireKind::Job,
        r#"{"job": "a", "command": "x", "isolation": "microvm"}"#,
    )
    .unwrap();
    let sent = parse_wire(WireKind::Job, job.to_wire().to_string()).unwrap();
    assert_eq!(sent.spec.reserves().memory, RESERVED);
}

#[test]
fn settings_that_a_guest_cannot_honour_are_refused() {
    for (fields, field) in [
        ("resources: {gpu: 1}", "resources.gpu"),
        ("resources: {cpu: 256}", "resources.cpu"),
        ("resources: {memory: 16Mi}", "resources.memory"),
        ("devices: [a]", "devices"),
    ] {
        assert_eq!(workload(fields).unwrap_err().field, field);
        for head in ["job: a\ncommand: x", "sandbox: a"] {
            let text = format!("{head}\nisolation: microvm\n{fields}");
            assert_eq!(
                parse_file("a.yaml", text.as_bytes()).unwrap_err().field,
                field
            );
        }
    }
}

#[test]
fn a_sandbox_refuses_no_isolation_and_a_cold_boot_without_a_snapshot() {
    for (field, value) in [("isolation", "none"), ("cold_boot", "true")] {
        let text = format!("sandbox: a\n{field}: {value}");
        assert_eq!(
            parse_file("a.yaml", text.as_bytes()).unwrap_err().field,
            field
        );
    }
}

#[test]
fn the_main_program_cannot_be_process_1() {
    assert_eq!(workload("init: false").unwrap_err().field, "init");
}

#[test]
fn a_sandbox_refuses_a_monitor_that_cannot_run_it() {
    for fields in [
        "monitor: qemu",
        "isolation: microvm\nmonitor: bochs",
        "isolation: microvm\nmonitor: firecracker",
        "isolation: microvm\nmonitor: firecracker\nimage: a\nvolumes: [{name: b}]",
    ] {
        let error = parse_file("a.yaml", format!("sandbox: a\n{fields}").as_bytes()).unwrap_err();
        assert_eq!(error.field, "monitor", "{fields}");
    }
}
