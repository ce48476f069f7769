# What the witnesses cannot tell themselves; docs/metrics.md. Load it always.
groups:
  - name: quorate-alerts
    rules:
      - alert: QuorateAbsent
        expr: absent(up{job="quorate"} == 1)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: No witness answers Prometheus.
          description: If they are all gone, nothing fails over and nobody else says so. If `witnessctl status` answers, look at the target in Prometheus.
          runbook_url: https://witness.example.com:8443/v1/runbooks/no-quorum
      - alert: QuorateNotScraped
        # A witness that the others miss too is their condition.
        expr: up{job="quorate"} == 0 and on (job) min by (job) (quorate_witness_able) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Prometheus does not reach a witness that is well.
          description: "{{ $labels.instance }} is not scraped, so conditions that only this witness detects are missing. Check the network and the certificate of Prometheus."
          runbook_url: https://witness.example.com:8443/v1/runbooks/reach
      - alert: QuorateNotificationsFailing
        expr: sum by (job, receiver) (rate(quorate_notifications_failed_total[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The witnesses cannot deliver alerts.
          description: "No witness gets through to receiver {{ $labels.receiver }}. `witnessctl alert list` has what it misses."
          runbook_url: https://witness.example.com:8443/v1/runbooks/undeliverable
      - alert: QuorateStateDiffers
        # Only scrapes that meet all witnesses at one index can be compared, and one of those is proof.
        expr: max by (job) (quorate_node_state_digest) != min by (job) (quorate_node_state_digest) and max by (job) (quorate_node_applied_index) == min by (job) (quorate_node_applied_index)
        for: 0s
        keep_firing_for: 1h
        labels: {severity: critical}
        annotations:
          summary: The witnesses have different states after the same log.
          description: Their decisions depend on which of them leads. `witnessctl doctor` names the one that differs.
          runbook_url: https://witness.example.com:8443/v1/runbooks/state
