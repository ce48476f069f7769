# Alerts for the problems that the witnesses detect. They require rules.yaml. See docs/guides/monitoring.md.
# Do not load this file if the witnesses already have a receiver that pages, or every problem pages twice.
groups:
  - name: quorate-conditions
    rules:
      - alert: QuorateNoQuorum
        expr: min by (job) (quorate_witness_cluster_health) == 7
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: The Quorate witnesses have lost quorum.
          description: Automatic failover and fencing are unavailable. Run `witnessctl status` to see which witnesses are unreachable.
          runbook_url: https://witness.example.com:8443/v1/runbooks/no-quorum
      - alert: QuorateCritical
        # QuorateNoQuorum reports a lost quorum.
        expr: kind:quorate_condition:current{severity="critical", kind!="no-quorum"}
        for: 30s
        keep_firing_for: 1m # A Raft election must not resolve the alert.
        labels: {severity: critical}
        annotations:
          summary: "Quorate reports a critical problem: {{ $labels.kind }}."
          description: "The condition {{ $labels.kind }} is active{{ with $labels.cluster }} for cluster {{ . }}{{ end }}. Run `witnessctl status` for the next steps."
          runbook_url: https://witness.example.com:8443/v1/runbooks/{{ $labels.kind }}
      - alert: QuorateWarning
        expr: kind:quorate_condition:current{severity="warning"} unless on (job) kind:quorate_condition:current{kind=~"site-down|no-quorum"}
        for: 2m
        keep_firing_for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Quorate reports a warning: {{ $labels.kind }}."
          description: "The condition {{ $labels.kind }} is active{{ with $labels.cluster }} for cluster {{ . }}{{ end }}. Run `witnessctl status` for the next steps."
          runbook_url: https://witness.example.com:8443/v1/runbooks/{{ $labels.kind }}
