# Alerts for problems that the witnesses cannot report themselves. Always load this file.
# See docs/guides/monitoring.md.
groups:
  - name: quorate-alerts
    rules:
      - alert: QuorateAbsent
        expr: absent(up{job="quorate"} == 1)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Prometheus cannot scrape any Quorate witness.
          description: If all witnesses are down, automatic failover is unavailable and Quorate cannot send alerts. If `witnessctl status` works, check the scrape targets in Prometheus.
          runbook_url: https://witness.example.com:8443/v1/runbooks/no-quorum
      - alert: QuorateNotScraped
        # If the other witnesses cannot reach the witness either, they raise their own alert.
        expr: up{job="quorate"} == 0 and on (job) min by (job) (quorate_witness_healthy) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Prometheus cannot scrape a healthy Quorate witness.
          description: "{{ $labels.instance }} is not scraped, so problems that only this witness detects are not reported. Check the network and the client certificate of Prometheus."
          runbook_url: https://witness.example.com:8443/v1/runbooks/witness-reachability
      - alert: QuorateNotificationsFailing
        expr: sum by (job, receiver) (rate(quorate_notifications_failed_total[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Quorate cannot deliver alert notifications.
          description: "No witness can deliver notifications to receiver {{ $labels.receiver }}. Run `witnessctl alert test` to see the delivery error, and `witnessctl alert list` to see the alerts that it missed."
          runbook_url: https://witness.example.com:8443/v1/runbooks/receiver-failing
      - alert: QuorateStateDiffers
        # Digests are comparable only while all witnesses are at the same index. One mismatch is enough.
        expr: max by (job) (quorate_raft_state_digest) != min by (job) (quorate_raft_state_digest) and max by (job) (quorate_raft_applied_index) == min by (job) (quorate_raft_applied_index)
        for: 0s
        keep_firing_for: 1h
        labels: {severity: critical}
        annotations:
          summary: Quorate witnesses have different states at the same Raft log index.
          description: Failover decisions may depend on which witness is the Raft leader. Run `witnessctl doctor` to find the witness that differs.
          runbook_url: https://witness.example.com:8443/v1/runbooks/state-consistency
