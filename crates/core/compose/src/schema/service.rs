//! The keys of a service.

use super::ValueShape::{self, *};
use super::keys::{LABELS, ONE_OR_SET, SET, TEXTS};
use crate::ComposeNode;
use crate::syntax::{self, command, mounts, ports};

pub(crate) const SERVICE: ValueShape = Record(&[
    ("image container_name hostname domainname platform", Text),
    (
        "user working_dir restart runtime stop_signal isolation",
        Text,
    ),
    ("network_mode mac_address ipc uts userns_mode", Text),
    ("cgroup_parent cpuset pull_refresh_after", Text),
    ("pid", Nullable(&Text)),
    ("privileged read_only stdin_open tty", Flag),
    ("oom_kill_disable use_api_socket", Flag),
    ("attach init", Kept(&Flag)),
    ("cpu_count cpu_percent cpu_shares", Count),
    ("oom_score_adj pids_limit", Integer),
    ("cpu_quota cpu_period", MICROSECONDS),
    ("cpu_rt_period cpu_rt_runtime", MICROSECONDS),
    ("cpus", Number),
    ("scale", Kept(&Count)),
    ("mem_limit mem_reservation memswap_limit", Size),
    ("mem_swappiness shm_size", Size),
    ("stop_grace_period", Kept(&Time)),
    ("cap_add cap_drop device_cgroup_rules security_opt", SET),
    ("dns_opt expose external_links links", SET),
    ("group_add profiles volumes_from", SET),
    ("dns dns_search tmpfs label_file", ONE_OR_SET),
    ("annotations labels sysctls storage_opt", LABELS),
    ("command entrypoint", COMMAND),
    ("blkio_config", BLKIO),
    ("build", Wrapped("context", &BUILD)),
    ("cgroup", Choice("host private")),
    ("configs", Unique(|item| file_target(item, ""), &FILE)),
    ("secrets", SECRETS),
    ("credential_spec", Record(&[("config file registry", Text)])),
    (
        "depends_on",
        Short(syntax::dependencies, &Named(&DEPENDENCY)),
    ),
    ("deploy", Nullable(&DEPLOY)),
    ("develop", Nullable(&Record(&[("watch", List(&WATCH))]))),
    ("devices", Unique(target, &Short(mounts::device, &DEVICE))),
    ("env_file", Short(syntax::one_or_list, &ENV_FILES)),
    ("environment", VARIABLES),
    (
        "extends",
        Wrapped("service", &Record(&[("service file", Text)])),
    ),
    ("extra_hosts", HOSTS),
    ("gpus", Short(syntax::gpus, &List(&DEVICE_REQUEST))),
    ("healthcheck", HEALTHCHECK),
    ("logging", Record(&[("driver", Text), ("options", LABELS)])),
    ("models", Short(syntax::names, &Named(&Nullable(&MODEL)))),
    (
        "networks",
        Short(syntax::names, &Named(&Nullable(&NETWORK))),
    ),
    ("ports", Short(ports::expand, &Unique(port_identity, &PORT))),
    ("pre_start", List(&PRE_START)),
    ("post_start pre_stop", List(&HOOK)),
    ("provider", PROVIDER),
    ("pull_policy", Short(syntax::pull_policy, &Text)),
    ("ulimits", ULIMITS),
    ("volumes", Unique(target, &Short(mounts::volume, &MOUNT))),
]);

const COMMAND: ValueShape = Kept(&Replaced(&Nullable(&Short(command::expand, &TEXTS))));
const VARIABLES: ValueShape = Short(syntax::pairs, &Dict(&Replaced(&Nullable(&Text))));
const MICROSECONDS: ValueShape = Short(syntax::microseconds, &Integer);
const HOSTS: ValueShape = Short(
    syntax::assignments,
    &Unique(|item| item.text().to_owned(), &Short(syntax::host, &Text)),
);
const ULIMITS: ValueShape = Named(&Replaced(&Either(
    &Integer,
    &Record(&[("soft hard", Required(&Integer))]),
)));
const SECRETS: ValueShape = Unique(|item| file_target(item, "/run/secrets"), &FILE);
const FILE: ValueShape = Wrapped(
    "source",
    &Record(&[
        ("source", Required(&Text)),
        ("target uid gid", Text),
        ("mode", Mode),
    ]),
);
const DEVICE: ValueShape = Record(&[("source", Required(&Text)), ("target permissions", Text)]);
const MODEL: ValueShape = Record(&[("endpoint_var model_var", Text)]);

const ENV_FILES: ValueShape = Unique(|item| field(item, "path"), &Wrapped("path", &ENV_FILE));
const ENV_FILE: ValueShape = Record(&[
    ("path", Required(&Text)),
    ("format", Choice("raw")),
    ("required", Kept(&Flag)),
]);

const BUILD: ValueShape = Record(&[
    ("context dockerfile dockerfile_inline target", Text),
    ("network provenance sbom isolation", Text),
    ("entitlements cache_from cache_to", TEXTS),
    ("tags platforms", SET),
    ("no_cache pull privileged", Flag),
    ("no_cache_filter", ONE_OR_SET),
    ("args", VARIABLES),
    ("ssh", Short(syntax::assignments, &SET)),
    ("labels additional_contexts", LABELS),
    ("shm_size", Size),
    ("extra_hosts", HOSTS),
    ("secrets", SECRETS),
    ("ulimits", ULIMITS),
]);

