endpoints:
- {name: shop-sql, driver: postgres, cluster: shop, settings: {database: postgres, address: "FRONT:6432"}}
- {name: shop-pool, driver: pgbouncer, cluster: shop, settings: {address: "FRONT:6432", database: postgres, user: postgres, dns_wait: 1s}}
- {name: billing-sql, driver: postgres, cluster: billing, settings: {database: postgres, address: "FRONT:5432"}}
- {name: billing-front, driver: haproxy, cluster: billing, settings: {address: "FRONT:9999", backend: billing, drain_timeout: 200ms}}
- {name: web-tcp, driver: tcp, cluster: labcluster, settings: {address: "10.77.0.100:80"}}
- {name: chat, driver: webhook, settings: {url: "http://FRONT:8000/"}}
plans:
- name: there-and-back
  clusters: [shop, billing, labcluster]
  steps:
  - {id: tell, kind: notify, endpoint: chat, message: it begins}
  - {id: check-shop, kind: check, cluster: shop}
  - {id: check-billing, kind: check, cluster: billing, needs: [tell]}
  - {id: check-web, kind: check, cluster: labcluster, needs: [tell]}
  - {id: check-agent, kind: check, cluster: labcluster, checks: [agent], timeout: 2m, needs: [tell]}
  - {id: lower, kind: dns, cluster: shop, action: lower-ttl, needs: [check-shop, check-billing, check-web, check-agent]}

  - {id: drain-shop, kind: drain, cluster: shop, endpoint: shop-pool, action: begin}
  - {id: move-shop, kind: switchover, cluster: shop}
  - {id: serves-shop, kind: wait, cluster: shop, until: writable}
  - {id: resume-shop, kind: drain, cluster: shop, endpoint: shop-pool, action: end}
  - {id: cost-shop, kind: verify, cluster: shop, checks: [loss, timeline]}
  - {id: drain-billing, kind: drain, cluster: billing, endpoint: billing-front, action: begin, needs: [lower]}
  - {id: move-billing, kind: switchover, cluster: billing}
  - {id: serves-billing, kind: wait, cluster: billing, until: writable}
  - {id: resume-billing, kind: drain, cluster: billing, endpoint: billing-front, action: end}
  - {id: cost-billing, kind: verify, cluster: billing, checks: [loss, timeline]}
  - {id: move-web, kind: switchover, cluster: labcluster, needs: [resume-shop]}
  - {id: cost-web, kind: verify, cluster: labcluster, checks: [loss]}
  - {id: warm, kind: hook, cluster: labcluster, command: warm, needs: [move-web]}
  - {id: spare-off, kind: fence, host: spare, action: "off", needs: [cost-billing]}
  - {id: spare-on, kind: fence, host: spare, action: "on"}

  - {id: gate, kind: approve, approvers: [approver], needs: [cost-shop, cost-web, warm, spare-on]}

  - {id: standby-shop, kind: wait, cluster: shop, until: rejoined}
  - {id: back-drain-shop, kind: drain, cluster: shop, endpoint: shop-pool, action: begin}
  - {id: back-move-shop, kind: switchover, cluster: shop, to: origin}
  - {id: back-serves-shop, kind: wait, cluster: shop, until: writable}
  - {id: back-resume-shop, kind: drain, cluster: shop, endpoint: shop-pool, action: end}
  - {id: back-cost-shop, kind: verify, cluster: shop, checks: [loss, timeline]}
  - {id: standby-billing, kind: wait, cluster: billing, until: rejoined, needs: [gate]}
  - {id: back-drain-billing, kind: drain, cluster: billing, endpoint: billing-front, action: begin}
  - {id: back-move-billing, kind: switchover, cluster: billing, to: origin}
  - {id: back-serves-billing, kind: wait, cluster: billing, until: writable}
  - {id: back-resume-billing, kind: drain, cluster: billing, endpoint: billing-front, action: end}
  - {id: back-cost-billing, kind: verify, cluster: billing, checks: [loss, timeline]}
  - {id: back-move-web, kind: switchover, cluster: labcluster, to: origin, needs: [back-resume-shop]}
  - {id: back-cost-web, kind: verify, cluster: labcluster, checks: [loss]}
  - {id: raise, kind: dns, cluster: shop, action: restore-ttl, needs: [back-cost-shop, back-cost-billing, back-cost-web]}
  - {id: done, kind: hook, endpoint: chat}
