tiers:
  - name: gold
    rto: 1m
    rpo: 1s
    approval: overrides
    alert_severity: critical
    drill_interval: 90d
    max_backup_age: 24h
    backup_retention: 35d

third_parties:
  - {name: sso, kind: identity, rto: 4h, contact: support@example.com}

services:
  - name: catalog
    tier: gold
    depends_on: [cluster:demo]
  - name: checkout
    owner: payments-team
    tier: gold
    depends_on: [cluster:demo, service:catalog, third-party:sso]
    rpo: 0s
    availability_target: 99.95
    objectives_agreed: {by: Head of Payments, on: 2026-11-02}
    impact:
      cost_per_hour: 50000
      currency: EUR
      operational: Customers cannot pay.
      regulatory: A major incident must be reported to the regulator.
    outage_declared_by: [alice, bob]
    escalation:
      - {contact: Payments on-call, after: 0s}
      - {contact: Head of Payments, after: 30m}
