# Example configuration of a witness without TLS. `witnessctl init` creates a configuration with TLS.
# To use this file, copy it to /etc/quorate/witnessd.yaml.
name: w1                         # The name is permanent. Never reuse it after the witness has lost its disk.
site: north
data_dir: /var/lib/quorate
peers: {w1: 10.0.1.11:7400, w2: 10.0.2.11:7400, w3: 10.0.3.11:7400}
peer: {listen: 10.0.1.11:7400}
etcd: {listen: 10.0.1.11:2379}
dns:  {listen: 10.0.1.11:53}
http: {listen: 10.0.1.11:8080}
plaintext_ports: [peer, http, etcd]  # Unencrypted. Any client that reaches these ports has full access.
