# An example company with 40 services, 3 sites and 15 risks. Do not apply it to an existing cluster.
#
# Comments mark the ten risks that this file causes. repairs.yaml removes them. The other five
# risks are observed in the running systems:
#   - payments replicates asynchronously. All other clusters replicate synchronously.
#   - The newest backup of catalog is three days old.
#   - The drill restore-hr has never run.
#   - The drill switchover-accounts has never run.
#   - orders has a logical replication slot that is not copied to the replica.
sites: [{name: amsterdam}, {name: utrecht}, {name: toronto}]

witnesses:
  # Risk: two of the three witnesses depend on one carrier.
  - {name: w1, site: amsterdam, power_feed: ams-b, uplink: carrier-one}
  - {name: w2, site: utrecht, power_feed: utr-b, uplink: carrier-one}
  - {name: w3, site: toronto, power_feed: tor-a, uplink: carrier-three}

tiers:
  - {name: gold, rto: 2m, rpo: 0s, max_backup_age: 24h, max_commit_delay: 20ms}
  - {name: regulated, rto: 15m, rpo: 0s, max_backup_age: 24h, max_commit_delay: 50ms, drill_interval: 90d}
  - {name: silver, rto: 30m, rpo: 5m, max_backup_age: 24h, max_commit_delay: 50ms}
  - {name: bronze, rto: 8h, rpo: 24h, max_commit_delay: 50ms}

third_parties:
  # Risk: the identity provider may take longer to recover than its dependents.
  - {name: cloud-sso, kind: identity, rto: 4h}
  - {name: office-dns, kind: dns}
  - {name: card-gateway, kind: payment, rto: 1m}
  - {name: mail-relay, kind: other, rto: 30m}

