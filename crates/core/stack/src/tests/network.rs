//! Names, ports and outbound access.

use super::*;
use crate::StackPermission;
use prism_types::Right;

#[test]
fn names_are_aliases_on_the_stacks_own_network() {
    let spec =
        workload("container_name: Main_DB, hostname: h, networks: {default: {aliases: [z, h]}}");
    assert_eq!(
        spec.instance.service.networks,
        [("app_default".to_owned(), strings(&["h", "main_db", "z"]))].into()
    );
}

#[test]
fn private_ranges_need_host_access() {
    assert_eq!(
        strings(&workload("").instance.attached.network),
        ["internet"]
    );
    let all = workloads(
        &["a: {image: x}"],
        "",
        &TranslateOptions {
            rights: Right::PrivateNetwork.into(),
            ..options()
        },
    );
    assert_eq!(all[0].instance.attached.network.len(), 4);
    for key in [
        "dns: 10.0.0.1",
        "dns: 'fd00::1'",
        "extra_hosts: ['h:host-gateway']",
        "x-prism: {network: [10.0.0.0/8]}",
    ] {
        assert_eq!(
            single(key).permissions[0].permission,
            StackPermission::Token(Right::PrivateNetwork)
        );
    }
}

#[test]
fn an_internal_network_has_no_way_in_or_out() {
    let services = ["a: {image: x, ports: [80], dns: 10.0.0.1}"];
    let rest = "networks: {default: {internal: true}}";
    let spec = &workloads(&services, rest, &options())[0];
    assert!(spec.instance.attached.network.is_empty() && spec.policy.publish.is_empty());
    let spec = &workloads(
        &services,
        &format!("{rest}\nx-prism: {{engine: docker}}"),
        &options(),
    )[0];
    assert!(
        matches!(&spec.instance.kind, prism_spec::KindSpec::Docker(docker) if docker.host.no_egress)
    );
}

#[test]
fn ports_bind_all_addresses_by_default() {
    let spec =
        workload("ports: [1, '2-3:4-5/udp', '127.0.0.1:6:7', '8-9:10', '11:11', '[::]:11:11']");
    assert_eq!(
        strings(&spec.policy.publish),
        [
            "0.0.0.0:0:1",
            "0.0.0.0:2:4/udp",
            "0.0.0.0:3:5/udp",
            "127.0.0.1:6:7",
            "0.0.0.0:8:10",
            "[::]:11:11"
        ]
    );
}

#[test]
fn a_low_port_is_reported_with_its_line() {
    let needs = stack(
        &["a:", " image: x", " ports:", " - 8080:80", " - 443:443"],
        "",
    )
    .permissions;
    let need = needs
        .iter()
        .find(|need| need.permission == StackPermission::LowPort(443));
    assert_eq!((needs.len(), need.unwrap().note.location.line), (3, 6));
}

#[test]
fn two_services_cannot_publish_one_port() {
    assert_eq!(
        refused(
            &[
                "a: {image: x, ports: ['80:80']}",
                "b: {image: x, ports: ['80:81']}"
            ],
            ""
        ),
        ["3 services.b.ports"]
    );
}

#[test]
fn a_workload_with_a_hashed_name_keeps_its_compose_name_as_an_alias() {
    let specs = workloads(&["My_db: {image: x}"], "", &options());
    assert_eq!(
        specs[0].instance.service.networks["app_default"],
        ["app-my_db"]
    );
}
