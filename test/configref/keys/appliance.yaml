# Descriptions for the configuration reference. The type description in keys_test.go explains the fields.
# After a change, run: go test ./test/configref -update
- key: name
  text: The name of the witness. It cannot be changed later.
  typical: true
  example: w2
- key: site
  text: The site of the witness.
  typical: true
  example: south
- key: join
  text: The join token from `witnessctl witness invite`. If you set this key, also set `name`.
  example: TOKEN
- key: interface
  text: The name or MAC address of the network interface.
  default_text: the first network interface with a link
  example: eth1
- key: bond
  text: The network interfaces of an active-backup bond. It cannot be combined with `interface`.
  example: [eth0, eth1]
- key: vlan
  text: The VLAN ID, from 1 to 4094.
  example: 20
- key: address
  text: The static IPv4 or IPv6 addresses, each with its prefix length.
  typical: true
  default_text: DHCP
  example: [10.0.2.11/24]
- key: gateway
  text: The default gateways. This key requires `address`.
  typical: true
  default_text: from DHCP
  example: [10.0.2.1]
- key: dns
  text: The IP addresses of the DNS resolvers.
  default_text: from DHCP
  example: [10.0.2.1]
- key: ntp
  text: The time servers.
  default_text: from DHCP, or `pool.ntp.org`
  example: [ntp1.example.org]
- key: anycast
  text: The anycast addresses at which the witnesses answer DNS queries. Copy them from `bgp.dns_anycast` in `quorate.yaml`. The appliance assigns them to its loopback interface.
  example: [10.100.0.53]
- key: unhealthy_timeout
  text: How long the witness can be unhealthy before the machine reboots. The minimum is 1m. The timeout doubles after each reboot that leaves the witness unhealthy.
  default: 5m
  example: 10m
- key: syslog
  text: A syslog server that receives the console log, as a protocol (`udp`, `tcp` or `tls`) and an address. For `tls`, append the SHA-256 fingerprint of the server's certificate or of its CA.
  example: udp 10.0.1.5