hosts:
  - {name: orders-1, site: amsterdam, addresses: [10.0.0.11], power_feeds: [ams-a, ams-b], uplinks: [ams-sw1, ams-sw2]}
  - {name: orders-2, site: utrecht, addresses: [10.0.0.12], power_feeds: [utr-a, utr-b], uplinks: [utr-sw1, utr-sw2]}
  - {name: payments-1, site: utrecht, addresses: [10.0.0.21], power_feeds: [utr-a, utr-b], uplinks: [utr-sw1, utr-sw2]}
  - {name: payments-2, site: amsterdam, addresses: [10.0.0.22], power_feeds: [ams-a, ams-b], uplinks: [ams-sw1, ams-sw2]}
  - {name: users-1, site: amsterdam, addresses: [10.0.0.31], power_feeds: [ams-a, ams-b], uplinks: [ams-sw1, ams-sw2]}
  - {name: users-2, site: utrecht, addresses: [10.0.0.32], power_feeds: [utr-a, utr-b], uplinks: [utr-sw1, utr-sw2]}
  - {name: accounts-1, site: amsterdam, addresses: [10.0.0.51], power_feeds: [ams-a, ams-b], uplinks: [ams-sw1, ams-sw2]}
  - {name: accounts-2, site: utrecht, addresses: [10.0.0.52], power_feeds: [utr-a, utr-b], uplinks: [utr-sw1, utr-sw2]}
  - {name: audit-1, site: utrecht, addresses: [10.0.0.61], power_feeds: [utr-a, utr-b], uplinks: [utr-sw1, utr-sw2]}
  - {name: audit-2, site: amsterdam, addresses: [10.0.0.62], power_feeds: [ams-a, ams-b], uplinks: [ams-sw1, ams-sw2]}
  - {name: catalog-1, site: amsterdam, addresses: [10.0.0.91], power_feeds: [ams-a, ams-b], uplinks: [ams-sw1, ams-sw2]}
  - {name: catalog-2, site: utrecht, addresses: [10.0.0.92], power_feeds: [utr-a, utr-b], uplinks: [utr-sw1, utr-sw2]}
  - {name: content-1, site: amsterdam, addresses: [10.0.0.131], power_feeds: [ams-a], uplinks: [ams-sw1, ams-sw2], hypervisor: kvm4}
  - {name: content-2, site: utrecht, addresses: [10.0.0.132], power_feeds: [utr-a, utr-b], uplinks: [utr-sw7], hypervisor: kvm9}
  - {name: analytics-1, site: utrecht, addresses: [10.0.0.141], power_feeds: [utr-a, utr-b], uplinks: [utr-sw1, utr-sw2]}
  - {name: analytics-2, site: amsterdam, addresses: [10.0.0.142], power_feeds: [ams-a, ams-b], uplinks: [ams-sw1, ams-sw2]}
  - {name: hr-1, site: amsterdam, addresses: [10.0.0.151], power_feeds: [ams-a, ams-b], uplinks: [ams-sw1, ams-sw2]}
  - {name: hr-2, site: utrecht, addresses: [10.0.0.152], power_feeds: [utr-a, utr-b], uplinks: [utr-sw1, utr-sw2]}
  # Risk: the synchronous standby is on another continent.
  - {name: ledger-1, site: amsterdam, addresses: [10.0.0.41], power_feeds: [ams-a, ams-b], uplinks: [ams-sw1, ams-sw2]}
  - {name: ledger-2, site: toronto, addresses: [10.0.0.42], power_feeds: [tor-a, tor-b], uplinks: [tor-sw1, tor-sw2]}
  # Risk: both hosts depend on one power feed.
  - {name: inventory-1, site: amsterdam, addresses: [10.0.0.71], power_feeds: [ams-a], uplinks: [ams-sw1, ams-sw2]}
  - {name: inventory-2, site: amsterdam, addresses: [10.0.0.72], power_feeds: [ams-a], uplinks: [ams-sw1, ams-sw2]}
  # Risk: both hosts depend on one switch.
  - {name: shipping-1, site: utrecht, addresses: [10.0.0.81], power_feeds: [utr-a, utr-b], uplinks: [utr-sw7]}
  - {name: shipping-2, site: utrecht, addresses: [10.0.0.82], power_feeds: [utr-a, utr-b], uplinks: [utr-sw7]}
  # Risk: both hosts depend on a resolver whose recovery time is unknown.
  - {name: search-1, site: amsterdam, addresses: [10.0.0.101], power_feeds: [ams-a, ams-b], uplinks: [ams-sw1, ams-sw2], depends_on: [third-party:office-dns]}
  - {name: search-2, site: utrecht, addresses: [10.0.0.102], power_feeds: [utr-a, utr-b], uplinks: [utr-sw1, utr-sw2], depends_on: [third-party:office-dns]}
  # Risk: both hosts are at one site.
  - {name: billing-1, site: utrecht, addresses: [10.0.0.111], power_feeds: [utr-a, utr-b], uplinks: [utr-sw1, utr-sw2]}
  - {name: billing-2, site: utrecht, addresses: [10.0.0.112], power_feeds: [utr-a, utr-b], uplinks: [utr-sw1, utr-sw2]}
  # Risk: both VMs run on one hypervisor.
  - {name: crm-1, site: amsterdam, addresses: [10.0.0.121], power_feeds: [ams-a, ams-b], uplinks: [ams-sw1, ams-sw2], hypervisor: kvm4}
  - {name: crm-2, site: amsterdam, addresses: [10.0.0.122], power_feeds: [ams-a, ams-b], uplinks: [ams-sw1, ams-sw2], hypervisor: kvm4}
  # Risk: the cluster has only this host.
  - {name: wiki-1, site: utrecht, addresses: [10.0.0.161], power_feeds: [utr-a, utr-b], uplinks: [utr-sw1, utr-sw2]}

