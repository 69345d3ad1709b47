//! The spec of `kind: vm`.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prism_spec::{SpecError, VmLogin, WorkloadSpec, parse_workload_file, parse_workload_request};
use prism_types::{Bytes, MilliCpu, named};
use serde_json::json;

const KEY: &str =
    "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";

fn without_image(fields: &str) -> Result<WorkloadSpec, SpecError> {
    let text = format!("workload: dev\nkind: vm\n{fields}").replace("HEX", &"a".repeat(64));
    parse_workload_file("vm.yaml", text.as_bytes())
}

fn file(fields: &str) -> Result<WorkloadSpec, SpecError> {
    without_image(&format!(
        "image: https://images.example/a.qcow2@sha256:HEX\n{fields}"
    ))
}

fn user_data(value: &str) -> Result<String, SpecError> {
    let spec = file(&format!("cloud_init: {value}"))?;
    Ok(spec.instance.vm().unwrap().cloud_init.clone().unwrap())
}

fn assert_round_trip(spec: &WorkloadSpec) {
    let body = spec.to_request().to_string();
    assert_eq!(
        &parse_workload_request(body.as_bytes(), &Default::default()).unwrap(),
        spec
    );
    let stored = named::append(spec, Vec::new()).unwrap();
    assert_eq!(&named::decode::<WorkloadSpec>(&stored).unwrap(), spec);
}

#[test]
fn every_setting_survives_requests_and_storage() {
    let fields = format!(
        "login: {{user: admin, ssh_keys: ['restrict {KEY} laptop'], password: {{secret: pw}}}}
resources: {{cpu: 2, disk: 20G}}
disks: [{{name: data, size: 1Gi, format: raw}}, {{path: /srv/a.iso, read_only: true}}]
cloud_init: {{runcmd: [date]}}
pool: fast\nfirmware: uefi\nready_timeout: 1h\nsecrets: [key]\nhostname: a"
    );
    assert_round_trip(&file(&fields).unwrap());
}

#[test]
fn the_persys_spec_is_accepted_as_written() {
    let body = json!({
        "name": "web-vm", "vcpus": 4, "memory_mb": 8192,
        "disks": [{"path": "/var/lib/libvirt/images/web-vm.qcow2", "device": "vda", "format": "qcow2", "size_gb": 50}],
        "networks": [{"network": "default", "mac_address": "52:54:00:12:34:56", "ip_address": "192.168.122.100"}],
        "cloud_init": STANDARD.encode("#cloud-config\n"),
    });
    let workload = parse_workload_file("vm.json", body.to_string().as_bytes()).unwrap();
    let spec = &workload.instance;
    assert_eq!(spec.resources.memory, Bytes::mib(8_192));
    assert_eq!(spec.reserves().memory, Bytes::mib(8_192 + 160 + 128));
    assert_eq!(spec.reserves().cpu, MilliCpu(4_000));
    assert_eq!(spec.vm().unwrap().disks[0].size, Some(Bytes(50 << 30)));
    assert_round_trip(&workload);
}

#[test]
fn disks_are_ordered_by_device_after_the_root_disk() {
    let spec = file("disks: [{name: a, size: 1Gi}, {name: b, size: 1Gi, device: vdb}]").unwrap();
    let disks = spec.instance.vm().unwrap().disks.iter();
    let order = Vec::from_iter(disks.map(|disk| format!("{} {}", disk.device, disk.name)));
    assert_eq!(order, ["vda root", "vdb b", "vdc a"]);
}

#[test]
fn a_network_other_than_default_needs_host_access() {
    for (network, expected) in [("default", false), ("lan", true)] {
        let spec = file(&format!("networks: [{{network: {network}}}]")).unwrap();
        assert_eq!(
            spec.instance.vm().unwrap().host_access_field().is_some(),
            expected
        );
    }
}

#[test]
fn files_of_the_node_need_host_access() {
    let needs_access =
        |spec: WorkloadSpec| spec.instance.vm().unwrap().host_access_field().is_some();
    assert!(!needs_access(file("").unwrap()));
    assert!(needs_access(
        file("disks: [{path: /a.raw, read_only: true}]").unwrap()
    ));
    assert!(needs_access(
        without_image("image: file:///a@sha256:HEX").unwrap()
    ));
}

#[test]
fn the_login_password_is_attached_as_a_secret() {
    let spec = file("login: {password: {secret: pw}}").unwrap();
    let secret = &spec.instance.attached.secrets[0];
    assert_eq!(secret.name, "pw");
    assert_eq!(secret.env.as_deref(), Some(VmLogin::PASSWORD_VARIABLE));
}

