# Input for `promtool test rules`.
rule_files: [../../../../packaging/monitoring/alerts.yml]
tests:
  - name: a stale follower raises no alert
    interval: 1m
    input_series:
      - {series: 'prism_store_leader{job="prism",instance="a"}', values: 1+0x40}
      - {series: 'prism_store_leader{job="prism",instance="b"}', values: 0+0x40}
      - {series: 'prism_nodes{job="prism",instance="a",state="OFFLINE"}', values: 0+0x40}
      - {series: 'prism_nodes{job="prism",instance="b",state="OFFLINE"}', values: 1+0x40}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: []
  - name: conditions alert by kind and severity
    interval: 1m
    input_series:
      - {series: 'prism_store_leader{job="prism",instance="a"}', values: 1+0x40}
      - {series: 'prism_conditions{job="prism",instance="a",kind="route_certificate",severity="critical"}', values: 1+0x40}
      - {series: 'prism_conditions{job="prism",instance="a",kind="pool",severity="warning"}', values: 2+0x40}
      - {series: 'prism_conditions{job="prism",instance="a",kind="webhook",severity="warning"}', values: 0+0x40}
    promql_expr_test:
      - expr: count by (alertname, kind) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="PrismConditionCritical",kind="route_certificate"}', value: 1}
          - {labels: '{alertname="PrismConditionWarning",kind="pool"}', value: 1}
  - name: failed and overdue backups alert
    interval: 1m
    input_series:
      - {series: 'prism_store_leader{job="prism",instance="a"}', values: 1+0x40}
      - {series: 'prism_conditions{job="prism",instance="a",kind="backup_overdue",severity="critical"}', values: 1+0x40}
      - {series: 'prism_conditions{job="prism",instance="a",kind="backup_failed",severity="warning"}', values: 1+0x40}
    promql_expr_test:
      - expr: count by (alertname, kind) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="PrismConditionCritical",kind="backup_overdue"}', value: 1}
          - {labels: '{alertname="PrismConditionWarning",kind="backup_failed"}', value: 1}
  - name: no server leads
    interval: 1m
    input_series:
      - {series: 'prism_store_leader{job="prism",instance="a"}', values: 0+0x40}
      - {series: 'prism_store_leader{job="prism",instance="b"}', values: 0+0x40}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="PrismNoLeader"}', value: 1}
  - name: nodes and work fail
    interval: 1m
    input_series:
      - {series: 'prism_store_leader{job="prism",instance="a"}', values: 1+0x40}
      - {series: 'prism_nodes{job="prism",instance="a",state="OFFLINE"}', values: 1+0x40}
      - {series: 'prism_tasks_finished_total{job="prism",instance="a",state="FAILED"}', values: 0+5x40}
      - {series: 'prism_tasks_finished_total{job="prism",instance="a",state="COMPLETED"}', values: 0+5x40}
      - {series: 'prism_instance_restarts_total{job="prism",instance="a"}', values: 0+1x40}
      - {series: 'prism_driver_up{job="prism",instance="b",kind="docker"}', values: 0+0x40}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="PrismNodeOffline"}', value: 1}
          - {labels: '{alertname="PrismTasksFailing"}', value: 1}
          - {labels: '{alertname="PrismInstancesRestarting"}', value: 1}
          - {labels: '{alertname="PrismDriverDown"}', value: 1}
  - name: agents need attention
    interval: 1m
    input_series:
      - {series: 'prism_store_leader{job="prism",instance="a"}', values: 1+0x40}
      - {series: 'prism_agents{job="prism",instance="a",state="PARKED"}', values: 1+0x40}
      - {series: 'prism_agent_approvals_pending{job="prism",instance="a"}', values: 1+0x40}
      - {series: 'prism_agent_saves_blocked{job="prism",instance="a"}', values: 1+0x40}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="PrismAgentsParked"}', value: 1}
          - {labels: '{alertname="PrismApprovalsPending"}', value: 1}
          - {labels: '{alertname="PrismAgentSavesBlocked"}', value: 1}
