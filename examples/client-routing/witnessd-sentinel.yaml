name: w1
cluster: quorate
site: north
data_dir: /var/lib/quorate
peers: {w1: "10.0.1.11:7400"}
peer: {listen: "10.0.1.11:7400", advertise: "10.0.1.11:7400", gossip: "10.0.1.11:7401"}
http: {listen: "10.0.1.11:8080", advertise: "https://10.0.1.11:8080"}
plaintext_ports: [sentinel]
sentinel: {listen: "10.0.1.11:26379", anonymous: true}
