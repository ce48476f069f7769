# These changes remove the ten risks that are marked in quorate.yaml.
witnesses:
  - {name: w2, site: utrecht, power_feed: utr-b, uplink: carrier-two}

third_parties:
  - {name: cloud-sso, kind: identity, rto: 2m}
  - {name: office-dns, kind: dns, rto: 5m}

hosts:
  - {name: ledger-2, site: utrecht, addresses: [10.0.0.42], power_feeds: [utr-a, utr-b], uplinks: [utr-sw1, utr-sw2]}
  - {name: inventory-2, site: utrecht, addresses: [10.0.0.72], power_feeds: [utr-a, utr-b], uplinks: [utr-sw1, utr-sw2]}
  - {name: shipping-2, site: amsterdam, addresses: [10.0.0.82], power_feeds: [ams-a, ams-b], uplinks: [ams-sw1, ams-sw2]}
  - {name: billing-2, site: amsterdam, addresses: [10.0.0.112], power_feeds: [ams-a, ams-b], uplinks: [ams-sw1, ams-sw2]}
  - {name: crm-2, site: utrecht, addresses: [10.0.0.122], power_feeds: [utr-a, utr-b], uplinks: [utr-sw1, utr-sw2], hypervisor: kvm9}
  - {name: wiki-2, site: amsterdam, addresses: [10.0.0.162], power_feeds: [ams-a, ams-b], uplinks: [ams-sw1, ams-sw2]}

clusters:
  - {name: wiki, kind: patroni, fencing: self, members: [{name: a, host: wiki-1}, {name: b, host: wiki-2}]}

services:
  - {name: tax-rates, tier: silver, depends_on: [cluster:content]}