clusters:
  - {name: orders, kind: patroni, fencing: self, members: [{name: a, host: orders-1}, {name: b, host: orders-2}]}
  - {name: payments, kind: patroni, fencing: self, members: [{name: a, host: payments-1}, {name: b, host: payments-2}]}
  - {name: users, kind: patroni, fencing: self, members: [{name: a, host: users-1}, {name: b, host: users-2}]}
  - {name: ledger, kind: patroni, fencing: self, members: [{name: a, host: ledger-1}, {name: b, host: ledger-2}]}
  - {name: accounts, kind: patroni, fencing: self, members: [{name: a, host: accounts-1}, {name: b, host: accounts-2}]}
  - {name: audit, kind: patroni, fencing: self, members: [{name: a, host: audit-1}, {name: b, host: audit-2}]}
  - {name: inventory, kind: patroni, fencing: self, members: [{name: a, host: inventory-1}, {name: b, host: inventory-2}]}
  - {name: shipping, kind: patroni, fencing: self, members: [{name: a, host: shipping-1}, {name: b, host: shipping-2}]}
  - {name: catalog, kind: patroni, fencing: self, members: [{name: a, host: catalog-1}, {name: b, host: catalog-2}]}
  - {name: search, kind: patroni, fencing: self, members: [{name: a, host: search-1}, {name: b, host: search-2}]}
  - {name: billing, kind: patroni, fencing: self, members: [{name: a, host: billing-1}, {name: b, host: billing-2}]}
  - {name: crm, kind: patroni, fencing: self, members: [{name: a, host: crm-1}, {name: b, host: crm-2}]}
  - {name: content, kind: patroni, fencing: self, members: [{name: a, host: content-1}, {name: b, host: content-2}]}
  - {name: analytics, kind: patroni, fencing: self, members: [{name: a, host: analytics-1}, {name: b, host: analytics-2}]}
  - {name: hr, kind: patroni, fencing: self, members: [{name: a, host: hr-1}, {name: b, host: hr-2}]}
  - {name: wiki, kind: patroni, fencing: self, members: [{name: a, host: wiki-1}]}

