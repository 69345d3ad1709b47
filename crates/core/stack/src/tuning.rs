//! Settings that Prism can ignore with a warning.
//!
//! Only listed settings are ignored. Any other might protect data, restrict access or cap a
//! service's use of its node, so it is refused.

use crate::field::KeyField;
use crate::report::StackReport;

/// Why a key of a service has no effect, or `None` if the key must not be ignored.
pub(crate) fn ignored_because(key: &str) -> Option<&'static str> {
    Some(match key {
        "memswap_limit" | "mem_swappiness" => {
            "Prism gives a service no swap beyond its `mem_limit`"
        }
        "oom_score_adj" => "the OOM killer cannot be tuned for a service",
        "cpu_count" | "cpu_percent" => "it applies only to Windows containers; use `cpus`",
        "cpu_period" => "Prism chooses the scheduling period",
        "cpu_rt_period" | "cpu_rt_runtime" => "Prism reserves no real-time CPU time",
        "dns_opt" => "resolver options are not passed to services",
        _ => return None,
    })
}

pub(crate) fn check_block_io(table: &KeyField<'_>, report: &mut StackReport) {
    for field in table.settings() {
        match field.key {
            "weight" | "weight_device" => report.no_effect(&field, "services have no I/O weights"),
            _ => report.refuse(
                &field,
                "Prism cannot limit a service's disk I/O; remove this key",
            ),
        }
    }
}

/// Checks the `driver_opts` of a network, or of a service's entry in `networks`.
pub(crate) fn check_network_options(table: &KeyField<'_>, report: &mut StackReport) {
    for field in table.entries() {
        let name = field.key.trim_start_matches("com.docker.network.");
        let value = field.node.as_str().unwrap_or_default().to_ascii_lowercase();
        if name == "bridge.name" {
            report.no_effect(
                &field,
                "no bridge gets this name, so firewall rules that use it do not apply",
            );
        } else if is_network_tuning(name, &value) {
            report.no_effect(&field, "Prism's service network has no driver options");
        } else {
            report.refuse(&field, "Prism cannot apply this option, and ignoring it could expose services; remove it, and restrict access with `internal` or an address in `ports`");
        }
    }
}

/// Options that can restrict traffic pass only with Docker's default value.
fn is_network_tuning(name: &str, value: &str) -> bool {
    match name {
        "mtu" | "driver.mtu" | "driver.overlay.vxlanid_list" => true,
        "container_iface_prefix" | "enable_ipv6" | "bridge.default_bridge" => true,
        "bridge.enable_icc" | "bridge.enable_ip_masquerade" => matches!(value, "true" | "t" | "1"),
        "bridge.host_binding_ipv4" => value == "0.0.0.0",
        "bridge.gateway_mode_ipv4" | "bridge.gateway_mode_ipv6" => value == "nat",
        _ => false,
    }
}