const BLKIO: ValueShape = Record(&[
    ("device_read_bps device_read_iops", RATES),
    ("device_write_bps device_write_iops", RATES),
    ("weight", Count),
    (
        "weight_device",
        List(&Record(&[("path", Text), ("weight", Kept(&Count))])),
    ),
]);
const RATES: ValueShape = List(&Record(&[("path", Text), ("rate", Kept(&Size))]));

const DEPENDENCY: ValueShape = Record(&[
    ("condition", Required(&CONDITION)),
    ("restart", Flag),
    ("required", Kept(&Flag)),
]);
const CONDITION: ValueShape =
    Choice("service_started service_healthy service_completed_successfully");

const HEALTHCHECK: ValueShape = Record(&[
    ("test", Replaced(&Short(syntax::health_test, &TEXTS))),
    ("interval timeout start_period start_interval", Kept(&Time)),
    ("retries", Kept(&Count)),
    ("disable", Flag),
]);

const NETWORK: ValueShape = Record(&[
    ("aliases link_local_ips", SET),
    ("interface_name ipv4_address ipv6_address mac_address", Text),
    ("driver_opts", LABELS),
    ("priority gw_priority", Integer),
]);

const PORT: ValueShape = Record(&[
    ("name mode host_ip published protocol app_protocol", Text),
    ("target", Required(&Count)),
]);

const MOUNT: ValueShape = Record(&[
    (
        "type",
        Required(&Choice("bind volume tmpfs cluster npipe image")),
    ),
    ("target", Required(&Text)),
    ("source consistency", Text),
    ("read_only", Flag),
    ("bind", BIND),
    (
        "volume",
        Record(&[("labels", LABELS), ("nocopy", Flag), ("subpath", Text)]),
    ),
    ("tmpfs", Record(&[("size", Size), ("mode", Count)])),
    ("image", Record(&[("subpath", Text)])),
]);
const BIND: ValueShape = Record(&[
    ("propagation", Text),
    ("create_host_path", Kept(&Flag)),
    ("recursive", Choice("enabled disabled writable readonly")),
    ("selinux", Choice("z Z")),
]);

const HOOK: ValueShape = Record(&[
    ("command", Required(&COMMAND)),
    ("user working_dir", Text),
    ("privileged", Flag),
    ("environment", VARIABLES),
]);
const PRE_START: ValueShape = Record(&[
    ("command", COMMAND),
    ("image user working_dir", Text),
    ("privileged per_replica", Flag),
    ("environment", VARIABLES),
]);

const PROVIDER: ValueShape = Record(&[
    ("type", Required(&Text)),
    (
        "options",
        Dict(&Replaced(&Short(syntax::one_or_list, &TEXTS))),
    ),
]);

const WATCH: ValueShape = Record(&[
    ("path", Required(&Text)),
    (
        "action",
        Required(&Choice("rebuild sync restart sync+restart sync+exec")),
    ),
    ("ignore include", ONE_OR_SET),
    ("target", Text),
    ("exec", HOOK),
    ("initial_sync", Flag),
]);

const DEPLOY: ValueShape = Record(&[
    ("mode endpoint_mode", Text),
    ("replicas", Kept(&Count)),
    ("labels", LABELS),
    ("update_config rollback_config", UPDATE),
    (
        "resources",
        Record(&[("limits", LIMITS), ("reservations", RESERVATIONS)]),
    ),
    ("restart_policy", RESTART),
    ("placement", PLACEMENT),
]);
const UPDATE: ValueShape = Record(&[
    ("parallelism", Kept(&Count)),
    ("delay monitor", Time),
    ("failure_action", Text),
    ("max_failure_ratio", Number),
    ("order", Choice("start-first stop-first")),
]);
const RESTART: ValueShape = Record(&[
    ("condition", Text),
    ("delay window", Kept(&Time)),
    ("max_attempts", Kept(&Count)),
]);
const PLACEMENT: ValueShape = Record(&[
    ("constraints", TEXTS),
    ("preferences", List(&Record(&[("spread", Text)]))),
    ("max_replicas_per_node", Count),
]);
const LIMITS: ValueShape = Record(&[("cpus", Number), ("memory", Size), ("pids", Integer)]);
const RESERVATIONS: ValueShape = Record(&[
    ("cpus", Number),
    ("memory", Size),
    ("devices", List(&DEVICE_REQUEST)),
    ("generic_resources", List(&GENERIC_RESOURCE)),
]);
const GENERIC_RESOURCE: ValueShape = Record(&[(
    "discrete_resource_spec",
    Record(&[("kind", Text), ("value", Kept(&Integer))]),
)]);
const DEVICE_REQUEST: ValueShape = Record(&[
    ("capabilities device_ids", SET),
    ("count", Kept(&Short(syntax::device_count, &Integer))),
    ("driver", Text),
    ("options", LABELS),
]);

fn field(item: &ComposeNode, key: &str) -> String {
    item.get(key)
        .and_then(ComposeNode::to_text)
        .unwrap_or_default()
}

fn target(item: &ComposeNode) -> String {
    field(
        item,
        if item.has("target") {
            "target"
        } else {
            "source"
        },
    )
}

fn file_target(item: &ComposeNode, directory: &str) -> String {
    crate::paths::join(directory, &target(item))
}

fn port_identity(port: &ComposeNode) -> String {
    let address = port.str_of("host_ip").unwrap_or("0.0.0.0");
    let rest = ["published", "target", "protocol"].map(|key| field(port, key));
    format!("{address} {}", rest.join(" "))
}
