change_review:
  ticket: required
  approval: two-person
  approval_timeout: 24h
freezes:
  - {name: year-end, during: ["2026-12-20..2027-01-05"], reason: Annual closing}
