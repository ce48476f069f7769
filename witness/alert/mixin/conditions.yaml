# The table of conditions as alerts; docs/metrics.md. It needs rules.yaml.
# Leave it out if the witnesses have a receiver that pages: they tell the same, sooner, and you would be told twice.
groups:
  - name: quorate-conditions
    rules:
      - alert: QuorateNoQuorum
        expr: min by (job) (quorate_health) == 7
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: The witnesses have no majority.
          description: Nothing is decided, so nothing fails over. `witnessctl status` names the witnesses that are missing.
          runbook_url: https://witness.example.com:8443/v1/runbooks/no-quorum
      - alert: QuorateCritical
        # QuorateNoQuorum reports a lost quorum.
        expr: kind:quorate_condition:current{severity="critical", kind!="no-quorum"}
        for: 30s
        keep_firing_for: 1m # an election ends nothing
        labels: {severity: critical}
        annotations:
          summary: "Quorate needs a person now: {{ $labels.kind }}."
          description: "The condition {{ $labels.kind }} holds{{ with $labels.cluster }} for cluster {{ . }}{{ end }}. `witnessctl status` says what to do."
          runbook_url: https://witness.example.com:8443/v1/runbooks/{{ $labels.kind }}
      - alert: QuorateWarning
        expr: kind:quorate_condition:current{severity="warning"} unless on (job) kind:quorate_condition:current{kind=~"site-lost|no-quorum"}
        for: 2m
        keep_firing_for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Quorate needs a look: {{ $labels.kind }}."
          description: "The condition {{ $labels.kind }} holds{{ with $labels.cluster }} for cluster {{ . }}{{ end }}. `witnessctl status` says what to do."
          runbook_url: https://witness.example.com:8443/v1/runbooks/{{ $labels.kind }}
