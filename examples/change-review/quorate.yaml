change_review:
  ticket: required
  approval: two-person
  approval_timeout: 24h
freezes:
  - {name: year-end, during: ["2040-12-20..2041-01-05"], reason: Annual closing}
