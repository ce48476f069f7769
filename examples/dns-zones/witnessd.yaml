name: w1
site: north
data_dir: /var/lib/quorate
peers: {w1: 10.0.1.11:7400}
peer: {listen: 10.0.1.11:7400, gossip: 10.0.1.11:7401}
etcd: {listen: 10.0.1.11:2379}
http: {listen: 10.0.1.11:8080}
dns:
  listen: 10.0.1.11:53
  transfer:
    keys: [{name: xfr.db.example.org, algorithm: hmac-sha256, secret: "c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0"}]
    notify: [{address: "10.0.9.53:53", key: xfr.db.example.org}]
  update:
    keys: [{name: acme.db.example.org, secret: "YW5vdGhlciBzZWNyZXQgZm9yIEFDTUUu", zones: [db.example.org]}]