services:
  - {name: login, tier: gold, depends_on: [cluster:users, third-party:cloud-sso], impact: {cost_per_hour: 20000, currency: EUR}}
  - {name: checkout, tier: gold, depends_on: [cluster:orders, service:login, service:card-payments, service:stock], impact: {cost_per_hour: 50000, currency: EUR}}
  - {name: card-payments, tier: gold, depends_on: [cluster:payments, third-party:card-gateway], impact: {cost_per_hour: 30000, currency: EUR}}
  - {name: refunds, tier: gold, depends_on: [cluster:payments, service:card-payments], impact: {cost_per_hour: 2000, currency: EUR}}
  - {name: cart, tier: gold, depends_on: [cluster:orders, service:product-pages], impact: {cost_per_hour: 10000, currency: EUR}}
  - {name: order-history, tier: gold, depends_on: [cluster:orders], impact: {cost_per_hour: 1000, currency: EUR}}
  - {name: stock, tier: gold, depends_on: [cluster:inventory], impact: {cost_per_hour: 8000, currency: EUR}}
  - {name: product-pages, tier: gold, depends_on: [cluster:catalog, cluster:content], impact: {cost_per_hour: 15000, currency: EUR}}
  - {name: mobile-api, tier: gold, depends_on: [service:login, service:cart], impact: {cost_per_hour: 12000, currency: EUR}}
  - {name: customer-profile, tier: gold, depends_on: [cluster:users], impact: {cost_per_hour: 500, currency: EUR}}
  - {name: general-ledger, tier: gold, depends_on: [cluster:ledger], impact: {cost_per_hour: 5000, currency: EUR}}
  - {name: statements, tier: regulated, depends_on: [cluster:accounts], impact: {cost_per_hour: 3000, currency: EUR}}
  - {name: audit-trail, tier: regulated, depends_on: [cluster:audit]}
  - {name: fraud-reports, tier: regulated, depends_on: [cluster:audit]}
  - {name: invoicing, tier: silver, depends_on: [cluster:billing, service:tax-rates], impact: {cost_per_hour: 4000, currency: EUR}}
  - {name: reminders, tier: silver, depends_on: [cluster:billing, third-party:mail-relay], impact: {cost_per_hour: 200, currency: EUR}}
  - {name: shipping-labels, tier: silver, depends_on: [cluster:shipping], impact: {cost_per_hour: 6000, currency: EUR}}
  - {name: parcel-tracking, tier: silver, depends_on: [cluster:shipping, service:order-history], impact: {cost_per_hour: 1500, currency: EUR}}
  - {name: returns, tier: silver, depends_on: [cluster:orders, service:shipping-labels], impact: {cost_per_hour: 800, currency: EUR}}
  - {name: site-search, tier: silver, depends_on: [cluster:search], impact: {cost_per_hour: 3000, currency: EUR}}
  - {name: recommendations, tier: silver, depends_on: [cluster:analytics, service:product-pages], impact: {cost_per_hour: 2500, currency: EUR}}
  - {name: support-desk, tier: silver, depends_on: [cluster:crm, service:customer-profile], impact: {cost_per_hour: 1000, currency: EUR}}
  - {name: loyalty, tier: silver, depends_on: [cluster:users], impact: {cost_per_hour: 700, currency: EUR}}
  - {name: gift-cards, tier: silver, depends_on: [cluster:orders], impact: {cost_per_hour: 900, currency: EUR}}
  - {name: price-updates, tier: silver, depends_on: [cluster:catalog], impact: {cost_per_hour: 600, currency: EUR}}
  - {name: supplier-portal, tier: silver, depends_on: [cluster:inventory], impact: {cost_per_hour: 400, currency: EUR}}
  - {name: reviews, tier: silver, depends_on: [cluster:content]}
  # Risk: invoicing has a shorter RTO than this dependency.
  - {name: tax-rates, tier: bronze, depends_on: [cluster:content]}
  - {name: payroll, tier: bronze, depends_on: [cluster:hr], impact: {cost_per_hour: 300, currency: EUR}}
  - {name: recruiting, tier: bronze, depends_on: [cluster:hr]}
  - {name: time-tracking, tier: bronze, depends_on: [cluster:hr]}
  - {name: intranet, tier: bronze, depends_on: [cluster:wiki]}
  - {name: handbook, tier: bronze, depends_on: [service:intranet]}
  - {name: sales-reports, tier: bronze, depends_on: [cluster:analytics], impact: {cost_per_hour: 100, currency: EUR}}
  - {name: forecasting, tier: bronze, depends_on: [cluster:analytics, service:sales-reports]}
  - {name: newsletter, tier: bronze, depends_on: [cluster:crm, third-party:mail-relay]}
  - {name: blog, tier: bronze, depends_on: [cluster:content]}
  - {name: campaigns, tier: bronze, depends_on: [cluster:crm, service:newsletter]}
  - {name: data-export, tier: bronze, depends_on: [cluster:analytics]}
  - {name: sandbox, tier: bronze, depends_on: [cluster:content], environment: non-production}

drills:
  - {name: restore-orders, kind: restore, cluster: orders, host: orders-1}
  - {name: restore-payments, kind: restore, cluster: payments, host: payments-1}
  - {name: restore-users, kind: restore, cluster: users, host: users-1}
  - {name: restore-ledger, kind: restore, cluster: ledger, host: ledger-1}
  - {name: restore-accounts, kind: restore, cluster: accounts, host: accounts-1}
  - {name: restore-audit, kind: restore, cluster: audit, host: audit-1}
  - {name: restore-inventory, kind: restore, cluster: inventory, host: inventory-1}
  - {name: restore-shipping, kind: restore, cluster: shipping, host: shipping-1}
  - {name: restore-catalog, kind: restore, cluster: catalog, host: catalog-1}
  - {name: restore-search, kind: restore, cluster: search, host: search-1}
  - {name: restore-billing, kind: restore, cluster: billing, host: billing-1}
  - {name: restore-crm, kind: restore, cluster: crm, host: crm-1}
  - {name: restore-content, kind: restore, cluster: content, host: content-1}
  - {name: restore-analytics, kind: restore, cluster: analytics, host: analytics-1}
  - {name: restore-hr, kind: restore, cluster: hr, host: hr-1}
  - {name: restore-wiki, kind: restore, cluster: wiki, host: wiki-1}
  - {name: switchover-accounts, kind: switchover, cluster: accounts}
  - {name: switchover-audit, kind: switchover, cluster: audit}
