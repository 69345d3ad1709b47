//! Checks the top-level networks, volumes, secrets and configs.

use crate::field::KeyField;
use crate::report::StackReport;
use crate::tuning;

const SECTIONS: &[&str] = &["networks", "volumes", "secrets", "configs"];

pub(crate) fn check(root: &KeyField<'_>, report: &mut StackReport) {
    report.only(root, &[SECTIONS, &["name", "services", "x-prism"]].concat());
    for section in SECTIONS.iter().filter_map(|key| root.get(key)) {
        for field in section.entries().iter().flat_map(KeyField::settings) {
            check_key(section.key, &field, report);
        }
    }
}

fn check_key(section: &str, field: &KeyField<'_>, report: &mut StackReport) {
    match (section, field.key, field.node.as_str()) {
        (_, "name" | "external", _)
        | ("networks", "internal" | "attachable", _)
        | ("networks", "driver", Some("bridge" | "overlay" | "default"))
        | ("volumes", "driver", Some("local"))
        | ("secrets" | "configs", "file" | "environment", _)
        | ("configs", "content", _) => {}
        ("networks", "ipam", _) if field.settings().is_empty() => {}
        ("networks", "enable_ipv4", _) if field.is_true() => {}
        ("networks", "enable_ipv6", _) if !field.is_true() => {}
        ("volumes", "driver_opts", _) if bound_device(field).is_some() => {}
        (_, "labels", _) => report.no_effect(field, "only services have labels"),
        ("networks", "ipam" | "enable_ipv6", _) => report.no_effect(field, "services get IPv4 addresses from 10.212.0.0/14"),
        ("networks", "driver_opts", _) => tuning::check_network_options(field, report),
        ("networks", "driver", _) => report.refuse(field, "services use Prism's service network, which has no drivers; remove this key"),
        ("volumes", "driver" | "driver_opts", _) => report.refuse(field, "volumes are directories of a node; mount the file system on the node and bind its absolute path"),
        _ => { report.refusals.insert(field.unsupported()); }
    }
}

/// The node's path, if a volume's `driver_opts` describe a plain bind mount.
pub(crate) fn bound_device<'a>(options: &KeyField<'a>) -> Option<&'a str> {
    let node = options.node;
    let is_bind = matches!(node.str_of("o"), Some("bind" | "bind,rw" | "rw,bind"))
        && node
            .entries()
            .all(|(key, _)| matches!(key, "type" | "o" | "device"));
    node.str_of("device")
        .filter(|path| is_bind && path.starts_with('/'))
}