#[test]
fn invalid_settings_are_refused_by_field() {
    let truncated = format!("login: {{ssh_keys: [{}]}}", &KEY[..KEY.len() - 4]);
    for (fields, field) in [
        ("ports: all", "ports"),
        ("tmpfs: /a", "tmpfs"),
        ("monitor: qemu", "monitor"),
        ("devices: [a]", "devices"),
        ("health: {command: a}", "health.command"),
        ("update: {before: a}", "update.before"),
        ("update: {order: start-first}", "update.order"),
        ("update: {max_unavailable: 0}", "update.max_unavailable"),
        ("vcpus: 1\nresources: {cpu: 1}", "vcpus"),
        ("resources: {disk: 20}", "resources.disk"),
        ("ready_timeout: 0", "ready_timeout"),
        ("disks: [{name: a}]", "disks[0]"),
        ("disks: [{size: 1Gi}]", "disks[0]"),
        ("disks: [{path: /a.img}]", "disks[0]"),
        ("disks: [{path: /a/../b.raw}]", "disks[0].path"),
        ("disks: [{path: /a.raw, device: vda}]", "disks[0]"),
        ("disks: [{path: /a.raw, device: vdd}]", "disks[0]"),
        ("disks: [{path: /a.raw}, {path: //a.raw}]", "disks[1]"),
        ("disks: [{path: /a.raw, name: root}]", "disks"),
        ("disks: [{path: /a.raw}]\nreplicas: 2", "replicas"),
        (
            "networks: [{ip_address: 10.0.0.9}]\nreplicas: 2",
            "replicas",
        ),
        ("networks: [{network: 'a<b'}]", "networks[0].network"),
        (
            "networks: [{ip_address: 10.0.0.9/24}]",
            "networks[0].ip_address",
        ),
        (
            "networks: [{mac_address: '01:00:00:00:00:01'}]",
            "networks[0].mac_address",
        ),
        ("login: {user: a}", "login"),
        ("login: {password: hunter2}", "login.password"),
        (truncated.as_str(), "login.ssh_keys[0]"),
    ] {
        let error = file(fields).unwrap_err();
        assert_eq!(error.field, field, "{error}");
        assert!(!error.message.contains("hunter2"), "{error}");
    }
}

#[test]
fn an_image_needs_a_url_and_a_digest() {
    for (image, problem) in [
        ("null", "nothing to boot"),
        ("debian:13", "kind: microvm"),
        ("https://a.example/b", "digest is missing"),
        ("https://a.example/b@sha512:HEX", "128"),
        ("https://u:p@a.example/b@sha256:HEX", "password"),
        ("file://b@sha256:HEX", "absolute"),
    ] {
        let error = without_image(&format!("image: {image}")).unwrap_err();
        assert!(error.message.contains(problem), "{error}");
    }
}

#[test]
fn user_data_is_the_same_as_text_as_base64_and_from_windows() {
    for text in [
        "#!/bin/sh\ndate\n",
        "#cloud-config\nwrite_files:\n- content: !!binary YQ==\n",
    ] {
        let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        for form in [
            json!(text).to_string(),
            STANDARD.encode(text),
            STANDARD.encode(windows),
        ] {
            assert_eq!(user_data(&form).unwrap(), text);
        }
    }
}

#[test]
fn a_table_becomes_cloud_config_and_keeps_octal_numbers() {
    let text = user_data("{a: [0644, '1', true, ~]}").unwrap();
    assert_eq!(text, "#cloud-config\n{\"a\": [0644, \"1\", true, null]}\n");
}

#[test]
fn malformed_user_data_is_refused_without_quoting_it() {
    let long = format!("#!{}", "a".repeat(prism_spec::limits::CLOUD_INIT_MAX));
    for (bytes, problem) in [
        (long.as_bytes(), "limit"),
        (b"password: hunter2", "first line"),
        (b"#cloud-config password: hunter2", "first line"),
        (b"#cloud-config\na: [hunter2", "invalid YAML"),
        (b"#cloud-config\nhunter2", "table"),
        (b"#cloud-config\n\nruncmd: hunter2", "line 3"),
        (b"\xff\xfe#\0", "UTF-16"),
        (b"\x1f\x8b\x08", "gzip"),
    ] {
        let error = user_data(&STANDARD.encode(bytes)).unwrap_err();
        assert_eq!(error.field, "cloud_init");
        assert!(
            error.message.contains(problem) && !error.message.contains("hunter2"),
            "{error}"
        );
    }
}

#[test]
fn a_plan_names_the_grown_disk_and_hides_user_data() {
    let new = file("resources: {disk: 20Gi}\ncloud_init: {password: hunter2}").unwrap();
    let changes = file("").unwrap().instance.changed_fields(&new.instance);
    let fields = Vec::from_iter(changes.iter().map(|change| change.field.as_str()));
    assert_eq!(fields, ["cloud_init", "disks.root.size"]);
    assert!(!format!("{changes:?}").contains("hunter2"));
}

#[test]
fn published_and_routed_ports_belong_to_the_revision() {
    let spec = file(
        "ports: [80]\npublish: ['5353:53/udp', '8080:80']\nroutes: [{host: a.example, port: 81}]",
    )
    .unwrap();
    let ports = Vec::from_iter(spec.instance.service.ports.iter().map(ToString::to_string));
    assert_eq!(ports, ["53/udp", "80", "81"]);
    assert_round_trip(&spec);
}
