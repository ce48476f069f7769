plans:
  - name: patch-day
    clusters: [demo]
    steps:
      - {id: away, kind: switchover, cluster: demo, on_failure: rollback}
      - {id: patched, kind: approve, message: db1 is patched, timeout: 4h}
      - {id: home, kind: switchover, cluster: demo, to: origin}
freezes:
  - {name: ever, during: ["2020-01-01..2099-12-31"], reason: the sale}
rules:
  - {name: close, clusters: [demo], precondition: low-lag, max_lag: 1000}
