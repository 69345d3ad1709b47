# Prometheus alert rules for Prism. Use one scrape job for each cluster, with a name that starts with "prism".
groups:
  - name: prism
    rules:
      - alert: PrismNoLeader
        expr: max by (job) (prism_store_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No server is the leader, so the cluster accepts no changes. Start the servers that are down."

      - alert: PrismScrapeFailing
        expr: up{job=~"prism.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not respond to scrapes. Check that prismd is running."

      - alert: PrismLeaderFlapping
        expr: sum by (job) (increase(prism_leader_terms_total[15m])) > 3
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The leader keeps changing. Check the servers' disks and network."

      - alert: PrismSlowCommits
        expr: histogram_quantile(0.99, rate(prism_commit_duration_seconds_bucket[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Commits on {{ $labels.instance }} take over 500 ms at p99. Check the servers' disks."

      - alert: PrismConditionCritical
        expr: max by (job, kind) (prism_conditions{severity="critical"} and on (job, instance) prism_store_leader == 1) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.kind }} needs attention now. Run prismctl info for the cause."

      - alert: PrismConditionWarning
        expr: max by (job, kind) (prism_conditions{severity="warning"} and on (job, instance) prism_store_leader == 1) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.kind }} has a lasting problem. Run prismctl info for the cause."

      - alert: PrismNodeOffline
        expr: max by (job) (prism_nodes{state="OFFLINE"} and on (job, instance) prism_store_leader == 1) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Nodes are offline. Run prismctl node ls."

      - alert: PrismWorkerDisconnected
        expr: prism_worker_connected == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reach the leader. Run prismctl doctor there."

      - alert: PrismNodePressure
        expr: prism_node_pressure == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} has too little memory or disk to start work. Run prismctl node top."

      - alert: PrismDiskFilling
        expr: prism_node_disk_used_bytes / prism_node_disk_total_bytes > 0.9
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The data disk of {{ $labels.node }} is over 90% full."

      - alert: PrismDriverDown
        expr: prism_driver_up == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.kind }} driver on {{ $labels.instance }} is unavailable. Its log gives the cause."

      - alert: PrismTasksFailing
        expr: sum by (job) (rate(prism_tasks_finished_total{state="FAILED"}[10m])) / sum by (job) (rate(prism_tasks_finished_total[10m])) > 0.25
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Over a quarter of tasks fail. Run prismctl job ls."

      - alert: PrismInstancesPending
        expr: max by (job) (prism_workload_instances{state="PENDING"} and on (job, instance) prism_store_leader == 1) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Workload instances are waiting for a node. Run prismctl explain on the workload."

      - alert: PrismInstancesUnhealthy
        expr: max by (job) (prism_workload_instances_unhealthy and on (job, instance) prism_store_leader == 1) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Instances fail their health checks. Run prismctl workload ls."

      - alert: PrismInstancesRestarting
        expr: sum by (job) (increase(prism_instance_restarts_total[10m])) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Instances keep restarting. Run prismctl workload ls."

      - alert: PrismRolloutFailed
        expr: max by (job) (prism_workloads{phase=~"FAILED|ROLLED_BACK"} and on (job, instance) prism_store_leader == 1) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A workload's last rollout failed. Run prismctl workload ls."

      - alert: PrismAgentsParked
        expr: max by (job) (prism_agents{state="PARKED"} and on (job, instance) prism_store_leader == 1) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Agents are parked until someone resumes them. Run prismctl top."

      - alert: PrismApprovalsPending
        expr: max by (job) (prism_agent_approvals_pending and on (job, instance) prism_store_leader == 1) > 0
        for: 30m
        labels: {severity: info}
        annotations:
          summary: "Agents are waiting for approval. Run prismctl top."

      - alert: PrismAgentSavesBlocked
        expr: max by (job) (prism_agent_saves_blocked and on (job, instance) prism_store_leader == 1) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The servers cannot store agents' data. Run prismctl top for the cause."

      - alert: PrismApiErrors
        expr: sum by (job, instance) (rate(prism_http_requests_total{status=~"5.."}[5m])) / sum by (job, instance) (rate(prism_http_requests_total[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Over 5% of requests to {{ $labels.instance }} fail. Its log gives the causes."

      - alert: PrismRequestsDenied
        expr: sum by (job) (rate(prism_denied_total[5m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Requests keep failing authentication or authorisation. The server logs name the clients."

      - alert: PrismConnectionsRefused
        expr: sum by (job, reason) (rate(prism_refused_total[5m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Connections keep being refused ({{ $labels.reason }}). The server logs name the clients."

      - alert: PrismGarbageCollectionFailing
        expr: increase(prism_gc_failures_total[10m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot remove old files. Its log gives the cause."

      - alert: PrismHistoryDown
        expr: prism_history_up == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "History is not reaching PostgreSQL. The leader's log gives the cause."

      - alert: PrismSpansDropped
        expr: rate(prism_spans_dropped_total[5m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is dropping spans. Check the collector."
