tiers:
  - name: gold
    approval: two-person
    approval_timeout: 15m
