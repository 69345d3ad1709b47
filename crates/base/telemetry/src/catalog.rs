//! Every metric that Prism exports. A test compares this list with `docs/reference/metrics.md`.

use crate::{Counter, Descriptor, Gauge, Histogram};

/// The metrics of a worker-only node.
pub const WORKER_GROUPS: &[&[Descriptor]] = &[PROCESS, WORKER, GC, GRPC];
/// The metrics of a server, which is also a worker.
pub const SERVER_GROUPS: &[&[Descriptor]] = &[
    PROCESS, WORKER, GC, STATE, STORE, USAGE, LEADER, HISTORY, API, GRPC, GOSSIP,
];
/// The gauges that are computed from the cluster state.
pub const STATE_GAUGES: &[Descriptor] = STATE;

macro_rules! group {
    ($group:ident; $($id:ident: $kind:ty = $new:ident($name:literal, [$($label:literal),*], $help:literal);)+) => {
        $(#[doc = $help] pub const $id: $kind = <$kind>::$new($name, &[$($label),*], $help);)+
        const $group: &[Descriptor] = &[$($id.0),+];
    };
}

group! {
    PROCESS;
    BUILD_INFO: Gauge<1> = new("prism_build_info", ["version"],
        "Version of this node.");
    PROCESS_CPU: Counter<0> = new("process_cpu_seconds_total", [],
        "CPU time of this process.");
    PROCESS_RESIDENT_MEMORY_BYTES: Gauge<0> = new("process_resident_memory_bytes", [],
        "Memory of this process.");
    PROCESS_THREADS: Gauge<0> = new("process_threads", [],
        "Threads of this process.");
    PROCESS_OPEN_FDS: Gauge<0> = new("process_open_fds", [],
        "Open file descriptors of this process.");
    PROCESS_MAX_FDS: Gauge<0> = new("process_max_fds", [],
        "Limit on open file descriptors.");
    SPANS_EXPORTED: Counter<0> = new("prism_spans_exported_total", [],
        "Spans that the collector accepted.");
    LOG_LINES_EXPORTED: Counter<0> = new("prism_log_lines_exported_total", [],
        "Log lines that the collector accepted.");
    LOG_LINES_REJECTED: Counter<0> = new("prism_log_lines_rejected_total", [],
        "Log lines that the collector refused as invalid.");
    LOG_BYTES_MISSED: Counter<0> = new("prism_log_export_missed_bytes_total", [],
        "Output that was deleted before it could be exported.");
    SPANS_DROPPED: Counter<0> = new("prism_spans_dropped_total", [],
        "Spans lost to a full queue or a failed export.");
}

group! {
    WORKER;
    WORKER_CONNECTED: Gauge<0> = new("prism_worker_connected", [],
        "Whether a worker-only node has a session with the leader.");
    WORKER_TASKS: Gauge<1> = new("prism_worker_tasks", ["state"],
        "Tasks running or waiting on this node, as of its last heartbeat.");
    TASK_DURATION: Histogram<0> = slow("prism_task_duration_seconds", [],
        "Run time of task attempts on this node.");
    SUPERVISOR_RESTARTS: Counter<0> = new("prism_supervisor_restarts_total", [],
        "Times the supervisor died and was replaced.");
    DRIVER_UP: Gauge<1> = new("prism_driver_up", ["kind"],
        "Whether the driver passed its last check.");
    DRIVER_OPERATION_DURATION: Histogram<2> = slow("prism_driver_operation_duration_seconds", ["kind", "operation"],
        "Time to prefetch, start, stop, release or destroy an instance.");
    DRIVER_OPERATION_FAILURES: Counter<2> = new("prism_driver_operation_failures_total", ["kind", "operation"],
        "Operations on instances that failed or were cancelled.");
    DRIFT_CHECK_DURATION: Histogram<0> = fast("prism_drift_check_duration_seconds", [],
        "Time to compare a driver's runs with the node's records.");
    DRIFT: Counter<1> = new("prism_drift_total", ["cause"],
        "Differences found between a driver's runs and the node's records.");
}

group! {
    GC;
    GC_REMOVED: Counter<1> = new("prism_gc_removed_total", ["kind"],
        "Items removed, automatically or on request.");
    GC_LOG_BYTES: Counter<0> = new("prism_gc_log_bytes_total", [],
        "Bytes of logs removed to stay within the storage limit.");
    GC_FAILURES: Counter<0> = new("prism_gc_failures_total", [],
        "Failures to trim logs or remove leftover files.");
    GC_DURATION: Histogram<1> = fast("prism_gc_duration_seconds", ["kind"],
        "Time of one pass over records or logs.");
}

group! {
    STATE;
    CONDITIONS: Gauge<2> = new("prism_conditions", ["kind", "severity"],
        "Current problems of background work.");
    BACKUP_SCHEDULED: Gauge<1> = new("prism_backup_scheduled", ["status"],
        "Scheduled volumes, VMs and cluster data, by whether their backup is current, failed or overdue.");
    BACKUP_OLDEST_AGE: Gauge<0> = new("prism_backup_oldest_age_seconds", [],
        "Highest age among the latest scheduled backups.");
    VOLUME_OPERATIONS: Gauge<1> = new("prism_volume_operations", ["state"],
        "Queued and running volume operations.");
    TASKS: Gauge<1> = new("prism_tasks", ["state"],
        "Tasks by state.");
    JOBS: Gauge<1> = new("prism_jobs", ["state"],
        "Jobs and sweeps by state.");
    SANDBOXES: Gauge<1> = new("prism_sandboxes", ["state"],
        "Sandboxes by state.");
    AGENTS: Gauge<1> = new("prism_agents", ["state"],
        "Agents by state.");
    RESIDENT_RECORDS: Gauge<1> = new("prism_resident_records", ["kind"],
        "Jobs and agents that the servers hold in memory.");
    COLD_RECORDS: Gauge<1> = new("prism_cold_records", ["kind"],
        "Finished jobs and idle agents that are only on disk.");
    AGENT_APPROVALS_PENDING: Gauge<0> = new("prism_agent_approvals_pending", [],
        "Approvals that wait for an answer.");
    AGENT_SAVES_BLOCKED: Gauge<0> = new("prism_agent_saves_blocked", [],
        "Agents that wait because the servers cannot store their data.");
    WORKLOADS: Gauge<1> = new("prism_workloads", ["phase"],
        "Workloads by rollout phase.");
    WORKLOAD_INSTANCES: Gauge<1> = new("prism_workload_instances", ["state"],
        "Instances of workloads by state.");
    WORKLOAD_INSTANCES_UNHEALTHY: Gauge<0> = new("prism_workload_instances_unhealthy", [],
        "Running instances that fail their health check.");
    NODES: Gauge<1> = new("prism_nodes", ["state"],
        "Nodes by state.");
    CLUSTER_CPUS: Gauge<1> = new("prism_cluster_cpus", ["kind"],
        "CPUs of the nodes that are not offline: capacity and reserved.");
    CLUSTER_GPUS: Gauge<1> = new("prism_cluster_gpus", ["kind"],
        "GPUs of the nodes that are not offline: capacity and reserved.");
    CLUSTER_MEMORY_BYTES: Gauge<1> = new("prism_cluster_memory_bytes", ["kind"],
        "Memory of the nodes that are not offline: capacity and reserved.");
}

group! {
    STORE;
    STORE_REVISION: Gauge<0> = new("prism_store_revision", [],
        "Store revision; increases by one with each commit.");
    STORE_KEYS: Gauge<0> = new("prism_store_keys", [],
        "Keys in the store.");
    STORE_FENCE: Gauge<0> = new("prism_store_fence", [],
        "Fencing token of the latest leader.");
    STORE_LEADER: Gauge<0> = new("prism_store_leader", [],
        "Whether this server is the leader.");
}

group! {
    USAGE;
    NODE_CPU_BUSY: Gauge<1> = new("prism_node_cpu_busy", ["node"],
        "Utilisation across all CPUs.");
    NODE_LOAD1: Gauge<1> = new("prism_node_load1", ["node"],
        "Load average over one minute.");
    NODE_MEMORY_USED_BYTES: Gauge<1> = new("prism_node_memory_used_bytes", ["node"],
        "Memory in use.");
    NODE_MEMORY_TOTAL_BYTES: Gauge<1> = new("prism_node_memory_total_bytes", ["node"],
        "Physical memory.");
    NODE_DISK_USED_BYTES: Gauge<1> = new("prism_node_disk_used_bytes", ["node"],
        "Disk in use.");
    NODE_DISK_TOTAL_BYTES: Gauge<1> = new("prism_node_disk_total_bytes", ["node"],
        "Size of the disk.");
    NODE_TASKS_RUNNING: Gauge<1> = new("prism_node_tasks_running", ["node"],
        "Running tasks.");
    NODE_PRESSURE: Gauge<1> = new("prism_node_pressure", ["node"],
        "Whether the node refuses work because of memory or disk pressure.");
}

group! {
    LEADER;
    TASKS_FINISHED: Counter<1> = new("prism_tasks_finished_total", ["state"],
        "Tasks that reached a final state.");
    TASK_FAILURES: Counter<1> = new("prism_task_failures_total", ["reason"],
        "Task attempts that failed or were lost.");
    TASK_RETRIES: Counter<0> = new("prism_task_retries_total", [],
        "Failed or lost attempts that are retried automatically.");
    JOBS_FINISHED: Counter<1> = new("prism_jobs_finished_total", ["state"],
        "Jobs and sweeps that reached a final state.");
    AGENT_STEPS_FINISHED: Counter<2> = new("prism_agent_steps_finished_total", ["kind", "state"],
        "Steps of agents that recorded an outcome.");
    MODEL_CALLS: Counter<1> = new("prism_model_calls_total", ["namespace"],
        "Metered calls that were sent to a model server.");
    MODEL_TOKENS: Counter<2> = new("prism_model_tokens_total", ["namespace", "direction"],
        "Input and output tokens of metered model calls.");
    MODEL_COST: Counter<1> = new("prism_model_cost_usd_total", ["namespace"],
        "Cost of metered model calls in US dollars, without models that have no price.");
    MODEL_CALLS_REFUSED: Counter<1> = new("prism_model_calls_refused_total", ["cause"],
        "Model calls that the leader refused, or that ended while they waited for it.");
    INSTANCE_FAILURES: Counter<2> = new("prism_instance_failures_total", ["kind", "reason"],
        "Failed runs of a sandbox or workload instance.");
    INSTANCE_RESTARTS: Counter<0> = new("prism_instance_restarts_total", [],
        "Instances restarted by their node.");
    PLACEMENTS: Counter<1> = new("prism_placements_total", ["kind"],
        "Assignments of a task, sandbox or workload instance to a node.");
    PLACEMENT_DURATION: Histogram<0> = fast("prism_placement_duration_seconds", [],
        "Time of one scheduler pass.");
    QUEUE_DURATION: Histogram<1> = slow("prism_queue_duration_seconds", ["kind"],
        "Time from creating a job, sandbox or workload instance to its first placement.");
    ROLLOUT_DURATION: Histogram<1> = slow("prism_rollout_duration_seconds", ["phase"],
        "Time to roll out a workload revision, by final phase.");
    APPLY_DURATION: Histogram<0> = fast("prism_apply_duration_seconds", [],
        "Time to decide one command and apply it in memory.");
    RECONCILE_DURATION: Histogram<0> = fast("prism_reconcile_duration_seconds", [],
        "Time of one controller visit, such as to a workload or schedule.");
    COMMIT_DURATION: Histogram<0> = fast("prism_commit_duration_seconds", [],
        "Time until a batch of changes is durable.");
    LEADER_TERMS: Counter<0> = new("prism_leader_terms_total", [],
        "Times this server became the leader.");
    CONTROL_COMMITS: Counter<0> = new("prism_control_commits_total", [],
        "Commits by this leader; each is one write to disk.");
    CONTROL_COMMANDS: Counter<0> = new("prism_control_commands_total", [],
        "Commands applied.");
    CONTROL_REJECTED: Counter<0> = new("prism_control_rejected_total", [],
        "Commands rejected.");
    CONTROL_BYTES: Counter<0> = new("prism_control_bytes_total", [],
        "Bytes of keys and values committed.");
    CONTROL_COMMIT_MICROSECONDS: Counter<0> = new("prism_control_commit_microseconds_total", [],
        "Time spent waiting for commits.");
}

group! {
    HISTORY;
    HISTORY_UP: Gauge<0> = new("prism_history_up", [],
        "Whether the last write to PostgreSQL succeeded.");
    HISTORY_ROWS: Counter<1> = new("prism_history_rows_total", ["table"],
        "Rows written to PostgreSQL.");
    HISTORY_FAILURES: Counter<0> = new("prism_history_failures_total", [],
        "Failed attempts to write to PostgreSQL.");
}

group! {
    API;
    HTTP_REQUESTS: Counter<2> = new("prism_http_requests_total", ["route", "status"],
        "Requests by route and status.");
    HTTP_REQUEST_DURATION: Histogram<1> = fast("prism_http_request_duration_seconds", ["route"],
        "Time until the response headers are ready.");
    DENIED: Counter<2> = new("prism_denied_total", ["route", "reason"],
        "Requests that were denied, by route and reason.");
    REFUSED: Counter<2> = new("prism_refused_total", ["listener", "reason"],
        "Connections, joins and renewals that were refused, by listener and reason.");
}

group! {
    GRPC;
    GRPC_REQUESTS: Counter<2> = new("prism_grpc_requests_total", ["method", "code"],
        "Calls to this node's gRPC service, by method and status code.");
    GRPC_REQUEST_DURATION: Histogram<2> = slow("prism_grpc_request_duration_seconds", ["method", "code"],
        "Time to answer a call to this node's gRPC service.");
}

group! {
    GOSSIP;
    GOSSIP_MEMBERS: Gauge<1> = new("prism_gossip_members", ["state"],
        "Servers known to gossip, including this one, by state.");
    GOSSIP_KEY: Gauge<1> = new("prism_gossip_key", ["key"],
        "Gossip keys on this server, by name; 1 marks the primary key.");
    GOSSIP_DATAGRAMS: Counter<1> = new("prism_gossip_datagrams_total", ["direction"],
        "Gossip datagrams sent and received, including rejected ones.");
    GOSSIP_BYTES: Counter<1> = new("prism_gossip_bytes_total", ["direction"],
        "Gossip bytes sent and received.");
    GOSSIP_REFUSED: Counter<1> = new("prism_gossip_refused_total", ["reason"],
        "Incoming datagrams rejected, by reason.");
    GOSSIP_UNSENT: Counter<0> = new("prism_gossip_unsent_total", [],
        "Datagrams that could not be sent.");
    GOSSIP_HELD_UP: Counter<0> = new("prism_gossip_held_up_total", [],
        "Times this server stalled and skipped failure detection.");
    GOSSIP_REFUTED: Counter<0> = new("prism_gossip_refuted_total", [],
        "Times this server refuted a report that it was down.");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_follower_imports_only_the_state_gauges() {
        let (leader, follower) = (crate::Registry::default(), crate::Registry::default());
        leader.set(&JOBS, ["RUNNING"], 3.0);
        leader.set(&WORKLOAD_INSTANCES_UNHEALTHY, [], 2.0);
        leader.set(&STORE_LEADER, [], 1.0);
        follower.set(&JOBS, ["FAILED"], 0.0);
        follower.set(&STORE_LEADER, [], 0.0);
        follower.import(STATE_GAUGES, &leader.render(SERVER_GROUPS));
        assert_eq!(follower.render(&[STATE]), leader.render(&[STATE]));
        assert!(follower.render(&[STORE]).contains("prism_store_leader 0"));
    }

    #[test]
    fn the_reference_page_lists_every_metric() {
        let page = include_str!("../../../../docs/reference/metrics.md");
        let mut rows = page.lines().filter(|line| line.starts_with("| `"));
        for metric in SERVER_GROUPS.concat() {
            let (kind, labels) = (metric.kind.as_str(), metric.labels.join(", "));
            let row = format!(
                "| `{}` | {kind} | {labels} | {} |",
                metric.name, metric.help
            );
            assert_eq!(rows.next(), Some(row.as_str()));
        }
        assert_eq!(rows.next(), None);
    }

    #[test]
    fn alert_rules_use_only_metrics_that_exist() {
        let rules = include_str!("../../../../packaging/monitoring/alerts.yml");
        let metrics = SERVER_GROUPS.concat();
        for word in rules.split(|c: char| c != '_' && !c.is_alphanumeric()) {
            if word.starts_with("prism_") || word.starts_with("process_") {
                let name = word.trim_end_matches("_bucket");
                assert!(metrics.iter().any(|metric| metric.name == name), "{name}");
            }
        }
    }
}
