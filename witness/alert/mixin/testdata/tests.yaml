# Run these tests with `promtool test rules testdata/tests.yaml`.
# An expectation without exp_alerts means that no alert fires.
rule_files: [../rules.yaml, ../alerts.yaml, ../conditions.yaml]
evaluation_interval: 30s
tests:
  - name: the leader's word counts
    interval: 1m
    input_series:
      - {series: 'quorate_raft_is_leader{job="quorate", instance="w1"}', values: 1}
      - {series: 'quorate_raft_is_leader{job="quorate", instance="w2"}', values: 0}
      - {series: 'quorate_condition{job="quorate", instance="w1", kind="failover", severity="warning", cluster="shop", suppressed="false"}', values: 1}
      - {series: 'quorate_condition{job="quorate", instance="w2", kind="no-quorum", severity="critical", suppressed="false"}', values: 1}
      - {series: 'quorate_condition{job="quorate", instance="w1", kind="degraded", severity="warning", suppressed="true"}', values: 1}
      - {series: 'quorate_cluster_health{job="quorate", instance="w1", cluster="shop", status="unprotected"}', values: 3}
      - {series: 'quorate_cluster_health{job="quorate", instance="w2", cluster="shop", status="suspect"}', values: 5}
      - {series: 'quorate_check_success{job="quorate", instance="w1", check="sql"}', values: 1}
      - {series: 'quorate_check_success{job="quorate", instance="w2", check="sql"}', values: 0}
    promql_expr_test:
      - expr: kind:quorate_condition:current
        exp_samples: [{labels: 'kind:quorate_condition:current{job="quorate", kind="failover", severity="warning", cluster="shop"}', value: 1}]
      - expr: cluster:quorate_cluster_health:current
        exp_samples: [{labels: 'cluster:quorate_cluster_health:current{job="quorate", cluster="shop"}', value: 3}]
      - expr: check:quorate_check_success:avg
        exp_samples: [{labels: 'check:quorate_check_success:avg{job="quorate", check="sql"}', value: 0.5}]
  - name: one witness goes, then the last
    interval: 1m
    input_series:
      - {series: 'up{job="quorate", instance="w1"}', values: 1x4 0x20}
      - {series: 'up{job="quorate", instance="w2"}', values: 0x25}
      - {series: 'quorate_witness_healthy{job="quorate", instance="w1", witness="w2"}', values: 0x4 stale}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateAbsent}
      - {eval_time: 6m, alertname: QuorateAbsent}
      - eval_time: 8m
        alertname: QuorateAbsent
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: "Prometheus cannot scrape any Quorate witness."
              description: "If all witnesses are down, automatic failover is unavailable and Quorate cannot send alerts. If `witnessctl status` works, check the scrape targets in Prometheus."
              runbook_url: "https://witness.example.com:8443/v1/runbooks/no-quorum"
      - {eval_time: 20m, alertname: QuorateNotScraped}
  - name: a witness is not scraped; later the others miss it too
    interval: 1m
    input_series:
      - {series: 'up{job="quorate", instance="w1"}', values: 1x30}
      - {series: 'up{job="quorate", instance="w2"}', values: 0x30}
      - {series: 'quorate_witness_healthy{job="quorate", instance="w1", witness="w2"}', values: 1x15 0x15}
    alert_rule_test:
      - {eval_time: 9m, alertname: QuorateNotScraped}
      - eval_time: 11m
        alertname: QuorateNotScraped
        exp_alerts:
          - exp_labels: {job: quorate, instance: w2, severity: warning}
            exp_annotations:
              summary: "Prometheus cannot scrape a healthy Quorate witness."
              description: "w2 is not scraped, so problems that only this witness detects are not reported. Check the network and the client certificate of Prometheus."
              runbook_url: "https://witness.example.com:8443/v1/runbooks/witness-reachability"
      - {eval_time: 30m, alertname: QuorateNotScraped}
  - name: one receiver fails once, another all the time
    interval: 1m
    input_series:
      - {series: 'quorate_notifications_failed_total{job="quorate", instance="w1", receiver="chat"}', values: 0 1x20}
      - {series: 'quorate_notifications_failed_total{job="quorate", instance="w1", receiver="pager"}', values: 0+2x20}
    alert_rule_test:
      - {eval_time: 5m, alertname: QuorateNotificationsFailing}
      - eval_time: 12m
        alertname: QuorateNotificationsFailing
        exp_alerts:
          - exp_labels: {job: quorate, receiver: pager, severity: warning}
            exp_annotations:
              summary: "Quorate cannot deliver alert notifications."
              description: "No witness can deliver notifications to receiver pager. Run `witnessctl alert test` to see the delivery error, and `witnessctl alert list` to see the alerts that it missed."
              runbook_url: "https://witness.example.com:8443/v1/runbooks/receiver-failing"
  - name: a witness is behind, then level, then differs
    interval: 1m
    input_series:
      - {series: 'quorate_raft_applied_index{job="quorate", instance="w1"}', values: 7 7 8 9+1x9}
      - {series: 'quorate_raft_applied_index{job="quorate", instance="w2"}', values: 6 7 8 8+1x9}
      - {series: 'quorate_raft_state_digest{job="quorate", instance="w1"}', values: 70 70 80 90x9}
      - {series: 'quorate_raft_state_digest{job="quorate", instance="w2"}', values: 60 70 81 81x9}
    alert_rule_test:
      - {eval_time: 1m, alertname: QuorateStateDiffers}
      - eval_time: 10m
        alertname: QuorateStateDiffers
        exp_alerts:
          - exp_labels: {job: quorate, severity: critical}
            exp_annotations:
              summary: "Quorate witnesses have different states at the same Raft log index."
              description: "Failover decisions may depend on which witness is the Raft leader. Run `witnessctl doctor` to find the witness that differs."
              runbook_url: "https://witness.example.com:8443/v1/runbooks/state-consistency"
  - name: one witness is cut off, then all are
    interval: 1m
    input_series:
      - {series: 'quorate_witness_cluster_health{job="quorate", instance="w1"}', values: 3 3 7x5}
      - {series: 'quorate_witness_cluster_health{job="quorate", instance="w2"}', values: 7x7}
    alert_rule_test:
      - {eval_time: 2m, alertname: QuorateNoQuorum}
      - eval_time: 3m
        alertname: QuorateNoQuorum
        exp_alerts:
          - exp_labels: {job: quorate, severity: critical}
            exp_annotations:
              summary: "The Quorate witnesses have lost quorum."
              description: "Automatic failover and fencing are unavailable. Run `witnessctl status` to see which witnesses are unreachable."
              runbook_url: "https://witness.example.com:8443/v1/runbooks/no-quorum"
  - name: a cluster is down through an election
    interval: 1m
    input_series:
      - {series: 'quorate_raft_is_leader{job="quorate", instance="w1"}', values: 1 1 0x9}
      - {series: 'quorate_raft_is_leader{job="quorate", instance="w2"}', values: 0 0 0 1x8}
      - {series: 'quorate_condition{job="quorate", instance="w1", kind="cluster-down", severity="critical", cluster="shop", suppressed="false"}', values: 1x5 stale}
      - {series: 'quorate_condition{job="quorate", instance="w2", kind="cluster-down", severity="critical", cluster="shop", suppressed="false"}', values: 1x5 stale}
    alert_rule_test:
      - {eval_time: 0s, alertname: QuorateCritical}
      - eval_time: 2m30s
        alertname: QuorateCritical
        exp_alerts:
          - exp_labels: {job: quorate, kind: cluster-down, cluster: shop, severity: critical}
            exp_annotations:
              summary: "Quorate reports a critical problem: cluster-down."
              description: "The condition cluster-down is active for cluster shop. Run `witnessctl status` for the next steps."
              runbook_url: "https://witness.example.com:8443/v1/runbooks/cluster-down"
      - {eval_time: 5m, alertname: QuorateWarning}
      - {eval_time: 8m, alertname: QuorateCritical}
  - name: a witness is lost, later its site
    interval: 1m
    input_series:
      - {series: 'quorate_raft_is_leader{job="quorate", instance="w1"}', values: 1x10}
      - {series: 'quorate_condition{job="quorate", instance="w1", kind="witness-down", severity="warning", suppressed="false"}', values: 1x10}
      - {series: 'quorate_condition{job="quorate", instance="w1", kind="site-down", severity="critical", suppressed="false"}', values: _x5 1x5}
    alert_rule_test:
      - {eval_time: 1m, alertname: QuorateWarning}
      - eval_time: 3m
        alertname: QuorateWarning
        exp_alerts:
          - exp_labels: {job: quorate, kind: witness-down, severity: warning}
            exp_annotations:
              summary: "Quorate reports a warning: witness-down."
              description: "The condition witness-down is active. Run `witnessctl status` for the next steps."
              runbook_url: "https://witness.example.com:8443/v1/runbooks/witness-down"
      - {eval_time: 8m, alertname: QuorateWarning}
  - name: the leader is not scraped, and then the quorum is lost
    interval: 1m
    input_series:
      - {series: 'quorate_raft_is_leader{job="quorate", instance="w1"}', values: 0x10}
      - {series: 'quorate_raft_is_leader{job="quorate", instance="w2"}', values: 0x10}
      - {series: 'quorate_witness_cluster_health{job="quorate", instance="w1"}', values: 3 3 7x8}
      - {series: 'quorate_witness_cluster_health{job="quorate", instance="w2"}', values: 7x10}
      - {series: 'quorate_raft_applied_index{job="quorate", instance="w1"}', values: 8 8 9x8}
      - {series: 'quorate_raft_applied_index{job="quorate", instance="w2"}', values: 8x10}
      - {series: 'quorate_cluster_health{job="quorate", instance="w1", cluster="shop"}', values: 0x10}
      - {series: 'quorate_condition{job="quorate", instance="w1", kind="no-quorum", severity="critical", suppressed="false"}', values: _ _ 1x8}
      - {series: 'quorate_condition{job="quorate", instance="w2", kind="no-quorum", severity="critical", suppressed="false"}', values: 1x10}
    promql_expr_test:
      - eval_time: 1m
        expr: instance:quorate_raft_is_leader:source
        exp_samples: [{labels: 'instance:quorate_raft_is_leader:source{job="quorate", instance="w1"}', value: 1}]
      - {eval_time: 1m, expr: "kind:quorate_condition:current"}
      - eval_time: 1m
        expr: cluster:quorate_cluster_health:current
        exp_samples: [{labels: 'cluster:quorate_cluster_health:current{job="quorate", cluster="shop"}', value: 0}]
      - eval_time: 5m
        expr: job:quorate_witness_cluster_health:quorum
        exp_samples: [{labels: 'job:quorate_witness_cluster_health:quorum{job="quorate"}', value: 0}]
      - eval_time: 5m
        expr: instance:quorate_raft_is_leader:source
        exp_samples: [{labels: 'instance:quorate_raft_is_leader:source{job="quorate", instance="w1"}', value: 1}]
      - eval_time: 5m
        expr: kind:quorate_condition:current
        exp_samples: [{labels: 'kind:quorate_condition:current{job="quorate", kind="no-quorum", severity="critical"}', value: 1}]
      - eval_time: 5m
        expr: cluster:quorate_cluster_health:current
        exp_samples: [{labels: 'cluster:quorate_cluster_health:current{job="quorate", cluster="shop"}', value: 8}]
    alert_rule_test:
      - {eval_time: 5m, alertname: QuorateCritical}
