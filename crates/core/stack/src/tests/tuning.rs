//! Which unsupported settings cause a warning, and which are refused.

use super::*;

fn network(option: &str) -> String {
    format!("networks: {{default: {{driver_opts: {{{option}}}}}}}")
}

#[test]
fn tuning_keys_warn_and_change_nothing() {
    let keys = "memswap_limit: -1; mem_swappiness: 1; oom_score_adj: 5; cpu_count: 1; cpu_period: 1000; dns_opt: [rotate]
        blkio_config: {weight: 10}; deploy: {update_config: {max_failure_ratio: 0.5}}; networks: {default: {driver_opts: {mtu: 1400}}}";
    for key in keys.split([';', '\n']) {
        assert_eq!(single(key).warnings.len(), 1, "{key}");
        assert_eq!(workload(key), workload(""), "{key}");
    }
}

#[test]
fn network_tuning_warns() {
    for option in [
        "com.docker.network.driver.mtu: 1400",
        "com.docker.network.bridge.name: br-app",
        "com.docker.network.bridge.enable_icc: 'true'",
    ] {
        let result = stack(&["a: {image: x}"], &network(option));
        assert_eq!(result.warnings.len(), 1, "{option}");
    }
}

#[test]
fn options_that_protect_traffic_or_data_are_refused() {
    for rest in [
        network("com.docker.network.bridge.enable_icc: 'false'"),
        network("com.docker.network.bridge.enable_ip_masquerade: 0"),
        network("com.docker.network.bridge.host_binding_ipv4: 127.0.0.1"),
        network("encrypted: ''"),
        network("mtu: 1400, unknown: 1"),
    ] {
        assert_eq!(refused(&["a: {image: x}"], &rest).len(), 1, "{rest}");
    }
    let rest = "volumes: {data: {driver_opts: {type: nfs}}}";
    assert_eq!(
        refused(&["a: {image: x, volumes: ['data:/v']}"], rest),
        ["3 volumes.data.driver_opts"]
    );
}

#[test]
fn limits_and_isolation_keys_are_refused() {
    let keys = "cpu_quota: 1000; storage_opt: {size: 1G}; runtime: runsc; cgroup_parent: a; oom_kill_disable: true
        blkio_config: {device_write_bps: [{path: /dev/a, rate: 1m}]}";
    for key in keys.split([';', '\n']) {
        let service = format!("a: {{image: x, {key}}}");
        assert_eq!(refused(&[&service], "").len(), 1, "{key}");
    }
}
