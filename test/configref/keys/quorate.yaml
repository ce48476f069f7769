# Descriptions for the configuration reference. The type description in keys_test.go explains the fields.
# After a change, run: go test ./test/configref -update
- key: format
  text: The version of the file format. The only version is 1. A file with another version is rejected.
  example: 1

- key: sites
  text: Locations that can fail as a whole, such as data centers or availability zones.
- key: sites[].name
  text: The name of the site.
  required: true
  example: north
- key: sites[].region
  text: A label for the region of the site. It is informational only.
  example: eu-west
- key: sites[].jurisdiction
  text: "The legal jurisdiction of the site. A service's `residency` setting lists the jurisdictions in which its data may be stored. If a client's site has no healthy server, a DNS pool with `routing_policy: network` sends the client to another site in the same jurisdiction."
  example: EU
- key: sites[].egress_price
  text: The price of the data that this site sends to other sites. `witnessctl cluster traffic` uses it to show the cost of replication.
- key: sites[].egress_price.per_gib
  text: The price of one GiB.
  required: true
  example: 0.02
- key: sites[].egress_price.currency
  text: The ISO 4217 code of the currency.
  required: true
  example: EUR
- key: sites[].networks
  text: "The networks of the clients at this site. DNS pools with `routing_policy: network` send these clients to the servers at this site."
  example: [10.0.1.0/24]

- key: witnesses
  text: The location and dependencies of each witness. Quorate uses this information to assess site failures and to warn about single points of failure. Editing this list does not add or remove witnesses.
- key: witnesses[].name
  text: The name of the witness, as in its `witnessd.yaml`.
  required: true
  example: w1
- key: witnesses[].site
  text: The site of the witness.
  typical: true
  default_text: "`site` in `witnessd.yaml`"
  example: north
- key: witnesses[].powered_by
  text: The fence devices, such as PDU outlets, that supply this witness with power. Fencing a host with such a device would also power off the witness.
  example: [pdu-a]
- key: witnesses[].uplink
  text: A label for the network link or provider that connects this witness to the other witnesses.
  example: carrier-a
- key: witnesses[].hypervisor
  text: A label for the physical machine, if the witness is a VM. If a fence device reports the name of that hypervisor, Quorate uses the reported name instead.
  example: esx1
- key: witnesses[].power_feed
  text: A label for the power feed of the witness.
  example: feed-a
- key: witnesses[].depends_on
  text: The shared services that the witness needs. Quorate uses this list to warn about single points of failure. Each entry is `dns`, `identity` (an identity provider) or `ntp`. To distinguish two services of one type, append a colon and a name.
  example: ["dns:corp", ntp]

- key: hosts
  text: The machines on which cluster members run.
- key: hosts[].name
  text: The name of the host.
  required: true
  example: db1
- key: hosts[].site
  text: The site of the host.
  typical: true
  example: north
- key: hosts[].addresses
  text: The IP addresses of the host. The witnesses probe these addresses, publish them in DNS, and use them to recognize requests from this host. Two hosts cannot share an address.
  required: true
  example: [10.0.1.21]
- key: hosts[].nat_addresses
  text: The addresses or networks of NAT gateways and proxies through which the host reaches the witnesses. They are never probed or published in DNS, and hosts can share them.
  example: [192.0.2.1]
- key: hosts[].power_feeds
  text: Labels for the redundant power feeds of the host. Quorate uses these labels only to find single points of failure.
  example: [feed-a, feed-b]
- key: hosts[].uplinks
  text: Labels for the redundant network links of the host. Quorate uses these labels only to find single points of failure.
  example: [switch-a, switch-b]
- key: hosts[].hypervisor
  text: A label for the physical machine, if the host is a VM. Quorate uses this label to find single points of failure. If a witness runs on the same machine, give that witness the same label. If the host's fence device reports a hypervisor name, Quorate uses that name instead. This key also marks the host as a VM. A watchdog cannot reset a paused VM, so by default failovers do not rely on a VM's watchdog (see the cluster's `guest_watchdog`).
  example: esx1
- key: hosts[].depends_on
  text: What the host needs in order to work, such as a DNS resolver. Each entry is `third-party:NAME`, `service:NAME` or `cluster:NAME`.
  example: ["third-party:corp-dns"]
- key: hosts[].fence
  text: The fence devices (STONITH devices) that can power the host off. The devices are grouped into numbered fencing levels. Quorate tries the levels in ascending order, until one level confirms that the host is off.
  typical: true
- key: hosts[].fence[].level
  text: The fencing level, from 1 to 9. A level succeeds only if all its devices succeed. If several PDUs power the host, put them all in the same level.
  required: true
  example: 1
- key: hosts[].fence[].device
  text: The name of an entry in `devices`.
  required: true
  example: bmc-db1

- key: devices
  text: Fence devices, such as BMCs and PDU outlets. Each device powers off one host.
- key: devices[].name
  text: The name of the device.
  required: true
  example: bmc-db1
- key: devices[].driver
  text: The type of the device.
  required: true
  example: redfish
- key: devices[].site
  text: The site of the device. If that site fails, the device is assumed to be unreachable. Quorate uses this key only to predict the effect of a site failure.
  default_text: the site of the host
  example: north
- key: devices[].hypervisor
  text: Set this key if the device powers off a whole hypervisor with all its VMs, as the hypervisor's BMC does. The value is the hypervisor's name, as libvirt or Proxmox VE reports it. Quorate uses this device to fence a VM only if the hypervisor is unreachable. In the VM's `fence` list, give this device a higher `level` than the `libvirt` or `proxmox` device.
  example: pve1
- key: devices[].power_feed
  text: A label for the power feed of the device itself. It is used only to warn about single points of failure.
  example: feed-a
- key: devices[].settings
  text: The settings of the driver.
  typical: true

- key: devices[].settings(redfish)
  text: Powers a host off through its BMC with Redfish. To choose how the BMC's certificate is verified, set at most one of `cert_sha256`, `spki_sha256`, `ca_file` and `insecure`.
- key: devices[].settings(redfish).url
  text: The URL of the BMC, without a path. An `http` URL requires `insecure`.
  required: true
  example: https://db1-bmc.example.org
- key: devices[].settings(redfish).user
  text: A BMC account that has the Redfish privilege `ConfigureComponents`. The standard role `Operator` has this privilege.
  required: true
  example: fence
- key: devices[].settings(redfish).password
  text: The password of `user`.
  required: true
  example: CHANGE-ME
- key: devices[].settings(redfish).auth
  text: The login method. With `session`, the driver falls back to HTTP Basic authentication if the device allows no more sessions.
  values: [basic, session]
  default: basic
  example: session
- key: devices[].settings(redfish).system
  text: The Redfish path of the server to power off. If the BMC manages several servers, select one with `system`, `uuid`, `serial` or `hostname`.
  default_text: the only system
  example: /redfish/v1/Systems/1
- key: devices[].settings(redfish).chassis
  text: The Redfish path of the chassis to power off, if the BMC offers no `ForceOff` action for the server itself. The chassis must contain only this server.
  example: /redfish/v1/Chassis/1
- key: devices[].settings(redfish).uuid
  text: The expected system UUID of the server, in upper or lower case. If the BMC reports another UUID, the driver sends no power command.
  example: 6d0f1a3e-0000-4000-8000-5f2f6a1c9d20
- key: devices[].settings(redfish).serial
  text: The expected serial number of the server. If the BMC reports another number, the driver sends no power command. Set `serial` or `uuid`, so that a wrong address cannot power off another machine.
  typical: true
  example: CZ1234567
- key: devices[].settings(redfish).hostname
  text: The expected `HostName` of the server. If the BMC reports another name, the driver sends no power command.
  example: db1
- key: devices[].settings(redfish).cert_sha256
  text: The SHA-256 fingerprint of the server certificate to trust, in hex or base64.
  example: TwwaM6vq0cYkKJ1u7bS0Zx3mQ8nR5eHdLpVfGiAoCjE=
- key: devices[].settings(redfish).spki_sha256
  text: The SHA-256 fingerprint of the server's public key, in hex or base64. This fingerprint stays valid if the certificate is renewed with the same key.
  example: TwwaM6vq0cYkKJ1u7bS0Zx3mQ8nR5eHdLpVfGiAoCjE=
- key: devices[].settings(redfish).ca_file
  text: A PEM file with the CAs to trust. The file must exist on every witness.
  default_text: the system's CAs
  example: /etc/quorate/internal-ca.pem
- key: devices[].settings(redfish).insecure
  text: Accepts any certificate, and allows `http`. An attacker on the network can then read the password and fake a power-off, which can cause split-brain.
  example: true
- key: devices[].settings(redfish).dial_timeout
  text: The timeout for the TCP connection.
  default: 2s
  example: 5s
- key: devices[].settings(redfish).call_timeout
  text: The timeout for one request and its response.
  default: 5s
  example: 10s
- key: devices[].settings(redfish).name
  text: The name under which the device appears in the result of a power-off.
  default_text: the name of the device in the configuration
  example: rack4-db1

- key: devices[].settings(redfish-outlet)
  text: Switches off the outlets of a PDU with Redfish. Select the outlets with either `outlets` or `group`. To choose how the PDU's certificate is verified, set at most one of `cert_sha256`, `spki_sha256`, `ca_file` and `insecure`.
- key: devices[].settings(redfish-outlet).url
  text: The URL of the PDU, without a path. An `http` URL requires `insecure`.
  required: true
  example: https://pdu-a.example.org
- key: devices[].settings(redfish-outlet).user
  text: An account that can switch the outlets.
  required: true
  example: fence
- key: devices[].settings(redfish-outlet).password
  like: devices[].settings(redfish).password
- key: devices[].settings(redfish-outlet).auth
  like: devices[].settings(redfish).auth
- key: devices[].settings(redfish-outlet).outlets
  text: The IDs or paths of up to 8 outlets, separated by commas. List every outlet of this PDU that powers the host, because an outlet that you omit keeps the host running.
  typical: true
  example: "A1,A3"
- key: devices[].settings(redfish-outlet).group
  text: The ID or path of an outlet group with fewer than 8 outlets.
  example: db1
- key: devices[].settings(redfish-outlet).pdu
  text: The ID or path of the PDU. Set it if several PDUs share one `url`. You can omit it if `outlets` contains paths instead of IDs.
  default_text: the only rack PDU
  example: rack4
- key: devices[].settings(redfish-outlet).serial
  text: The expected serial number of the PDU. If the PDU reports another number, the driver sends no power command.
  typical: true
  example: PDU12345
- key: devices[].settings(redfish-outlet).cert_sha256
  like: devices[].settings(redfish).cert_sha256
- key: devices[].settings(redfish-outlet).spki_sha256
  like: devices[].settings(redfish).spki_sha256
- key: devices[].settings(redfish-outlet).ca_file
  like: devices[].settings(redfish).ca_file
- key: devices[].settings(redfish-outlet).insecure
  like: devices[].settings(redfish).insecure
- key: devices[].settings(redfish-outlet).dial_timeout
  like: devices[].settings(redfish).dial_timeout
- key: devices[].settings(redfish-outlet).call_timeout
  like: devices[].settings(redfish).call_timeout
- key: devices[].settings(redfish-outlet).name
  like: devices[].settings(redfish).name

- key: devices[].settings(ipmi)
  text: Powers a host off through its BMC with IPMI 2.0 over LAN.
- key: devices[].settings(ipmi).address
  text: The address of the BMC, as `HOST` or `HOST:PORT`. The default port is UDP 623.
  required: true
  example: db1-bmc.example.org
- key: devices[].settings(ipmi).user
  text: A BMC account that has the privilege level `operator` on the LAN channel. The user name can have up to 16 bytes.
  required: true
  example: fence
- key: devices[].settings(ipmi).password
  text: The password of `user`. It can have up to 20 bytes.
  required: true
  example: CHANGE-ME
- key: devices[].settings(ipmi).guid
  text: The expected GUID of the machine, as shown by `ipmitool mc guid`. Set it so that a wrong address cannot power off another machine.
  typical: true
  example: 33221100-5544-7766-8899-aabbccddeeff
- key: devices[].settings(ipmi).cipher_suites
  text: The cipher suites to try, in order and separated by commas. Only 17 (SHA-256) and 3 (SHA-1) are allowed.
  default: "17,3"
  example: "3"
- key: devices[].settings(ipmi).privilege
  text: The privilege level that the session requests.
  values: [operator, administrator]
  default: operator
  example: administrator
- key: devices[].settings(ipmi).resend_interval
  text: How long the driver waits for a response before it retries a request. It retries only once.
  default: 1.5s
  example: 3s
- key: devices[].settings(ipmi).call_timeout
  text: The timeout for one request, including the retry.
  default: 5s
  example: 10s
- key: devices[].settings(ipmi).name
  like: devices[].settings(redfish).name

- key: devices[].settings(libvirt)
  text: Powers off a QEMU/KVM virtual machine through libvirt.
- key: devices[].settings(libvirt).url
  text: The libvirt URI of every hypervisor on which the VM can run, separated by commas. All must use the same transport, which is `qemu+ssh`, `qemu+tls`, `qemu+tcp` or `qemu+unix`. With SSH and Unix sockets, `?socket=PATH` selects a socket other than `/run/libvirt/libvirt-sock`.
  required: true
  example: qemu+ssh://kvm1.example.org/system
- key: devices[].settings(libvirt).uuid
  text: The UUID of the VM, as shown by `virsh domuuid NAME`.
  required: true
  example: 6f1c2a9e-3b7d-4e58-9a10-5c2d8e7f4b31
- key: devices[].settings(libvirt).user
  text: The SSH account on the hypervisors. It is required for `qemu+ssh`.
  typical: true
  example: fence
- key: devices[].settings(libvirt).password
  text: The SSH password of `user`. `qemu+ssh` requires this setting or `client_key`.
  typical: true
  example: CHANGE-ME
- key: devices[].settings(libvirt).host_keys
  text: The SSH host keys of the hypervisors, one on each line, as `ssh-keyscan` prints them. They are required for `qemu+ssh`.
  typical: true
  example: kvm1.example.org ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8g
- key: devices[].settings(libvirt).client_key
  text: The private key in PEM format, without a passphrase. With SSH, this is the key of `user`. With TLS, it is the key of `client_cert`.
  example: "-----BEGIN OPENSSH PRIVATE KEY----- …"
- key: devices[].settings(libvirt).client_cert
  text: The TLS client certificate in PEM format. It is required for `qemu+tls`.
  example: "-----BEGIN CERTIFICATE----- …"
- key: devices[].settings(libvirt).ca
  text: The CA certificate that verifies the hypervisors, in PEM format. It is required for `qemu+tls`.
  example: "-----BEGIN CERTIFICATE----- …"
- key: devices[].settings(libvirt).insecure
  text: Allows `qemu+tcp`, which is neither encrypted nor authenticated. An attacker on the network path can then falsely report that the VM is off.
  example: true
- key: devices[].settings(libvirt).call_timeout
  text: How long a hypervisor may take to accept the login and to report the state of the VM.
  default: 4s
  example: 10s
- key: devices[].settings(libvirt).name
  like: devices[].settings(redfish).name

- key: devices[].settings(pdu)
  text: "Switches off the outlets of a PDU with SNMP. If your PDU is not among the values of `model`, set `model: custom` and configure the PDU's SNMP OIDs."
- key: devices[].settings(pdu).address
  text: The address of the PDU, as `HOST` or `HOST:PORT`. The default port is UDP 161.
  required: true
  example: pdu-a.example.org
- key: devices[].settings(pdu).model
  text: The product line of the PDU. If the PDU reports another model, the driver sends no power command.
  required: true
  values: [apc-cpdu, apc-epdu, apc-masterswitch, apc-masterswitch-vm, apc-msp, apc-rpdu, apc-rpdu2, aten-pe, aten-pe2, avocent-acs, avocent-pm, baytech, baytech-chained, chatsworth, cyberpower-ats, cyberpower-epdu, cyberpower-epdu2, dataprobe-iboot-pdu, dell-rpdu, eaton-epdu, eaton-nlogic, eaton-pulizzi, eaton-revelation, enlogic, gude-snmp, hpe-epdu, hpe-pdu3, ibm-ipdu, ict, ipoman, netio-snmp, panduit-g5, planet-ipdu, powertek-sps, raritan-px1, raritan-px2, rnx-updu, servertech-sentry3, servertech-sentry4, synaccess, teltronix, tripplite, tripplite-12, tripplite-lx, tripplite-lx-ats, tripplite-lx-ups, vertiv-geist, vertiv-mph, wti-power, custom]
  example: apc-rpdu2
- key: devices[].settings(pdu).outlets
  text: Up to 8 outlet numbers, separated by commas. Use the numbering of the PDU model. List every outlet of this PDU that powers the host, because an outlet that you omit keeps the host running.
  required: true
  example: "3,5"
- key: devices[].settings(pdu).sysname
  text: The expected `sysName` of the PDU. If the PDU reports another name, the driver sends no power command.
  example: pdu-a
- key: devices[].settings(pdu).version
  text: The SNMP version. Version 3 is always authenticated and encrypted.
  values: ["3", 2c, "1"]
  default: "3"
  example: 2c
- key: devices[].settings(pdu).user
  text: An SNMP user who can switch the outlets. SNMPv3 requires this setting.
  typical: true
  example: fence
- key: devices[].settings(pdu).auth_protocol
  text: The authentication protocol for SNMPv3.
  values: [SHA, SHA-224, SHA-256, SHA-384, SHA-512]
  default: SHA
  example: SHA-256
- key: devices[].settings(pdu).auth_password
  text: The authentication password, with at least 8 characters. SNMPv3 requires this setting.
  typical: true
  example: CHANGE-ME
- key: devices[].settings(pdu).priv_protocol
  text: The encryption protocol for SNMPv3. The values that end in `-C` use the Reeder (Cisco) key extension.
  values: [AES, AES-192, AES-256, AES-192-C, AES-256-C]
  default: AES
  example: AES-256
- key: devices[].settings(pdu).priv_password
  text: The encryption password, with at least 8 characters. SNMPv3 requires this setting.
  typical: true
  example: CHANGE-ME
- key: devices[].settings(pdu).context
  text: The context name for SNMPv3.
  example: rack4
- key: devices[].settings(pdu).community
  text: The write community, which SNMP versions 1 and 2c require. It is sent unencrypted, so an attacker on the network can switch every outlet.
  example: CHANGE-ME
- key: devices[].settings(pdu).timeout
  text: How long the driver waits for a response before it retries an SNMP request. The timeout for a power command is three times this value or 3 seconds, whichever is longer.
  default: 1s
  example: 3s
- key: devices[].settings(pdu).call_timeout
  text: The timeout for one status query or command, including all its requests.
  default: 5s
  example: 10s
- key: devices[].settings(pdu).confirm_off_time
  text: How long the outlets must stay off before the driver confirms the power-off. This wait applies only if the outlets were already off, or if the PDU did not respond to the command. In those cases, the PDU might be rebooting the host and about to restore power. Choose a value longer than the time for which the PDU cuts the power during a reboot.
  default_text: "`5s` if the PDU can report both its uptime and whether a command is pending, otherwise `20s`"
  example: 30s
- key: devices[].settings(pdu).object_id
  text: "For `model: custom`, the `sysObjectID` of the PDU."
  example: .1.3.6.1.4.1.99999.1
- key: devices[].settings(pdu).off_oid
  text: "For `model: custom`, the OID that switches an outlet off. The driver appends the outlet number."
  example: .1.3.6.1.4.1.99999.1.3.1.4
- key: devices[].settings(pdu).on_oid
  text: "For `model: custom`, the OID that switches an outlet on."
  default_text: the value of `off_oid`
  example: .1.3.6.1.4.1.99999.1.3.1.5
- key: devices[].settings(pdu).status_oid
  text: "For `model: custom`, the OID that reports the state of an outlet."
  example: .1.3.6.1.4.1.99999.1.3.1.3
- key: devices[].settings(pdu).off_value
  text: "For `model: custom`, the value that switches an outlet off immediately."
  example: 2
- key: devices[].settings(pdu).on_value
  text: "For `model: custom`, the value that switches an outlet on immediately."
  example: 1
- key: devices[].settings(pdu).status_off
  text: "For `model: custom`, the value of `status_oid` for an outlet that is off. A wrong value can make a running host count as fenced."
  example: 2
- key: devices[].settings(pdu).status_on
  text: "For `model: custom`, the value of `status_oid` for an outlet that is on."
  example: 1
- key: devices[].settings(pdu).only_if_oid
  text: "For `model: custom`, an OID that reports pending commands or relay failures. An outlet counts as off only if this OID returns `only_if_value`. Set this key if the PDU has such an OID."
  example: .1.3.6.1.4.1.99999.1.3.1.6
- key: devices[].settings(pdu).only_if_value
  text: "For `model: custom`, the value that `only_if_oid` must have for an outlet to count as off."
  example: 1
- key: devices[].settings(pdu).name
  like: devices[].settings(redfish).name

- key: devices[].settings(proxmox)
  text: Stops a QEMU VM through the API of Proxmox VE. To choose how the certificates of the nodes are verified, set at most one of `cert_sha256`, `ca_file` and `insecure`.
- key: devices[].settings(proxmox).url
  text: The URLs of up to 8 nodes of one Proxmox VE cluster, separated by commas. The default port is 8006.
  required: true
  example: https://pve1.example.org
- key: devices[].settings(proxmox).token_id
  text: The ID of the API token, as `USER@REALM!NAME`.
  required: true
  example: quorate@pve!fence
- key: devices[].settings(proxmox).token
  text: The secret of the API token.
  required: true
  example: CHANGE-ME
- key: devices[].settings(proxmox).vmid
  text: The number of the VM.
  required: true
  example: 101
- key: devices[].settings(proxmox).uuid
  text: The SMBIOS UUID of the VM, which `qm config VMID` shows in the line `smbios1`. If the VM has another UUID, the driver sends no power command.
  required: true
  example: 5c1f0a52-7e0b-4c55-9a41-0d6f3b8e2a17
- key: devices[].settings(proxmox).cert_sha256
  text: The SHA-256 fingerprints of the certificates of the nodes, in the order of `url` and separated by commas. If you give only one fingerprint, it applies to all nodes.
  example: 4f0c6d1e8a7b42c39d5e0f1a2b3c4d5e6f708192a3b4c5d6e7f8091a2b3c4d5e
- key: devices[].settings(proxmox).ca_file
  like: devices[].settings(redfish).ca_file
- key: devices[].settings(proxmox).insecure
  text: Accepts any certificate. An attacker on the network can then read the token and fake a power-off, which can cause split-brain.
  example: true
- key: devices[].settings(proxmox).dial_timeout
  like: devices[].settings(redfish).dial_timeout
- key: devices[].settings(proxmox).call_timeout
  like: devices[].settings(redfish).call_timeout
- key: devices[].settings(proxmox).name
  like: devices[].settings(redfish).name

- key: devices[].settings(relay)
  text: Switches off the outputs of a relay or power strip that has an HTTP API. To choose how the relay's certificate is verified, set at most one of `cert_sha256`, `ca_file` and `insecure`.
- key: devices[].settings(relay).model
  text: The type of the relay.
  required: true
  values: [shelly-gen1, shelly-gen2, tasmota, netio, gude]
  example: shelly-gen2
- key: devices[].settings(relay).url
  text: The URL of the relay, without a path. An `http` URL requires `insecure`.
  required: true
  example: https://192.0.2.17
- key: devices[].settings(relay).output
  text: Up to 8 output numbers, separated by commas. Shelly counts from 0, and the other models count from 1. List every output that powers the host.
  required: true
  example: "0"
- key: devices[].settings(relay).user
  text: The user name for the login.
  default: admin
  example: fence
- key: devices[].settings(relay).password
  text: The password of `user`. Omit it only if the relay requires no login.
  typical: true
  example: CHANGE-ME
- key: devices[].settings(relay).identity
  text: The expected MAC address or serial number of the relay. If the relay reports another value, the driver sends no power command. Set this key if the relay gets its address from DHCP.
  example: "24:A4:2C:39:11:5A"
- key: devices[].settings(relay).cert_sha256
  like: devices[].settings(redfish).cert_sha256
- key: devices[].settings(relay).ca_file
  like: devices[].settings(redfish).ca_file
- key: devices[].settings(relay).insecure
  like: devices[].settings(redfish).insecure
- key: devices[].settings(relay).dial_timeout
  like: devices[].settings(redfish).dial_timeout
- key: devices[].settings(relay).call_timeout
  like: devices[].settings(redfish).call_timeout
- key: devices[].settings(relay).name
  like: devices[].settings(redfish).name

- key: devices[].settings(agent)
  text: Runs a ClusterLabs fence agent, for example for a VM or a cloud instance. The fence agent must be installed in `/usr/sbin` on every witness.
- key: devices[].settings(agent).agent
  text: The name of the fence agent. Agents that do not power anything off, such as `fence_scsi`, are rejected.
  required: true
  example: fence_virsh
- key: devices[].settings(agent).plug
  text: Up to 8 outlets or machine names, separated by commas. The host counts as fenced only when all of them are off.
  typical: true
  example: db1
- key: devices[].settings(agent).option.NAME
  text: An option for the fence agent, such as `option.ip`, `option.username` or `option.password`. Quorate rejects any option that delays fencing, specifies a program or its arguments, or writes a file. Except for passwords, most values must be one word without quotes or shell metacharacters.
  example: hypervisor.example.org
- key: devices[].settings(agent).evidence
  text: What it proves when the fence agent reports `off`. Use `observed-off` if the fence agent reports the state of the machine itself, and `feeds-off` if it reports the state of power outlets.
  values: [observed-off, feeds-off]
  default_text: depends on the fence agent
  example: feeds-off
- key: devices[].settings(agent).parallel
  text: Switches all entries in `plug` at the same time. Do not turn this on for a device that accepts only one login at a time.
  default_text: "`true` only for SNMP fence agents"
  example: true
- key: devices[].settings(agent).status_timeout
  text: The timeout for one status query.
  default: 10s
  example: 20s
- key: devices[].settings(agent).call_timeout
  text: The timeout for one power command.
  default: 30s
  example: 1m
- key: devices[].settings(agent).attempt_timeout
  text: The timeout for a whole fencing attempt, from the first call of the fence agent until the power-off is confirmed. Even with a higher value, one attempt ends after 75 s, or after 50 s if a later fencing level can also power the host off. During an automatic failover, the witnesses always retry. A power-off that an operator requests is retried only if you set a value between `2m` and `10m`. The witnesses then retry until that time has passed.
  default: 45s
  example: 55s
- key: devices[].settings(agent).name
  like: devices[].settings(redfish).name

- key: devices[].settings(gpio)
  text: Switches a relay that is wired to the GPIO lines of one witness. Only that witness can use the device.
- key: devices[].settings(gpio).witness
  text: The witness to which the relay is wired.
  required: true
  example: w3
- key: devices[].settings(gpio).chip
  text: The label or name of the GPIO chip, as shown by `gpiodetect`.
  required: true
  example: pinctrl-bcm2711
- key: devices[].settings(gpio).line
  text: The GPIO line that drives the relay.
  required: true
  example: 17
- key: devices[].settings(gpio).off_level
  text: The level of `line` that cuts the power.
  values: [high, low]
  default: high
  example: low
- key: devices[].settings(gpio).sense_line
  text: The GPIO line that detects power on the load side of the relay. The driver reads this line to confirm the power-off.
  required: true
  example: 27
- key: devices[].settings(gpio).sense_off_level
  text: The level of `sense_line` when there is no power.
  values: [high, low]
  default: low
  example: high
- key: devices[].settings(gpio).name
  like: devices[].settings(redfish).name

- key: devices[].settings(ec2)
  text: Stops an Amazon EC2 instance without shutting down its operating system. Set either `access_key` and `secret`, or `instance_role`. The driver does not read AWS environment variables or profile files.
- key: devices[].settings(ec2).region
  text: The AWS region of the instance.
  required: true
  example: eu-west-1
- key: devices[].settings(ec2).instance_id
  text: The ID of the instance.
  required: true
  example: i-0123456789abcdef0
- key: devices[].settings(ec2).access_key
  text: The AWS access key ID.
  typical: true
  example: AKIAIOSFODNN7EXAMPLE
- key: devices[].settings(ec2).secret
  text: The AWS secret access key.
  typical: true
  example: CHANGE-ME
- key: devices[].settings(ec2).instance_role
  text: Uses the IAM role of the EC2 instance on which the witness runs, through IMDSv2. It cannot be combined with an access key, `url`, `ca_file` or `cert_sha256`.
  example: true
- key: devices[].settings(ec2).allow_instance_store_loss
  text: Allows the driver to stop an instance whose type has local disks (an instance store). Every power-off, including a test, erases those disks.
  example: true
- key: devices[].settings(ec2).url
  text: The HTTPS URL of another endpoint of Amazon EC2, such as a FIPS or VPC endpoint. Do not use another cloud's EC2-compatible API. Quorate checks its permissions by sending a stop request marked as a dry run. Another cloud may ignore that mark and really stop the instance.
  default_text: the standard endpoint of `region`
  example: https://ec2.eu-west-1.api.aws
- key: devices[].settings(ec2).ca_file
  like: devices[].settings(redfish).ca_file
- key: devices[].settings(ec2).cert_sha256
  like: devices[].settings(redfish).cert_sha256
- key: devices[].settings(ec2).name
  like: devices[].settings(redfish).name

- key: devices[].settings(vsphere)
  text: Powers off a VMware VM through vCenter or a standalone ESXi host. To choose how the server's certificate is verified, set at most one of `cert_sha256`, `spki_sha256`, `ca_file` and `insecure`.
- key: devices[].settings(vsphere).url
  text: The URL of vCenter, or of an ESXi host that no vCenter manages. An `http` URL requires `insecure`.
  required: true
  example: https://vcenter.example.org
- key: devices[].settings(vsphere).user
  text: An account with the privileges `VirtualMachine.Interact.PowerOff` and `VirtualMachine.Interact.PowerOn` on the VM, and the role Read-only on the inventory.
  required: true
  example: fence@vsphere.local
- key: devices[].settings(vsphere).password
  like: devices[].settings(redfish).password
- key: devices[].settings(vsphere).uuid
  text: The instance UUID of the VM (`config.instanceUuid`). It differs from the BIOS UUID that the guest sees.
  required: true
  example: 5012a3b4-c5d6-e7f8-0912-a3b4c5d6e7f8
- key: devices[].settings(vsphere).cert_sha256
  like: devices[].settings(redfish).cert_sha256
- key: devices[].settings(vsphere).spki_sha256
  like: devices[].settings(redfish).spki_sha256
- key: devices[].settings(vsphere).ca_file
  like: devices[].settings(redfish).ca_file
- key: devices[].settings(vsphere).insecure
  like: devices[].settings(redfish).insecure
- key: devices[].settings(vsphere).call_timeout
  text: The timeout for one status query or power command. A whole power-off attempt may last three times as long.
  default: 10s
  example: 15s
- key: devices[].settings(vsphere).name
  like: devices[].settings(redfish).name

- key: devices[].settings(ceph)
  text: Cuts a host off from its Ceph storage by adding the host's addresses to Ceph's OSD blocklist. The host keeps running.
- key: devices[].settings(ceph).fsid
  text: The ID of the Ceph cluster, as shown by `ceph fsid`.
  required: true
  example: 6f1c2a9e-3b7d-4e58-9a10-5c2d8e7f4b31
- key: devices[].settings(ceph).monitors
  text: The Ceph monitors of all sites as `IP` or `IP:PORT`, separated by commas. Host names are not accepted, because one failed DNS lookup would prevent fencing.
  required: true
  example: 10.0.1.31, 10.0.2.31, 10.0.3.31
- key: devices[].settings(ceph).user
  text: The cephx user with which the witnesses log in.
  required: true
  example: client.quorate
- key: devices[].settings(ceph).secret
  text: The key of `user`, as shown by `ceph auth get-key`.
  required: true
  example: CHANGE-ME
- key: devices[].settings(ceph).addresses
  text: Every IPv4 and IPv6 address from which the host can connect to Ceph, separated by commas. Networks and names are not accepted.
  required: true
  example: 10.0.1.21
- key: devices[].settings(ceph).clients
  text: The cephx users with which the host accesses its data, separated by commas. No other host may use them. Fencing is refused if one of these users is connected from an address that is not in `addresses`.
  required: true
  example: client.db1
- key: devices[].settings(ceph).pools
  text: Every Ceph pool to which the host can write, separated by commas. By default, an outage of any Ceph pool or file system can delay fencing. With this setting, only the listed pools and their file systems can cause such a delay.
  example: rbd
- key: devices[].settings(ceph).ssh_hosts
  text: The Ceph admin hosts on which the witness runs Ceph commands over SSH, as `HOST` or `HOST:PORT`, separated by commas. One working host is enough. Without this setting, the witness runs the commands on its own machine.
  typical: true
  example: ceph1.example.org
- key: devices[].settings(ceph).ssh_user
  text: The SSH account on the admin hosts. It needs no privileges. `ssh_hosts` requires this setting.
  typical: true
  example: fence
- key: devices[].settings(ceph).client_key
  text: The private SSH key of `ssh_user` in PEM format, without a passphrase. `ssh_hosts` requires this setting.
  typical: true
  example: "-----BEGIN OPENSSH PRIVATE KEY----- …"
- key: devices[].settings(ceph).host_keys
  text: The SSH host keys of the admin hosts, one on each line, as `ssh-keyscan` prints them. `ssh_hosts` requires this setting.
  typical: true
  example: ceph1.example.org ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8g
- key: devices[].settings(ceph).call_timeout
  text: The timeout for the login to Ceph and for each command.
  default: 10s
  example: 20s
- key: devices[].settings(ceph).name
  like: devices[].settings(redfish).name

- key: devices[].settings(manual)
  text: Tells an operator how to power the host off by hand. The driver switches nothing. The operator confirms the power-off with `witnessctl fence confirm-off`.
- key: devices[].settings(manual).instructions
  text: Where the host is and how to power it off, as one line of up to 160 bytes.
  required: true
  example: "Rack 4, left PDU: unplug outlets 3 and 5"
- key: devices[].settings(manual).contact
  text: The person to call for a manual power-off, as one line of up to 60 bytes.
  example: "On-call engineer, extension 4711"
- key: devices[].settings(manual).name
  text: The name under which the device appears in the result of a power-off.
  default_text: the name of the device in the configuration
  example: rack4-db1

- key: devices[].settings(watchdog)
  text: Records that a host has a watchdog, for information only. The watchdog works with or without this entry. Quorate never uses the entry to confirm that the host is off.
- key: devices[].settings(watchdog).timeout
  text: "The timeout of the watchdog, as shown by `wdctl`, from 1s to 10m. With `on_unconfirmed_fencing: lease-expiry`, the cluster's `self_fencing_margin` must be at least this long."
  required: true
  example: 15s
- key: devices[].settings(watchdog).feed_interval
  text: How long the host may keep feeding (pinging) its watchdog after it last renewed its lease with the witnesses.
  default: 0s
  example: 5s
- key: devices[].settings(watchdog).margin
  text: Extra time for clock drift and for the reset of the host. The minimum is slightly more than 1 second.
  default_text: half of `timeout`
  example: 10s
- key: devices[].settings(watchdog).kind
  text: The type of the watchdog. A software watchdog does not reset a host whose kernel hangs.
  values: [hardware, software]
  default: hardware
  example: software
- key: devices[].settings(watchdog).nowayout
  text: States that the watchdog cannot be turned off after it has been started. For a software watchdog, `witnessctl fence test` fails unless this setting is true.
  example: true
- key: devices[].settings(watchdog).name
  text: The name under which the device appears in the result of a power-off.
  default_text: the name of the device in the configuration
  example: db1-watchdog

- key: clusters
  text: The databases and other services that Quorate protects.
- key: clusters[].name
  text: The name of the cluster.
  required: true
  example: shop
- key: clusters[].kind
  text: The software that runs the cluster. Use `patroni` for PostgreSQL with Patroni, `corosync` for Pacemaker, and `lease` for a service under `witness-agent`. The kind cannot be changed later.
  required: true
  values: [patroni, corosync, lease]
  example: patroni
- key: clusters[].zone
  text: The entry in `zones` in which Quorate publishes names such as `primary.CLUSTER.ZONE`.
  example: db.example.org
- key: clusters[].tier
  text: The entry in `tiers` that sets the RTO, the RPO, the approval policy, the alert severity and the maximum backup age. Without this key, the cluster inherits these settings from the services that depend directly on it. For each setting, the strictest value applies.
  default_text: inherited from services
  example: gold
- key: clusters[].depends_on
  text: The clusters that this cluster needs. Recovery plans switch over or fail over those clusters first.
  example: [billing]
- key: clusters[].drift
  text: Detects configuration differences between members. The `drift` section in each member's `agent.yaml` selects what is compared.
  example: {enabled: true}
- key: clusters[].drift.enabled
  text: Compares the members, and raises an alert if they differ or cannot be compared.
  default: false
  example: true
- key: clusters[].drift.expected
  text: The differences that are intended, and that raise no alert.
- key: clusters[].drift.expected[].item
  text: The item that may differ, as `witnessctl cluster drift` shows it. An asterisk matches any text.
  required: true
  example: "postgresql:shared_buffers"
- key: clusters[].drift.expected[].members
  text: The members that may differ. The other members must still agree with each other.
  default_text: all members
  example: [pg2]
- key: clusters[].drift.expected[].reason
  text: Why the difference is intended.
  required: true
  example: db2 has less memory
- key: clusters[].fencing
  text: Whether and when Quorate powers hosts off. Patroni and lease clusters accept `required`, `self` or `none`. With `required`, every host needs a fence device. With `self`, Quorate powers no host off. It relies on a watchdog or on synchronous replication to keep the old primary from committing writes. With `none`, a replica is promoted as soon as the primary's lease expires, which can cause split-brain. Corosync clusters accept `on-request`, `proactive` or `off`. With `on-request`, a node is fenced when Pacemaker requests it. With `proactive`, a node is fenced as soon as the quorum device (the witnesses) votes for the other side of a network partition. With `off`, Quorate fences no node.
  values: [required, self, none, on-request, proactive, "off"]
  default_text: "`required`, or `on-request` for corosync"
  example: required
- key: clusters[].fast_failover
  text: For Patroni and lease clusters, whether a failover can start before the primary's lease expires. With `on`, the failover starts after two independent signs of failure, such as failed probes and lost connections. With `off`, it waits for the lease to expire. `observe` works like `off`, but records when a fast failover would have started.
  values: ["on", observe, "off"]
  default_text: "`on`, unless `fencing` is `none`"
  example: observe
- key: clusters[].accepted_evidence
  text: Which kinds of proof Quorate accepts that the old primary has stopped. A failover needs one of the listed kinds. The page "Fencing and split-brain" explains each value. Only Patroni clusters can list `sync-replication`. To list `storage`, you must also set `data_on_ceph`.
  values: [observed-off, feeds-off, storage, sync-replication, self-fenced, confirmed-by-operator]
  default_text: all values
  example: [observed-off, feeds-off, confirmed-by-operator]
- key: clusters[].on_unconfirmed_fencing
  text: For Patroni and lease clusters, what happens if Quorate cannot confirm that the old primary has stopped. With `block`, the failover waits until a fence device or an operator confirms the power-off. With `lease-expiry`, Quorate assumes that the primary stopped when its lease expired, which can cause split-brain.
  values: [block, lease-expiry]
  default: block
  example: lease-expiry
- key: clusters[].self_fencing_margin
  text: For Patroni and lease clusters, extra time that the witnesses give the old primary to stop itself. It applies to failovers that rely on a watchdog or on lease expiry. The maximum is 1h.
  default_text: "`0s` for Patroni, `1s` for a lease"
  example: 5s
- key: clusters[].guest_watchdog
  text: Whether a failover may rely on a watchdog inside a VM. With `assume`, Quorate trusts the watchdog to stop a failed primary. This risks split-brain, because a watchdog does not reset a paused VM. A host counts as a VM if it has the `hypervisor` key, or a fence device with the driver `libvirt`, `proxmox`, `vsphere` or `ec2`.
  values: [ignore, assume]
  default: ignore
  example: assume
- key: clusters[].data_on_ceph
  text: For Patroni and lease clusters, the `fsid` of the Ceph cluster that stores all data of this database or service. This key is required if a member's host has a `ceph` fence device. Quorate cannot verify that all data is on Ceph. If the service also writes elsewhere, a failover can cause split-brain.
  example: 5f1c0a52-7d3e-4b86-9a41-c2e8d60b7f13
- key: clusters[].power_on
  text: Whether a fenced host is powered on again after the failover, or if no replica can be promoted. With `auto`, Quorate powers the host on, unless a service on that host might start as a primary. With `manual`, the host stays off until an operator powers it on. Corosync clusters do not accept `auto`.
  values: [auto, manual]
  default_text: "`auto`, except for corosync"
  example: manual
- key: clusters[].fence_limit
  text: How many times one host can be powered off within `fence_window`. Further power-offs are blocked unless an operator overrides the limit. By default, Quorate refuses requests from operators and clients after 3 power-offs, and stops automatic fencing after 10. If you set this key, your value replaces both limits.
  default_text: 3 for requests, 10 for automatic fencing
  example: 5
- key: clusters[].fence_window
  text: The period in which power-offs count toward `fence_limit`.
  default: 10m
  example: 30m
- key: clusters[].approval
  text: Which operations need approval from a second user. With `overrides`, approval is needed to override a safety rule or to confirm manually that a host is off. With `two-person`, every power-off that an operator or a client requests needs approval too. Automatic failovers never wait for approval.
  values: [none, overrides, two-person]
  default_text: the tier's value, or `none`
  example: two-person
- key: clusters[].approval_timeout
  text: How long a request waits for approval.
  default_text: the tier's value, or `15m`
  example: 30m
- key: clusters[].dns_when_no_primary
  text: What the witnesses return for the primary's DNS name while the cluster has no primary. With `last-good`, the name resolves to the previous primary until that primary's host is fenced. `primary_dns_policy.when_empty` overrides this key.
  values: [last-good, nodata, servfail]
  default: last-good
  example: nodata
- key: clusters[].max_stale
  text: How long a witness without quorum keeps reporting the last known primary to DNS clients and load balancers. That information can be outdated.
  default_text: "`10s` for DNS, no limit for load balancers"
  example: 30s
- key: clusters[].namespace
  text: For Patroni clusters, the `namespace` from Patroni's configuration. It cannot be changed later.
  default: service
  example: patroni
- key: clusters[].scope
  text: For Patroni clusters, the `scope` from Patroni's configuration. If this key does not match Patroni's value, Quorate does not fence the cluster's hosts. It cannot be changed later.
  default_text: the cluster's `name`
  example: shop-prod
- key: clusters[].corosync_cluster_name
  text: For corosync clusters, the `cluster_name` from `corosync.conf`. It cannot be changed later.
  default_text: the cluster's `name`
  example: hacluster
- key: clusters[].wait_for_all
  text: For corosync clusters with the quorum device algorithm `lms`, whether `wait_for_all` is on in `corosync.conf`. Set `no` only if the corosync option is off. If you set `no` while the option is on, two partitions can both get quorum, which causes split-brain.
  values: ["yes", "no"]
  default: "yes"
  example: "no"
- key: clusters[].strict_lms
  text: For corosync clusters, makes the quorum device algorithm `lms` (last man standing) decide exactly as corosync-qnetd does, including its known defects.
  values: ["yes", "no"]
  default: "no"
  example: "yes"
- key: clusters[].ttl
  text: For lease clusters, how long the primary's lease lasts without a renewal, in whole seconds from 2s to 10m. A lease shorter than 5s can expire while the witnesses elect a Raft leader, which causes a failover.
  example: 15s
- key: clusters[].grace_period
  text: For lease clusters, how long Quorate waits after the lease expires before it fences the primary. A primary that steps down in this time is not fenced. A grace period turns `fast_failover` off. The maximum is 1h.
  default: 0s
  example: 10s
- key: clusters[].self_fencing
  text: "For lease clusters, which kind of self-fencing allows a failover without powering off the old primary. With `watchdog`, the primary's host needs a hardware watchdog. With `software`, the witnesses also trust `witness-agent` to stop the service without a watchdog. That risks split-brain if the primary's kernel hangs. If the cluster has `fencing: self`, a member is promoted only if it meets this requirement."
  values: [watchdog, software]
  default: watchdog
  example: software
- key: clusters[].preferred_site
  text: For lease clusters, the site whose members are preferred when a primary is chosen. The primary does not move back to this site automatically.
  example: north
- key: clusters[].colocation_group
  text: For lease clusters, the name of a group of clusters whose primaries must run on the same host. A group can have up to 16 clusters. The clusters must have the same hosts and the same `preferred_site`.
  example: shop-stack
- key: clusters[].max_lag
  text: For lease clusters, how far a replica can lag and still be promoted. The unit depends on the software. For Redis, it is bytes. A higher value allows more data loss.
  default_text: no limit
  example: 1048576
- key: clusters[].max_lag_time
  text: For lease clusters, how long a replica can be disconnected or behind and still be promoted. A higher value allows more data loss.
  default_text: "`ttl`, but at least `10s`"
  example: 30s
- key: clusters[].promote_timeout
  text: For lease clusters, how long a promotion can take before Quorate cancels it. The value must be at least `ttl`.
  default_text: twice `ttl`, but at least `20s`
  example: 2m
- key: clusters[].srv_service
  text: For lease clusters, the service name in SRV records. It requires `zone`, and a `port` for every member.
  example: mysql
- key: clusters[].sentinel_name
  text: For lease clusters, the master name under which Sentinel clients find the cluster. The name must be unique, and every member needs a `port`. Without this key, Sentinel clients cannot find the cluster through the witnesses.
  example: mymaster
- key: clusters[].service_addresses
  text: Up to 8 IP addresses at which clients reach the primary. An address must not appear elsewhere in the configuration, for example as a host's address.
- key: clusters[].service_addresses[].address
  text: An IPv4 or IPv6 address without a prefix length.
  required: true
  example: 192.0.2.10
- key: clusters[].service_addresses[].method
  text: How the address follows the primary. With `bgp`, the witnesses announce it to the `routers`. The route points to the primary's host. Its next hop is that host's first address of the same IP version, excluding link-local addresses. Corosync clusters do not support `bgp`. With `vip`, `witness-agent` adds the address to the primary's host, and you must also list the address in `agent.yaml`.
  required: true
  values: [bgp, vip]
  example: bgp
- key: clusters[].members
  text: The members of the cluster, such as its database servers. A cluster can have up to 32 members.
  required: true
- key: clusters[].members[].name
  text: The name of the member. It must match `name` in Patroni's configuration, or `member` in `agent.yaml`.
  required: true
  example: pg1
- key: clusters[].members[].host
  text: The entry in `hosts` on which the member runs. Quorate fences this host, so a wrong value powers off the wrong machine.
  required: true
  example: db1
- key: clusters[].members[].port
  text: The TCP port of the service, for SRV records and health checks.
  default_text: 5432 for Patroni
  example: 5433
- key: clusters[].members[].node_id
  text: The `nodeid` from `corosync.conf`. Corosync clusters require it.
  example: 1
- key: clusters[].members[].dns_records
  text: Additional DNS records for this member, by record type. They appear under the DNS name for the member's current role (primary or replica).
  example: {TXT: rack-4}
- key: clusters[].primary_dns_policy
  text: Sets the TTL of the primary's DNS name. It also sets what a witness returns when the cluster has no primary, or when the witness has lost quorum.
- key: clusters[].primary_dns_policy.ttl
  text: The TTL of the DNS name. Clients can keep an old address for this long after a failover.
  unit: seconds
  typical: true
  default_text: the zone's `ttl`
  example: 30
- key: clusters[].primary_dns_policy.degraded_ttl
  text: A shorter TTL for times when the address may change soon, such as before a switchover or after a server has failed. After a failure, a cluster uses this TTL only if its DNS policy sets `ttl` or `degraded_ttl`.
  unit: seconds
  default_text: 5, or the normal TTL if that is lower
  example: 2
- key: clusters[].primary_dns_policy.when_empty
  text: The DNS response while there is no primary. With `last-good`, the name resolves to the previous primary until that primary's host is fenced. With `fixed`, the name resolves to the addresses that you list in this policy's `fixed` key.
  values: [last-good, nodata, servfail, fixed]
  default_text: the value of the cluster's `dns_when_no_primary` key
  example: nodata
- key: clusters[].primary_dns_policy.when_stale
  text: How a witness answers DNS queries after it has been without quorum for longer than `max_stale`. With `drop`, the witness does not respond. With `last-good`, the witness returns the last addresses that it knew, which can be outdated. With `fixed`, it returns the addresses in the `fixed` key.
  values: [servfail, drop, nodata, last-good, fixed]
  default: servfail
  example: drop
- key: clusters[].primary_dns_policy.max_stale
  text: How long a witness that has lost quorum keeps returning the last addresses that it knew.
  default_text: the cluster's `max_stale`
  example: 30s
- key: clusters[].primary_dns_policy.fixed
  text: The IP addresses to return if `when_empty` or `when_stale` is `fixed`.
  example: [192.0.2.80]
- key: clusters[].replica_dns_policy
  text: Sets the TTL of the replicas' DNS name. It also sets what a witness returns when no replica is healthy, or when the witness has lost quorum.
- key: clusters[].replica_dns_policy.ttl
  like: clusters[].primary_dns_policy.ttl
- key: clusters[].replica_dns_policy.degraded_ttl
  like: clusters[].primary_dns_policy.degraded_ttl
- key: clusters[].replica_dns_policy.when_empty
  text: The DNS response while there is no healthy replica. With `fixed`, the name resolves to the addresses that you list in this policy's `fixed` key.
  values: [nodata, servfail, fixed]
  default: nodata
  example: servfail
- key: clusters[].replica_dns_policy.when_stale
  like: clusters[].primary_dns_policy.when_stale
- key: clusters[].replica_dns_policy.max_stale
  like: clusters[].primary_dns_policy.max_stale
- key: clusters[].replica_dns_policy.fixed
  like: clusters[].primary_dns_policy.fixed

- key: tiers
  text: Named groups of clusters and services that share recovery objectives (RTO and RPO), approval rules, permissions and other defaults.
- key: tiers[].name
  text: The name of the tier.
  required: true
  example: gold
- key: tiers[].rto
  text: The recovery time objective (RTO). Drills and reports compare the measured outage with it.
  typical: true
  example: 30s
- key: tiers[].rpo
  text: The recovery point objective (RPO), as the time span of writes that may be lost. The value `0s` allows no loss. This key does not turn on synchronous replication.
  typical: true
  example: 0s
- key: tiers[].approval
  text: Which operations need a second user's approval. This is the default for the tier's clusters. See `clusters[].approval` for the meaning of each value.
  values: [none, overrides, two-person]
  example: two-person
- key: tiers[].approval_timeout
  text: How long a request waits for approval. This is the default for the `approval_timeout` key of the tier's clusters.
  example: 30m
- key: tiers[].alert_severity
  text: The severity of the alerts about the tier's clusters. Alerts whose default severity is `info` keep that severity. A rule in `alerts.severities` takes precedence.
  values: [info, warning, critical]
  default_text: the severity of each kind of alert
  example: critical
- key: tiers[].drill_interval
  text: How often each service in the tier must be tested with a drill. A service is shown as overdue if one of its clusters has not completed a switchover drill within this time. This key does not schedule a drill.
  default_text: no requirement
  example: 90d
- key: tiers[].max_backup_age
  text: How old the newest backup of a cluster can be. The cluster's `backup` checks use this value unless they set their own `max_age`.
  example: 24h
- key: tiers[].backup_retention
  text: How far back in time you must be able to restore the databases in this tier. It cannot be shorter than `max_backup_age`.
  default_text: no requirement
  example: 35d
- key: tiers[].max_commit_delay
  text: The longest acceptable round-trip time between the sites of a primary and its synchronous standby. `witnessctl risk` reports links that exceed it. This key does not affect failovers.
  default_text: "`10ms`"
  example: 30ms
- key: tiers[].fence_roles
  text: "The roles that can fence hosts and confirm a power-off in this tier. Set `[admin]` to take this permission away from the `fencer` role. Admins always have the permission."
  default_text: "`fencer` and `admin`"
  example: [admin]
- key: tiers[].switchover_roles
  text: "The roles that can switch over clusters in this tier. Set `[admin]` to take this permission away from the `operator` role. Admins always have the permission."
  default_text: "`operator` and `admin`"
  example: [admin]
- key: tiers[].approve_roles
  text: "The roles that can approve requests in this tier. Set `[admin]` to take this permission away from the `approver` role. Admins always have the permission."
  default_text: "`approver` and `admin`"
  example: [admin]

- key: services
  text: The business services that depend on the clusters, such as an online checkout.
- key: services[].name
  text: The name of the service.
  required: true
  example: checkout
- key: services[].owner
  text: The person or team that is responsible for the service.
  typical: true
  example: payments-team
- key: services[].tier
  text: The entry in `tiers` that supplies the defaults of the service. The clusters in `depends_on` inherit the tier's settings, unless they have their own tier.
  typical: true
  example: gold
- key: services[].depends_on
  text: What the service needs in order to work. Each entry is `cluster:NAME`, `service:NAME` or `third-party:NAME`. Circular dependencies are rejected.
  required: true
  example: ["cluster:orders"]
- key: services[].environment
  text: Whether the service is in production.
  values: [production, non-production]
  default: production
  example: non-production
- key: services[].rto
  text: The recovery time objective (RTO) of the service. It cannot be longer than the RTO of the tier.
  default_text: the tier's value
  example: 20s
- key: services[].rpo
  text: The recovery point objective (RPO) of the service. The value `0s` allows no loss. It cannot be longer than the RPO of the tier.
  default_text: the tier's value
  example: 0s
- key: services[].availability_target
  text: The availability that the service must reach in each month. The RTO must not exceed the downtime that this target allows in a 31-day month.
  unit: percent
  default_text: no target
  example: 99.95
- key: services[].objectives_agreed
  text: A record of who agreed to the RTO and the RPO.
- key: services[].objectives_agreed.by
  text: The person or committee that agreed.
  required: true
  example: Head of Payments
- key: services[].objectives_agreed.on
  text: The date of the agreement, as year-month-day.
  required: true
  example: "2026-11-02"
- key: services[].impact
  text: The consequences of downtime.
- key: services[].impact.cost_per_hour
  text: The financial loss for each hour of downtime.
  typical: true
  default_text: unknown
  example: 50000
- key: services[].impact.currency
  text: The three-letter ISO 4217 code of the currency. It is required if `cost_per_hour` is set.
  typical: true
  example: EUR
- key: services[].impact.operational
  text: A description of the effect on customers and staff.
  example: Customers cannot pay.
- key: services[].impact.regulatory
  text: A description of the legal or contractual consequences.
  example: A major incident must be reported to the regulator.
- key: services[].outage_declared_by
  text: The people or teams who may declare an outage. This list is only documentation, and grants no permission in Quorate.
  example: [alice, bob]
- key: services[].escalation
  text: Who must be informed during an outage, in the order in which to contact them. This list is only documentation. To send notifications, configure `receivers`.
- key: services[].escalation[].contact
  text: The person or team, and how to reach them.
  required: true
  example: Payments on-call
- key: services[].escalation[].after
  text: The time from the start of the outage until this contact must be informed.
  typical: true
  default: 0s
  example: 15m
- key: services[].residency
  text: The jurisdictions in which the service's data may be stored. This limit applies to all clusters that the service depends on, directly or indirectly. Each member of those clusters must be at a site that has a `jurisdiction`. See [Data residency](../guides/data-residency.md).
- key: services[].residency.primary
  text: The jurisdictions in which a member may be promoted to primary. If the primary already runs elsewhere, Quorate reports the violation but does not stop the primary.
  typical: true
  default_text: the jurisdictions in `replicas`
  example: [IE]
- key: services[].residency.replicas
  text: The jurisdictions in which replicas may run. The list must include every jurisdiction in `primary`.
  typical: true
  default_text: any
  example: [IE, DE]

- key: third_parties
  text: External systems on which your services and hosts depend, such as an identity provider or a payment gateway.
- key: third_parties[].name
  text: The name of the third party.
  required: true
  example: okta
- key: third_parties[].kind
  text: What the third party provides.
  values: [identity, dns, network, payment, cloud, storage, other]
  typical: true
  default: other
  example: identity
- key: third_parties[].rto
  text: The recovery time that the provider has committed to.
  default_text: unknown
  example: 4h
- key: third_parties[].contact
  text: How to reach the provider during an outage.
  example: support@example.com
- key: third_parties[].check
  text: The entry in `checks` that shows whether the third party is up. Without a check, the status of the third party is `unknown`.
  example: okta-login

- key: zones
  text: The DNS zones that the witnesses serve. One zone cannot be inside another.
- key: zones[].name
  text: The name of the zone.
  required: true
  example: db.example.org
- key: zones[].admin
  text: The contact address in the SOA record.
  default_text: "`hostmaster` in the zone"
  example: dba@example.org
- key: zones[].ttl
  text: The TTL of the DNS names of clusters and pools. Clients can keep an old address for this long after a failover.
  unit: seconds
  example: 10
- key: zones[].negative_ttl
  text: How long resolvers can cache the response that a name or record does not exist.
  unit: seconds
  example: 10
- key: zones[].parent_servers
  text: All name servers of the parent zone, as `IP` or `IP:PORT`. The witnesses query these servers to check that the DS record of a new DNSSEC key has been published.
  default_text: looked up in DNS
  example: [192.0.2.53]
- key: zones[].records
  text: Static records in zone file format, one on each line.
  example: "www 300 IN A 192.0.2.80"
- key: zones[].ns
  text: The name servers of the zone, usually one for each witness. The parent zone must delegate to the same servers.
  required: true
- key: zones[].ns[].name
  text: The host name of the name server.
  required: true
  example: ns1
- key: zones[].ns[].address
  text: The IP address of the name server.
  required: true
  example: 10.0.1.11

- key: pools
  text: DNS names that resolve to the healthy servers in a list. The servers of a pool are called its targets.
- key: pools[].name
  text: The name of the pool.
  required: true
  example: www
- key: pools[].zone
  text: The entry in `zones` that contains the DNS name.
  required: true
  example: db.example.org
- key: pools[].record
  text: The DNS name, relative to the zone. Use `@` for the zone itself.
  default_text: the pool's `name`
  example: shop
- key: pools[].routing_policy
  text: Which healthy targets a DNS response contains. With `ordered`, it contains the targets with the lowest `priority` number. With `all`, it contains all healthy targets. With `weighted`, each client network gets one target, chosen in proportion to `weight`. With `network`, a client gets the targets whose `networks` contain the client's address.
  values: [ordered, all, weighted, network]
  default: ordered
  example: all
- key: pools[].failback
  text: "Controls when DNS switches back to a preferred target that has recovered. With `auto`, it switches immediately. With `delayed`, it waits for `failback_after`. With `manual`, it waits for an operator's request."
  values: [auto, delayed, manual]
  default: auto
  example: delayed
- key: pools[].failback_after
  text: "The delay for `failback: delayed`."
  default: 5m
  example: 10m
- key: pools[].hold_down
  text: The minimum time for which a failed target stays out of DNS responses.
  default: 0s
  example: 30s
- key: pools[].initial_state
  text: Whether a target counts as up or down before its first health check.
  values: [up, down]
  default: up
  example: down
- key: pools[].min_up
  text: The minimum number of healthy targets. An operator cannot take a target out of service if fewer would remain.
  default: 1
  example: 2
- key: pools[].below_min_up
  text: The DNS response when fewer than `min_up` targets are healthy. With `healthy`, the pool returns the remaining healthy targets. With `all`, the pool returns unhealthy targets too, except those that are fenced or taken out of service.
  values: [healthy, all]
  default: healthy
  example: all
- key: pools[].targets
  text: The servers whose addresses the pool can return. A pool can have up to 100 targets.
  required: true
- key: pools[].targets[].name
  text: The name of the target.
  required: true
  example: north
- key: pools[].targets[].addresses
  text: The IP addresses of the target. Omit this key if you set `host`.
  typical: true
  example: [192.0.2.80]
- key: pools[].targets[].host
  text: An entry in `hosts` whose addresses the target uses. DNS responses never include a fenced host.
  example: web1
- key: pools[].targets[].priority
  text: "The priority for `routing_policy: ordered`. Lower numbers are preferred, and 0 is allowed."
  default: 0
  example: 1
- key: pools[].targets[].weight
  text: "The weight for `routing_policy: weighted`. A target with weight 2 serves about twice as many client networks as a target with weight 1."
  default: 1
  example: 3
- key: pools[].targets[].networks
  text: "The client networks that this target serves with `routing_policy: network`."
  default_text: the `networks` of the host's site
  example: [10.0.1.0/24]
- key: pools[].targets[].dns_records
  text: Additional DNS records for this target, by type. To publish a record under a subdomain, put that name before the type, as in `_http._tcp SRV`.
  example: {MX: 10 mail}
- key: pools[].check
  text: The health check that every witness runs against each target.
  required: true
- key: pools[].check.kind
  text: The type of the health check. The value `none` turns the health check off.
  typical: true
  values: [tcp, http, https, none]
  default: tcp
  example: http
- key: pools[].check.port
  text: The TCP port. This key is required if `kind` is `tcp`.
  default_text: 80 for `http`, 443 for `https`
  example: 8080
- key: pools[].check.path
  text: The path of the HTTP request.
  default: /
  example: /health
- key: pools[].check.host
  text: The host name in the HTTP request.
  default_text: the DNS name of the pool
  example: www.example.org
- key: pools[].check.status
  text: The expected HTTP status.
  default_text: any status from 200 to 399
  example: 200
- key: pools[].check.body_contains
  text: Text that the first 64 KiB of the HTTP response must contain.
  example: ok
- key: pools[].check.interval
  text: The time between health checks. The minimum is 100ms.
  default: 1s
  example: 5s
- key: pools[].check.timeout
  text: The timeout for one health check.
  default: 1s
  example: 2s
- key: pools[].check.fall
  text: The number of consecutive failures after which a target is down.
  default: 3
  example: 5
- key: pools[].check.rise
  text: The number of consecutive successes after which a target is up.
  default: 2
  example: 3
- key: pools[].dns_policy
  text: Sets the TTL of the pool's DNS name. It also sets what a witness returns when none of the pool's servers is healthy, or when the witness has lost quorum.
- key: pools[].dns_policy.ttl
  like: clusters[].primary_dns_policy.ttl
- key: pools[].dns_policy.degraded_ttl
  like: clusters[].primary_dns_policy.degraded_ttl
- key: pools[].dns_policy.when_empty
  text: The DNS response while no target is healthy. With `last-good`, the pool returns the most recently healthy targets. With `all`, it returns all targets. With `fixed`, it returns the addresses that you list in this policy's `fixed` key. Fenced hosts are never returned.
  values: [nodata, servfail, last-good, all, fixed]
  default: nodata
  example: all
- key: pools[].dns_policy.when_stale
  like: clusters[].primary_dns_policy.when_stale
- key: pools[].dns_policy.max_stale
  text: How long a witness that has lost quorum keeps returning the last addresses that it knew.
  example: 10m
- key: pools[].dns_policy.fixed
  like: clusters[].primary_dns_policy.fixed

- key: external_records
  text: DNS records that are hosted at an external provider. Quorate updates these records after a failover. Each record points to either a `cluster` or a `pool`. If you remove an entry from this list, Quorate does not delete the record at the provider.
- key: external_records[].name
  text: The name of this entry.
  required: true
  example: shop-public
- key: external_records[].zone
  text: The zone at the provider. It cannot be a zone that the witnesses serve.
  required: true
  example: example.org
- key: external_records[].record
  text: The DNS name, relative to the zone. Use `@` for the zone itself.
  required: true
  example: shop
- key: external_records[].provider
  text: The entry in `providers` that serves the zone.
  required: true
  example: corp-dns
- key: external_records[].cluster
  text: The cluster whose primary the record points to.
  typical: true
  example: shop
- key: external_records[].pool
  text: The name of an entry in `pools`. The record gets the addresses that this pool currently serves.
  example: www
- key: external_records[].ttl
  text: The TTL of the record.
  unit: seconds
  default_text: 30, or the provider's minimum
  example: 60

- key: bgp
  text: The BGP settings of all witnesses. The witnesses announce the service addresses and the anycast addresses to the `routers`.
- key: bgp.local_as
  text: The AS number of all witnesses. It is required if any router is configured. The witnesses cannot have different AS numbers.
  typical: true
  example: 65001
- key: bgp.hold_time
  text: The BGP hold time that the witnesses propose to the routers, in whole seconds from `3s` to `65535s`. A router ends the session with a witness that is unreachable for this long. A shorter time does not make a failover faster.
  default_text: "`30s`, or `9s` with `dns_anycast`"
  example: 15s
- key: bgp.graceful_restart
  text: Whether routers are asked to keep a witness's routes after a session is lost (RFC 4724). An IPv4 address in `dns_anycast` turns graceful restart off for all IPv4 routes, regardless of this key. An IPv6 address does the same for all IPv6 routes.
  values: ["on", "off"]
  default_text: "`on`"
  example: "off"
- key: bgp.restart_time
  text: How long a router keeps the routes of a lost session, in whole seconds from `1s` to `4095s`. It applies only with graceful restart.
  default_text: "`2m`"
  example: 5m
- key: bgp.without_quorum
  text: Whether a witness without a quorum keeps or withdraws its routes to the service addresses. With `keep`, a route can become outdated, but routers prefer any newer route from another witness. With `withdraw`, the service addresses are unreachable while no witness has a quorum.
  values: [keep, withdraw]
  default_text: "`keep`"
  example: withdraw
- key: bgp.dns_anycast
  text: Up to 8 IP addresses at which every witness answers DNS queries. Each witness announces them with itself as the next hop.
  example: [192.0.2.53]

- key: routers
  text: Up to 64 routers to which the witnesses announce routes by BGP.
- key: routers[].name
  text: The name of the router.
  required: true
  example: north-1
- key: routers[].site
  text: The site whose clients use the router.
  example: north
- key: routers[].addresses
  text: One IPv4 address, one IPv6 address, or both. Each witness opens a session to each address. A session carries only the routes of its own address family.
  required: true
  example: [10.0.1.1]
- key: routers[].as
  text: The AS number of the router. If it equals `bgp.local_as`, the sessions use iBGP.
  required: true
  example: 65000
- key: routers[].witnesses
  text: The witnesses that connect to the router. Each must be in the top-level list `witnesses`. After a failover, the router learns the new route only if at least one of these witnesses has quorum.
  default_text: all witnesses
  example: [w1, w2]
- key: routers[].settings
  text: The only setting is `password`, which authenticates the BGP sessions with TCP MD5 signatures (RFC 2385). The password can have up to 80 bytes, and is stored encrypted.
  example: {password: CHANGE-ME}

- key: providers
  text: External DNS providers for `external_records`.
- key: providers[].name
  text: The name of the provider.
  required: true
  example: corp-dns
- key: providers[].driver
  text: The API of the provider.
  required: true
  example: rfc2136
- key: providers[].settings
  text: The settings of the driver.
  typical: true

- key: providers[].settings(rfc2136)
  text: Sends dynamic updates (RFC 2136) with a TSIG signature, for example to BIND or Knot DNS.
- key: providers[].settings(rfc2136).server
  text: The name server that accepts the updates over TCP, as `IP:PORT`.
  required: true
  example: "192.0.2.53:53"
- key: providers[].settings(rfc2136).key
  text: The name of the TSIG key.
  required: true
  example: quorate-update
- key: providers[].settings(rfc2136).secret
  text: The secret of the TSIG key, in base64.
  required: true
  example: Q0hBTkdFLU1FLUNIQU5HRS1NRQ==
- key: providers[].settings(rfc2136).algorithm
  text: The algorithm of the TSIG key.
  default_text: "`hmac-sha256`"
  example: hmac-sha512

- key: providers[].settings(powerdns)
  text: Uses the HTTP API of the PowerDNS Authoritative Server.
- key: providers[].settings(powerdns).url
  text: The base URL of the API.
  required: true
  example: https://dns.example.org:8081
- key: providers[].settings(powerdns).token
  text: The `api-key` from the PowerDNS configuration.
  required: true
  example: CHANGE-ME
- key: providers[].settings(powerdns).server
  text: The server ID in the API.
  default: localhost
  example: localhost
- key: providers[].settings(powerdns).ca
  text: The CA certificates to trust, as PEM text.
  default_text: the system's CAs
  example: "-----BEGIN CERTIFICATE-----\n…"

- key: providers[].settings(cloudflare)
  text: Uses the Cloudflare API.
- key: providers[].settings(cloudflare).token
  text: An API token with the permissions Zone Read and DNS Write.
  required: true
  example: CHANGE-ME
- key: providers[].settings(cloudflare).zone_id
  text: The ID of the zone.
  default_text: looked up by the zone's name
  example: 023e105f4ecef8ad9ca31a8372d0c353
- key: providers[].settings(cloudflare).proxied
  text: Sends the traffic for the records through Cloudflare's proxy.
  example: true
- key: providers[].settings(cloudflare).url
  text: The base URL of the API.
  default: https://api.cloudflare.com/client/v4
  example: https://gateway.example.org/client/v4
- key: providers[].settings(cloudflare).ca
  like: providers[].settings(powerdns).ca

- key: providers[].settings(route53)
  text: Uses the Amazon Route 53 API. The driver does not read AWS environment variables or profile files.
- key: providers[].settings(route53).access_key
  text: The AWS access key ID.
  required: true
  example: AKIAIOSFODNN7EXAMPLE
- key: providers[].settings(route53).secret
  text: The AWS secret access key.
  required: true
  example: CHANGE-ME
- key: providers[].settings(route53).zone_id
  text: The ID of the hosted zone.
  default_text: looked up by the zone's name
  example: Z0123456789ABCDEFGHIJ
- key: providers[].settings(route53).region
  text: The AWS region, which determines the AWS partition, such as GovCloud or China.
  default: us-east-1
  example: us-gov-west-1
- key: providers[].settings(route53).url
  text: The base URL of the API.
  default: https://route53.amazonaws.com
  example: https://gateway.example.org
- key: providers[].settings(route53).ca
  like: providers[].settings(powerdns).ca

- key: alerts
  text: Settings that apply to all alerts.
- key: alerts.external_url
  text: The URL of the web UI, for links in notifications.
  typical: true
  default_text: the URL of the witness that sends the notification
  example: https://quorate.example.org
- key: alerts.runbook_url
  text: The URL of your own runbooks. Quorate replaces `{kind}` with the kind of the alert.
  default_text: the runbooks that the witnesses serve
  example: "https://wiki.example.org/quorate/{kind}"
- key: alerts.resolve_after
  text: How long Quorate waits after a problem has ended before it resolves the alert.
  default: 1m
  example: 5m
- key: alerts.flap_window
  text: An alert counts as flapping if it resolves and then fires again within this time. A flapping alert resolves only after the problem has been gone for this long.
  default: 2h
  example: 1h
- key: alerts.escalate_after
  text: How long an alert can stay unacknowledged before its severity is raised. This applies to alerts about lost redundancy, such as a failed witness.
  default: 1h
  example: 30m
- key: alerts.severities
  text: Rules that override the severity of alerts. The first matching rule applies.
- key: alerts.severities[].severity
  text: The severity for matching alerts.
  required: true
  values: [info, warning, critical]
  example: critical
- key: alerts.severities[].kinds
  text: The alert kinds to match. `witnessctl alert kinds` lists them.
  default_text: all kinds
  example: [witness-down]
- key: alerts.severities[].tiers
  text: The tiers to match.
  typical: true
  default_text: all tiers
  example: [gold]
- key: alerts.severities[].clusters
  text: The clusters to match.
  default_text: all clusters
  example: [shop]
- key: alerts.severities[].during
  text: The time windows in which the rule applies.
  default_text: always
  example: ["Mon-Fri 09:00-17:00 Europe/Dublin"]
- key: alerts.maintenance_windows
  text: Periods in which notifications for matching alerts are suppressed. If an alert is still open when the window ends, its notification is sent then. Failovers continue during a window.
- key: alerts.maintenance_windows[].name
  text: The name of the maintenance window.
  required: true
  example: weekly-patching
- key: alerts.maintenance_windows[].during
  text: The time windows in which notifications are suppressed.
  required: true
  example: ["Sat 22:00-04:00 Europe/Dublin"]
- key: alerts.maintenance_windows[].kinds
  like: alerts.severities[].kinds
- key: alerts.maintenance_windows[].tiers
  like: alerts.severities[].tiers
- key: alerts.maintenance_windows[].clusters
  like: alerts.severities[].clusters

- key: receivers
  text: The destinations of alert notifications. You can configure up to 50 receivers.
- key: receivers[].name
  text: The name of the receiver.
  required: true
  example: on-call
- key: receivers[].driver
  text: The type of the receiver.
  required: true
  example: alertmanager
- key: receivers[].min_severity
  text: The lowest severity that the receiver gets.
  values: [info, warning, critical]
  default: warning
  example: critical
- key: receivers[].tiers
  text: The tiers whose alerts the receiver gets.
  default_text: all tiers
  example: [gold]
- key: receivers[].clusters
  text: The clusters whose alerts the receiver gets.
  default_text: all clusters
  example: [shop]
- key: receivers[].during
  text: The time windows in which the receiver is notified. Notifications at other times wait for the next window.
  default_text: always
  example: ["Mon-Fri 09:00-17:00 Europe/Dublin"]
- key: receivers[].escalation_delay
  text: The receiver is notified only if the alert is still unacknowledged after this time.
  default: 0s
  example: 15m
- key: receivers[].settings
  text: The settings of the driver.
  typical: true

- key: receivers[].settings(alertmanager)
  text: Sends alerts to Prometheus Alertmanager.
- key: receivers[].settings(alertmanager).url
  text: The base URLs of all Alertmanager instances, separated by commas. You can list up to 9 URLs.
  required: true
  example: "http://am1:9093,http://am2:9093"
- key: receivers[].settings(alertmanager).resend_interval
  text: How often open alerts are sent again, from 1s to 3m.
  default: 1m
  example: 30s
- key: receivers[].settings(alertmanager).token
  text: A bearer token. It cannot be combined with `user`.
  example: CHANGE-ME
- key: receivers[].settings(alertmanager).user
  text: The user name for HTTP Basic authentication.
  example: quorate
- key: receivers[].settings(alertmanager).password
  text: The password of `user`.
  example: CHANGE-ME
- key: receivers[].settings(alertmanager).ca_file
  like: devices[].settings(redfish).ca_file
- key: receivers[].settings(alertmanager).cert_sha256
  like: devices[].settings(redfish).cert_sha256
- key: receivers[].settings(alertmanager).spki_sha256
  like: devices[].settings(redfish).spki_sha256

- key: receivers[].settings(pagerduty)
  text: Sends alerts to the PagerDuty Events API v2.
- key: receivers[].settings(pagerduty).token
  text: The integration key, which has 32 characters.
  required: true
  example: 0123456789abcdef0123456789abcdef
- key: receivers[].settings(pagerduty).url
  text: The URL of the API.
  default: https://events.pagerduty.com/v2/enqueue
  example: https://events.eu.pagerduty.com/v2/enqueue
- key: receivers[].settings(pagerduty).ca_file
  like: devices[].settings(redfish).ca_file
- key: receivers[].settings(pagerduty).cert_sha256
  like: devices[].settings(redfish).cert_sha256
- key: receivers[].settings(pagerduty).spki_sha256
  like: devices[].settings(redfish).spki_sha256

- key: receivers[].settings(slack)
  text: Posts alerts to a Slack incoming webhook.
  refused: [url]
- key: receivers[].settings(slack).secret
  text: The webhook URL. It is a secret, because anyone who knows the URL can post messages.
  required: true
  example: https://hooks.slack.com/services/CHANGE-ME
- key: receivers[].settings(slack).ca_file
  like: devices[].settings(redfish).ca_file
- key: receivers[].settings(slack).cert_sha256
  like: devices[].settings(redfish).cert_sha256
- key: receivers[].settings(slack).spki_sha256
  like: devices[].settings(redfish).spki_sha256

- key: receivers[].settings(teams)
  text: Posts alerts to a Microsoft Teams workflow.
  refused: [url]
- key: receivers[].settings(teams).secret
  like: receivers[].settings(slack).secret
  example: https://teams.example.org/workflows/CHANGE-ME
- key: receivers[].settings(teams).ca_file
  like: devices[].settings(redfish).ca_file
- key: receivers[].settings(teams).cert_sha256
  like: devices[].settings(redfish).cert_sha256
- key: receivers[].settings(teams).spki_sha256
  like: devices[].settings(redfish).spki_sha256

- key: receivers[].settings(ntfy)
  text: Publishes alerts to an ntfy topic. Put the topic's URL in `url`, or in `secret` if it is confidential.
- key: receivers[].settings(ntfy).url
  text: The URL of the topic.
  typical: true
  example: https://ntfy.example.org/ops
- key: receivers[].settings(ntfy).secret
  text: The URL of the topic, stored as a secret. Use this setting instead of `url` on a server where anyone who knows the topic can read its messages.
  example: https://ntfy.sh/CHANGE-ME
- key: receivers[].settings(ntfy).token
  like: receivers[].settings(alertmanager).token
- key: receivers[].settings(ntfy).user
  like: receivers[].settings(alertmanager).user
- key: receivers[].settings(ntfy).password
  like: receivers[].settings(alertmanager).password
- key: receivers[].settings(ntfy).ca_file
  like: devices[].settings(redfish).ca_file
- key: receivers[].settings(ntfy).cert_sha256
  like: devices[].settings(redfish).cert_sha256
- key: receivers[].settings(ntfy).spki_sha256
  like: devices[].settings(redfish).spki_sha256

- key: receivers[].settings(email)
  text: Sends alerts through an SMTP server.
- key: receivers[].settings(email).url
  text: The SMTP server. Use `smtp://` for STARTTLS, or `smtps://` for implicit TLS.
  required: true
  example: smtp://mail.example.org:587
- key: receivers[].settings(email).from
  text: The sender address.
  required: true
  example: quorate@example.org
- key: receivers[].settings(email).to
  text: The recipient addresses, separated by commas.
  required: true
  example: dba@example.org
- key: receivers[].settings(email).user
  text: The user name for SMTP authentication.
  example: quorate
- key: receivers[].settings(email).password
  text: The password of `user`.
  example: CHANGE-ME
- key: receivers[].settings(email).plaintext
  text: Sends mail unencrypted. It cannot be combined with `user` or `smtps://`.
  example: true
- key: receivers[].settings(email).ehlo
  text: The name that the witness sends in its EHLO greeting.
  default_text: the IP address of the witness
  example: w1.example.org
- key: receivers[].settings(email).ca_file
  like: devices[].settings(redfish).ca_file
- key: receivers[].settings(email).cert_sha256
  like: devices[].settings(redfish).cert_sha256
- key: receivers[].settings(email).spki_sha256
  like: devices[].settings(redfish).spki_sha256

- key: receivers[].settings(webhook)
  text: Posts each notification to a URL as a CloudEvent.
- key: receivers[].settings(webhook).url
  text: The URL to call. It is not stored as a secret, so do not put credentials in it.
  required: true
  example: https://hooks.example.org/quorate
- key: receivers[].settings(webhook).secret
  text: The key that signs each request according to the Standard Webhooks specification. Write it as `whsec_` followed by random bytes in base64.
  example: whsec_Q0hBTkdFLU1FLUNIQU5HRS1NRS1DSEFOR0UtTUU=
- key: receivers[].settings(webhook).token
  like: receivers[].settings(alertmanager).token
- key: receivers[].settings(webhook).user
  like: receivers[].settings(alertmanager).user
- key: receivers[].settings(webhook).password
  like: receivers[].settings(alertmanager).password
- key: receivers[].settings(webhook).ca_file
  like: devices[].settings(redfish).ca_file
- key: receivers[].settings(webhook).cert_sha256
  like: devices[].settings(redfish).cert_sha256
- key: receivers[].settings(webhook).spki_sha256
  like: devices[].settings(redfish).spki_sha256

- key: checks
  text: Health checks in which every witness connects to a service like a real client. A failing check raises an alert, but does not cause a failover. You can configure up to 1,000 checks.
- key: checks[].name
  text: The name of the check.
  required: true
  example: shop-port
- key: checks[].driver
  text: The type of the check.
  required: true
  example: tcp
- key: checks[].cluster
  text: The cluster that the check belongs to. The drivers `lag` and `backup` require it.
  example: shop
- key: checks[].interval
  text: How often the check runs while it is passing, from 1s to 24h.
  example: 30s
- key: checks[].settings
  text: The settings of the driver.
  typical: true

- key: checks[].settings(tcp)
  text: Checks that a TCP port accepts connections.
- key: checks[].settings(tcp).address
  text: The address to check, as `HOST:PORT`.
  required: true
  example: "10.0.1.21:5432"
- key: checks[].settings(tcp).timeout
  text: The timeout for one attempt. The limit is 1m.
  default: 2s
  example: 5s

- key: checks[].settings(tls)
  text: Checks that a server's certificate is valid and does not expire soon.
- key: checks[].settings(tls).address
  like: checks[].settings(tcp).address
- key: checks[].settings(tls).server_name
  text: The name that the certificate must have.
  default_text: the host in `address`
  example: db.example.org
- key: checks[].settings(tls).warn_days
  text: The check warns if the certificate expires within this many days (0 to 3650).
  unit: days
  default: 14
  example: 30
- key: checks[].settings(tls).starttls
  text: The application protocol, if the server starts unencrypted and then switches to TLS (STARTTLS).
  values: [postgres]
  example: postgres
- key: checks[].settings(tls).ca
  like: providers[].settings(powerdns).ca
- key: checks[].settings(tls).insecure
  text: Skips verification of the certificate's chain and name. This setting cannot be combined with `ca`.
  example: true
- key: checks[].settings(tls).timeout
  like: checks[].settings(tcp).timeout

- key: checks[].settings(http)
  text: Checks the response to an HTTP GET request. Redirects are not followed.
- key: checks[].settings(http).url
  text: The URL to request.
  required: true
  example: https://shop.example.org/health
- key: checks[].settings(http).status
  like: pools[].check.status
- key: checks[].settings(http).body_contains
  like: pools[].check.body_contains
- key: checks[].settings(http).token
  text: A bearer token.
  example: CHANGE-ME
- key: checks[].settings(http).ca
  like: providers[].settings(powerdns).ca
- key: checks[].settings(http).insecure
  like: checks[].settings(tls).insecure
- key: checks[].settings(http).timeout
  like: checks[].settings(tcp).timeout

- key: checks[].settings(dns)
  text: Checks that resolvers return the expected addresses for a name.
- key: checks[].settings(dns).name
  text: The name to resolve. It is required unless the check has a `cluster`.
  typical: true
  default_text: "`primary.CLUSTER.ZONE`"
  example: shop.example.org
- key: checks[].settings(dns).resolvers
  text: Up to 5 resolvers, as `IP` or `IP:PORT`, separated by commas.
  default_text: the resolvers of the witness's machine
  example: "10.0.0.53,10.0.0.54"
- key: checks[].settings(dns).expect
  text: The IP addresses that the resolvers may return, separated by commas.
  default_text: the addresses that the witness serves
  example: 10.0.1.21
- key: checks[].settings(dns).timeout
  like: checks[].settings(tcp).timeout

- key: checks[].settings(postgres)
  text: Checks that a new PostgreSQL session can commit a row and read it back.
- key: checks[].settings(postgres).address
  text: The address to check, as `HOST:PORT`. It is required unless the check has a `cluster`.
  typical: true
  default_text: the cluster's primary
  example: "10.0.1.100:6432"
- key: checks[].settings(postgres).port
  like: endpoints[].settings(postgres).port
- key: checks[].settings(postgres).database
  like: endpoints[].settings(postgres).database
- key: checks[].settings(postgres).user
  like: endpoints[].settings(postgres).user
- key: checks[].settings(postgres).password
  like: endpoints[].settings(postgres).password
- key: checks[].settings(postgres).tls
  like: endpoints[].settings(postgres).tls
- key: checks[].settings(postgres).ca
  like: endpoints[].settings(postgres).ca
- key: checks[].settings(postgres).server_name
  like: endpoints[].settings(postgres).server_name
- key: checks[].settings(postgres).timeout
  like: checks[].settings(tcp).timeout

- key: checks[].settings(mariadb)
  text: Checks that a new MariaDB session can increment a counter and read it back.
- key: checks[].settings(mariadb).address
  like: checks[].settings(postgres).address
  example: "10.0.1.100:3306"
- key: checks[].settings(mariadb).port
  like: endpoints[].settings(mariadb).port
- key: checks[].settings(mariadb).database
  like: endpoints[].settings(mariadb).database
- key: checks[].settings(mariadb).user
  like: endpoints[].settings(postgres).user
- key: checks[].settings(mariadb).password
  like: endpoints[].settings(postgres).password
- key: checks[].settings(mariadb).tls
  like: endpoints[].settings(postgres).tls
- key: checks[].settings(mariadb).ca
  like: endpoints[].settings(postgres).ca
- key: checks[].settings(mariadb).server_name
  like: endpoints[].settings(postgres).server_name
- key: checks[].settings(mariadb).timeout
  like: checks[].settings(tcp).timeout

- key: checks[].settings(redis)
  text: Checks that a new Redis or Valkey session can increment a counter and read it back.
- key: checks[].settings(redis).address
  like: checks[].settings(postgres).address
  example: "10.0.1.100:6379"
- key: checks[].settings(redis).port
  like: endpoints[].settings(redis).port
- key: checks[].settings(redis).database
  like: endpoints[].settings(redis).database
- key: checks[].settings(redis).user
  like: endpoints[].settings(redis).user
- key: checks[].settings(redis).password
  like: endpoints[].settings(redis).password
- key: checks[].settings(redis).tls
  like: endpoints[].settings(redis).tls
- key: checks[].settings(redis).ca
  like: endpoints[].settings(postgres).ca
- key: checks[].settings(redis).server_name
  like: endpoints[].settings(postgres).server_name
- key: checks[].settings(redis).timeout
  like: checks[].settings(tcp).timeout

- key: checks[].settings(lag)
  text: Checks the replication lag of a cluster's replicas. A cluster can have only one `lag` check.
- key: checks[].settings(lag).max_lag
  text: How far a replica can be behind before an alert is raised.
  unit: bytes
  typical: true
  default_text: Patroni's `maximum_lag_on_failover`, or the cluster's `max_lag`
  example: 16777216
- key: checks[].settings(lag).max_lag_time
  text: How far a replica can be behind the primary, measured in time, before an alert is raised.
  default_text: the `rpo` of the cluster's tier
  example: 30s

- key: checks[].settings(gluster)
  text: Checks the quorum and the heal state of a GlusterFS volume, as `witness-agent` reports them. The `interval` can be at most 5m.
- key: checks[].settings(gluster).hosts
  text: The storage hosts whose agents run the check, separated by commas.
  required: true
  example: "store1,store2,store3"

- key: checks[].settings(ceph)
  text: Checks the monitor quorum and the placement groups of a Ceph cluster, as `witness-agent` reports them. The `interval` can be at most 5m.
- key: checks[].settings(ceph).hosts
  like: checks[].settings(gluster).hosts

- key: checks[].settings(backup)
  text: Checks the age of the newest database backup that `witness-agent` reports from pgBackRest or Barman.
- key: checks[].settings(backup).max_age
  text: How old the newest backup can be before an alert is raised.
  typical: true
  default_text: "`max_backup_age` of the cluster's tier, or `26h`"
  example: 170h

- key: endpoints
  text: The databases, connection poolers, load balancers and webhooks that recovery plans connect to. Quorate continuously writes test data to a database endpoint to measure downtime (RTO) and data loss (RPO). A cluster can have only one endpoint that measures downtime. The part of Quorate that takes this measurement is called the cluster's test client.
- key: endpoints[].name
  text: The name of the endpoint.
  required: true
  example: shop-client
- key: endpoints[].driver
  text: The type of the endpoint.
  required: true
  example: postgres
- key: endpoints[].cluster
  text: The cluster to which the endpoint belongs. Quorate generates a recovery plan for that cluster, and includes steps for this endpoint, such as draining a load balancer. Every driver except `webhook` requires this key.
  typical: true
  example: shop
- key: endpoints[].settings
  text: The settings of the driver.
  typical: true

- key: endpoints[].settings(postgres)
  text: Writes test data to PostgreSQL to measure downtime and data loss. Recovery plans also connect to this endpoint to check replication (`check` steps) and to compare data (`verify` steps).
- key: endpoints[].settings(postgres).database
  text: The database that contains the `quorate` schema.
  required: true
  example: shop
- key: endpoints[].settings(postgres).user
  text: The database user.
  default: quorate
  example: monitor
- key: endpoints[].settings(postgres).password
  text: The password of `user`.
  typical: true
  example: CHANGE-ME
- key: endpoints[].settings(postgres).address
  text: The `HOST:PORT` of the pooler, load balancer or VIP that applications use. Set it to measure the downtime that those applications see.
  default_text: the cluster's primary
  example: "10.0.1.100:6432"
- key: endpoints[].settings(postgres).port
  text: The port on the primary. It cannot be combined with `address`.
  default_text: the member's `port`
  example: 5433
- key: endpoints[].settings(postgres).client_database
  text: The database name that clients use at `address`. Set this key if a connection pooler offers the database under an alias.
  default_text: the value of `database`
  example: shop_pool
- key: endpoints[].settings(postgres).tables
  text: Up to 20 tables whose row counts and checksums a `verify` step compares. Write each name as `SCHEMA.TABLE`, and separate the names with commas. Each table is read in full at every switchover or failover.
  example: "public.orders,public.items"
- key: endpoints[].settings(postgres).interval
  text: The time between test writes or test connections while the cluster is healthy, from 100ms to 1h. Downtime is counted from the last successful test, so Quorate can overstate it by up to this interval.
  default: 1s
  example: 200ms
- key: endpoints[].settings(postgres).timeout
  text: The timeout for one attempt, from 100ms to 1h.
  default: 2s
  example: 5s
- key: endpoints[].settings(postgres).tls
  text: Whether the connection uses TLS. The server's certificate is verified only if `ca` is set.
  values: [prefer, require, "off"]
  default_text: "`prefer`, or `require` if `ca` or `client_cert` is set"
  example: require
- key: endpoints[].settings(postgres).ca
  text: The CA certificates that verify the server, as PEM text.
  example: "-----BEGIN CERTIFICATE-----\n…"
- key: endpoints[].settings(postgres).server_name
  text: The accepted server names, separated by commas. The server's certificate must contain one of them. This setting requires `ca`.
  example: "db1.example.org,db2.example.org"
- key: endpoints[].settings(postgres).client_cert
  text: A client certificate, as PEM text.
  example: "-----BEGIN CERTIFICATE-----\n…"
- key: endpoints[].settings(postgres).client_key
  text: The private key of `client_cert`, as PEM text.
  example: PEM-TEXT-OF-THE-KEY

- key: endpoints[].settings(mariadb)
  text: Writes test data to MariaDB to measure downtime and data loss.
- key: endpoints[].settings(mariadb).database
  text: The database that contains the table for test writes.
  default: quorate
  example: monitoring
- key: endpoints[].settings(mariadb).user
  like: endpoints[].settings(postgres).user
- key: endpoints[].settings(mariadb).password
  like: endpoints[].settings(postgres).password
- key: endpoints[].settings(mariadb).address
  like: endpoints[].settings(postgres).address
  example: "10.0.1.100:3306"
- key: endpoints[].settings(mariadb).port
  text: The port on the primary. It cannot be combined with `address`.
  default_text: the member's `port`, or 3306
  example: 3307
- key: endpoints[].settings(mariadb).interval
  like: endpoints[].settings(postgres).interval
- key: endpoints[].settings(mariadb).timeout
  like: endpoints[].settings(postgres).timeout
- key: endpoints[].settings(mariadb).tls
  like: endpoints[].settings(postgres).tls
- key: endpoints[].settings(mariadb).ca
  like: endpoints[].settings(postgres).ca
- key: endpoints[].settings(mariadb).server_name
  like: endpoints[].settings(postgres).server_name
- key: endpoints[].settings(mariadb).client_cert
  like: endpoints[].settings(postgres).client_cert
- key: endpoints[].settings(mariadb).client_key
  like: endpoints[].settings(postgres).client_key

- key: endpoints[].settings(redis)
  text: Writes test data to Redis or Valkey to measure downtime and data loss.
- key: endpoints[].settings(redis).database
  text: The number of the database.
  default: 0
  example: 1
- key: endpoints[].settings(redis).user
  text: The ACL user. It requires `password`.
  default: quorate-client
  example: monitor
- key: endpoints[].settings(redis).password
  text: The password of `user`. A password requires TLS, unless you explicitly set `tls` to `off`.
  typical: true
  example: CHANGE-ME
- key: endpoints[].settings(redis).address
  like: endpoints[].settings(postgres).address
  example: "10.0.1.100:6379"
- key: endpoints[].settings(redis).port
  text: The port on the primary. It cannot be combined with `address`.
  default_text: the member's `port`, or 6379
  example: 6380
- key: endpoints[].settings(redis).interval
  like: endpoints[].settings(postgres).interval
- key: endpoints[].settings(redis).timeout
  like: endpoints[].settings(postgres).timeout
- key: endpoints[].settings(redis).tls
  text: Whether the connection uses TLS. With `off`, the password is sent unencrypted. The server's certificate is verified only if `ca` is set.
  typical: true
  values: [require, "off"]
  refused: [prefer]
  default_text: "`off`, or `require` if `ca` or `client_cert` is set"
  example: require
- key: endpoints[].settings(redis).ca
  like: endpoints[].settings(postgres).ca
- key: endpoints[].settings(redis).server_name
  like: endpoints[].settings(postgres).server_name
- key: endpoints[].settings(redis).client_cert
  like: endpoints[].settings(postgres).client_cert
- key: endpoints[].settings(redis).client_key
  like: endpoints[].settings(postgres).client_key

- key: endpoints[].settings(tcp)
  text: Opens TCP connections to a service to measure downtime, but not data loss. Set `address` to connect to a fixed address, or `port` to connect to the current primary.
- key: endpoints[].settings(tcp).address
  like: endpoints[].settings(postgres).address
  example: "10.0.1.100:2049"
- key: endpoints[].settings(tcp).port
  text: The port on the cluster's primary.
  typical: true
  example: 2049
- key: endpoints[].settings(tcp).interval
  like: endpoints[].settings(postgres).interval
- key: endpoints[].settings(tcp).timeout
  like: endpoints[].settings(postgres).timeout

- key: endpoints[].settings(pgbouncer)
  text: Pauses and resumes PgBouncer during a switchover.
- key: endpoints[].settings(pgbouncer).address
  text: The `HOST:PORT` of each PgBouncer, separated by commas. Use each instance's own address, not a VIP or a load balancer.
  required: true
  example: "10.0.1.31:6432"
- key: endpoints[].settings(pgbouncer).database
  text: The databases to pause, separated by commas. Use the names from PgBouncer's `[databases]` section.
  required: true
  example: shop
- key: endpoints[].settings(pgbouncer).user
  text: A user from PgBouncer's `admin_users`.
  default: quorate
  example: admin
- key: endpoints[].settings(pgbouncer).password
  like: endpoints[].settings(postgres).password
- key: endpoints[].settings(pgbouncer).drain_timeout
  text: How long a switchover waits for running transactions to finish. PgBouncer makes all other clients wait during this time.
  default: 5s
  example: 10s
- key: endpoints[].settings(pgbouncer).on_drain_timeout
  text: What happens if transactions are still running after `drain_timeout`. With `abort`, PgBouncer resumes and the plan stops. With `terminate`, the switchover continues and ends those transactions.
  values: [abort, terminate]
  default: abort
  example: terminate
- key: endpoints[].settings(pgbouncer).dns_wait
  text: How long PgBouncer's DNS resolver can keep returning the old primary's address. During a switchover, the primary's DNS name has the TTL `primary_dns_policy.degraded_ttl`. Set `dns_wait` to that TTL plus 1 second.
  default: 6s
  example: 3s
- key: endpoints[].settings(pgbouncer).reload
  text: Sends `RELOAD` before `RESUME`. Use it if a hook writes the primary's address into PgBouncer's configuration.
  example: true
- key: endpoints[].settings(pgbouncer).tls
  like: endpoints[].settings(postgres).tls
- key: endpoints[].settings(pgbouncer).ca
  like: endpoints[].settings(postgres).ca
- key: endpoints[].settings(pgbouncer).server_name
  like: endpoints[].settings(postgres).server_name
- key: endpoints[].settings(pgbouncer).client_cert
  like: endpoints[].settings(postgres).client_cert
- key: endpoints[].settings(pgbouncer).client_key
  like: endpoints[].settings(postgres).client_key

- key: endpoints[].settings(haproxy)
  text: Drains HAProxy backends during a switchover.
- key: endpoints[].settings(haproxy).address
  text: The `HOST:PORT` of each HAProxy's runtime API or master CLI, separated by commas.
  required: true
  example: "10.0.1.31:9999"
- key: endpoints[].settings(haproxy).backend
  text: The backends that lead to the primary, separated by commas. Do not list backends for replicas.
  required: true
  example: shop
- key: endpoints[].settings(haproxy).drain_timeout
  text: How long a switchover waits for open sessions to end.
  default: 1s
  example: 5s

- key: endpoints[].settings(webhook)
  text: Calls a URL when a recovery plan runs a `hook` or `notify` step.
- key: endpoints[].settings(webhook).url
  like: receivers[].settings(webhook).url
- key: endpoints[].settings(webhook).confirm_url
  text: A URL that the witness polls after it has called `url`, to find out whether the webhook's work succeeded. It must be on the same server as `url`. The server must return 202 or 404 while the work is pending, 200 or 204 when it is done, and 409 if it has failed. Without this setting, Quorate does not check the result.
  example: https://hooks.example.org/status
- key: endpoints[].settings(webhook).token
  like: checks[].settings(http).token
- key: endpoints[].settings(webhook).secret
  like: receivers[].settings(webhook).secret
- key: endpoints[].settings(webhook).ca_file
  like: devices[].settings(redfish).ca_file
- key: endpoints[].settings(webhook).cert_sha256
  like: devices[].settings(redfish).cert_sha256
- key: endpoints[].settings(webhook).spki_sha256
  like: devices[].settings(redfish).spki_sha256

- key: endpoints[].settings(backup)
  text: Adds a database backup step to the recovery plan that Quorate creates automatically for the cluster. `witness-agent` runs the backup.
- key: endpoints[].settings(backup).host
  text: The host whose agent runs the backup.
  typical: true
  default_text: the primary's host
  example: db2

- key: plans
  text: Recovery plans, which switch over or fail over one or more clusters in a defined order. Quorate also creates a plan for each cluster automatically. This generated plan has the same name as the cluster.
- key: plans[].name
  text: The name of the plan. It cannot be the name of a cluster.
  required: true
  example: site-switchover
- key: plans[].clusters
  text: The clusters that the plan can change. A plan can have up to 50 clusters.
  required: true
  example: [shop]
- key: plans[].target_duration
  text: The target time for the whole plan, excluding the time spent waiting for operators.
  example: 15m
- key: plans[].steps
  text: The steps of the plan. The `kind` of a step determines which of the other keys the step accepts.
  default_text: generated from `clusters`
- key: plans[].steps[].id
  text: The ID of the step, which is unique in the plan. The ID `start` is reserved.
  required: true
  example: move-shop
- key: plans[].steps[].kind
  text: What the step does. A `failover` step powers the primary off, so it can lose writes that are not yet replicated.
  required: true
  values: [check, approve, drain, switchover, failover, fence, hook, dns, wait, verify, notify]
  example: switchover
- key: plans[].steps[].needs
  text: The IDs of earlier steps that must finish first. Use `[start]` for a step that waits for no other step.
  default_text: the previous step
  example: [start]
- key: plans[].steps[].when
  text: "The kinds of run that include this step: `planned` (a switchover), `failover` (a run with `--failover`) or `drill`. A drill also runs the `planned` steps."
  values: [planned, failover, drill]
  default_text: all kinds of run
  example: [failover]
- key: plans[].steps[].timeout
  text: The time limit of the step, up to 168h. For a `wait` step, Quorate adds the step's `duration` to the default limit.
  example: 5m
- key: plans[].steps[].on_failure
  text: What the plan does if the step fails. An `approve` step cannot use `continue`.
  values: [stop, continue, rollback]
  default: stop
  example: rollback
- key: plans[].steps[].cluster
  text: The cluster that the step acts on. It must be in the plan's `clusters`.
  typical: true
  example: shop
- key: plans[].steps[].to
  text: For `check`, `switchover` and `failover` steps, the target site or member. The value `origin` means the place where the primary ran when the plan started.
  default_text: the target that was chosen when the plan was started
  example: south
- key: plans[].steps[].host
  text: For a `fence` step, the host to power off or on. For a `hook` step, the host whose agent runs `command`. A `hook` step runs on the primary's host by default.
  example: db2
- key: plans[].steps[].endpoint
  text: For `check`, `drain`, `hook`, `verify` and `notify` steps, the entry in `endpoints` to use.
  example: shop-pool
- key: plans[].steps[].action
  text: The operation that the step performs. A `drain` step requires `begin` to pause clients at the proxy, or `end` to resume them. A `dns` step requires `lower-ttl` or `restore-ttl`. A `fence` step requires `off` or `on`. A `hook` step accepts `prepare-target`, which declares that the step makes the replica on `host` ready for promotion. Quorate then starts the plan even if that replica is not ready yet.
  values: [begin, end, lower-ttl, restore-ttl, "off", "on", prepare-target]
  example: begin
- key: plans[].steps[].command
  text: For a `hook` step, the name of a command in the host's `agent.yaml`. To call a webhook instead, set `endpoint`.
  example: flush-cache
- key: plans[].steps[].checks
  text: "For a `verify` step, what to check. `loss` measures downtime and data loss. `timeline` checks that the new primary continues the old primary's PostgreSQL timeline. `rows` and `checksums` compare table contents, and `rejoin` looks for diverged standbys. All of these except `loss` require a `postgres` endpoint. For a `check` step, the only value is `agent`, which asks Pacemaker whether the resources can move."
  values: [loss, timeline, rows, checksums, rejoin, agent]
  example: [loss, timeline]
- key: plans[].steps[].duration
  text: For a `wait` step, how long to wait. To wait for a state instead of a fixed time, set `until`.
  example: 30s
- key: plans[].steps[].until
  text: For a `wait` step, the state to wait for. With `writable`, the step waits until the primary accepts writes. With `rejoined`, it waits until each previous primary runs as a replica and has caught up. With `protected`, it waits until the cluster would survive another failure.
  values: [writable, rejoined, protected]
  example: protected
- key: plans[].steps[].message
  text: For `approve`, `notify` and `hook` steps, the text to show or send. A `notify` step requires it.
  example: Confirm that the batch jobs have stopped.
- key: plans[].steps[].approvers
  text: For an `approve` step, the users or roles (`approver` or `admin`) that can approve.
  default_text: any user who can approve
  example: [anna, ben]
- key: plans[].steps[].required_approvals
  text: For an `approve` step, the number of different users who must approve.
  default: 1
  example: 2
- key: plans[].steps[].escalate_after
  text: For an `approve` step, how long to wait for one entry in `approvers` before Quorate asks the next entry. Without this key, all approvers are asked at once.
  example: 5m

- key: freezes
  text: Periods in which planned changes are not allowed. During a freeze, recovery plans cannot run planned switchovers or power off hosts. An operator can override the freeze. Automatic failovers continue.
- key: freezes[].name
  text: The name of the freeze.
  required: true
  example: year-end
- key: freezes[].during
  text: The time windows of the freeze.
  required: true
  example: ["2030-12-20..2031-01-05"]
- key: freezes[].clusters
  text: The clusters to which the freeze applies.
  default_text: all clusters
  example: [shop]
- key: freezes[].reason
  text: The reason that is shown when the freeze blocks a step.
  example: Year-end closing

- key: rules
  text: Your own safety rules, which a recovery plan checks before it switches a cluster over or powers off a host. A `precondition` must be true before the step starts. An `invariant` must stay true, so it blocks any step that would violate it. Rules do not block automatic failovers.
- key: rules[].name
  text: The name of the rule.
  required: true
  example: keep-a-replica
- key: rules[].clusters
  text: The clusters that the rule protects. The rule applies to plan steps that act on these clusters.
  required: true
  example: [shop]
- key: rules[].invariant
  text: A condition that must stay true. A plan step that would make the condition false does not start. For example, `has-replica` blocks a step that would power off the last replica. The conditions `low-lag` and `synchronous` apply to the replica that would take over.
  typical: true
  values: [protected, at-site, has-replica, low-lag, synchronous]
  example: has-replica
- key: rules[].precondition
  text: A condition that must be true before a step starts.
  unchecked: true
  values: [protected, at-site, has-replica, low-lag, synchronous, storage-healthy]
  example: low-lag
- key: rules[].check
  text: For the precondition `storage-healthy`, the name of a `gluster` or `ceph` check.
  example: files
- key: rules[].condition_clusters
  text: The clusters on which the condition is checked. For example, to switch over `shop` only while `billing` has a replica, list `shop` in `clusters` and `billing` here.
  default_text: the value of `clusters`
  example: [billing]
- key: rules[].at_least
  text: How many of the clusters in `condition_clusters` must meet the condition.
  default_text: all of them
  example: 1
- key: rules[].site
  text: For the condition `at-site`, the site at which the primary must be. An `invariant` requires this key. In a `precondition`, the key is optional. Without it, a primary can move only to the site where the clusters in `condition_clusters` already have their primaries.
  default_text: the site to which the plan moves the primary
  example: north
- key: rules[].max_lag_time
  text: For the condition `low-lag`, the maximum replication lag as a duration.
  example: 2s
- key: rules[].max_lag
  text: For the condition `low-lag`, the maximum replication lag in bytes.
  unit: bytes
  example: 1048576

- key: drills
  text: Disaster recovery drills that run on a schedule or on request.
- key: drills[].name
  text: The name of the drill.
  required: true
  example: monthly-switchover
- key: drills[].kind
  text: What the drill tests. Five kinds cause real disruption. A `switchover` drill moves the primary, a `fence-test` drill powers a replica's host off, and a `witness-loss` drill disconnects a witness. A `partition` drill isolates database hosts, and a `delay` drill adds latency to their traffic. `partition` and `delay` are allowed only if all affected services are non-production.
  required: true
  values: [dry-run, switchover, fence-test, witness-loss, restore, alert, partition, delay]
  example: switchover
- key: drills[].cluster
  text: The cluster to test. This key is optional for an `alert` drill and for a drill that sets `site`. It is not allowed for a `witness-loss` drill.
  typical: true
  example: shop
- key: drills[].plan
  text: The plan that a `dry-run` or `switchover` drill runs. By default, Quorate generates a plan for the cluster.
  example: site-switchover
- key: drills[].to
  text: For `dry-run` and `switchover`, the target site or member.
  default_text: the best replica
  example: south
- key: drills[].host
  text: For a `fence-test` drill, the replica's host to power off. By default, each run picks the next replica. For a `restore` drill, the host on which the backup is restored.
  example: db2
- key: drills[].witness
  text: For `witness-loss`, the witness to disconnect.
  default_text: each witness in turn
  example: w3
- key: drills[].site
  text: For `partition` and `delay`, the site whose database hosts are isolated or delayed. If `cluster` is set too, only that cluster's hosts at the site are affected.
  default_text: no site (only the primary's host gets the fault)
  example: south
- key: drills[].duration
  text: For `fence-test` and `witness-loss`, how long the host stays off or the witness stays disconnected. For `partition` and `delay`, how long the network fault lasts, from `10s` to `1h`.
  default_text: "`1m` for `witness-loss`, `2m` for `partition` and `delay`, otherwise none"
  example: 2m
- key: drills[].delay
  text: The latency that a `delay` drill adds to each round trip, from `10ms` to `5s`. A `delay` drill requires this key.
  example: 200ms
- key: drills[].interval
  text: How often the drill runs, as a duration or a number of days, up to `366d`.
  typical: true
  default_text: only on request
  example: 30d
- key: drills[].windows
  text: The time windows for scheduled runs. A run must be able to start and finish within a window. This key requires `interval`.
  default_text: any time
  example: ["Sat 22:00-04:00 Europe/Dublin"]
- key: drills[].blackout_windows
  text: The time windows in which the drill is never scheduled.
  example: ["2030-12-20..2031-01-05"]
- key: drills[].announce_before
  text: How far in advance the witnesses announce a scheduled drill in the event log.
  default_text: for disruptive kinds, `24h` or a quarter of `interval`, whichever is shorter
  example: 2h
- key: drills[].timeout
  text: The time limit of the drill, up to 24h. A drill that exceeds the limit is stopped and fails. If you omit this key, Quorate adds the drill's `duration` to the default limit.
  example: 45m
- key: drills[].scenario
  text: A description of the scenario, for the report.
  example: The north site loses power.
- key: drills[].objectives
  text: The objectives of the drill, for the report.
  example: [Restore service within 30 seconds]
- key: drills[].assumptions
  text: The assumptions of the drill, for the report.
  example: [The south site is healthy]
- key: drills[].third_parties
  text: The third parties that are involved, for the report.
  example: [Hosting provider]

- key: hardware_health
  text: Monitors the power supplies and the storage of each host that has a `redfish` fence device. See [Hardware health and contracts](../guides/hardware.md).
- key: hardware_health.interval
  text: How often Quorate queries each host's BMC, from 10s to 24h. The value 0s turns the monitoring off.
  typical: true
  default_text: no monitoring
  example: 5m

- key: contracts
  text: Warranties, licenses and support contracts. Quorate lists them by their end date, and raises an alert before each ends. At most 1,000 contracts can be configured.
- key: contracts[].name
  text: The name of the contract.
  required: true
  example: db1-warranty
- key: contracts[].kind
  text: The type of the contract.
  required: true
  values: [warranty, license, support]
  example: warranty
- key: contracts[].vendor
  text: The company that provides the warranty, the license or the support.
  example: Dell
- key: contracts[].reference
  text: The contract number or the service tag. Do not enter a license key, because this value is not stored as a secret.
  example: 7XK4Q93
- key: contracts[].covers
  text: The components that the contract covers, each written as `KIND:NAME`. The kind is `host`, `site`, `cluster`, `service` or `third-party`.
  typical: true
  example: ["host:db1"]
- key: contracts[].ends
  text: The last day on which the contract is valid, in UTC.
  required: true
  example: "2029-03-31"
- key: contracts[].warn_before
  text: How far in advance Quorate alerts you that the contract will end. The minimum is 1d.
  default: 90d
  example: 180d
- key: contracts[].cost
  text: The cost of renewing the contract.
  typical: true
  default_text: unknown
  example: 1200
- key: contracts[].currency
  text: The three-letter code of the currency of `cost`. It is required if `cost` is set.
  typical: true
  example: EUR

- key: backup
  text: Scheduled, encrypted backups of the witnesses' own state. Each witness writes them to its own disk. They do not contain your databases.
- key: backup.recipients
  text: The public keys with which backups are encrypted, in the format of the tool `age`. Create a key pair with `witnessctl backup key create`. To restore a backup, you need one of the private keys.
  required: true
  example: [age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p]
- key: backup.interval
  text: The time between backups. The minimum is 1m.
  example: 6h
- key: backup.keep
  text: The number of backups that each witness keeps, up to 1,000.
  example: 28
- key: backup.max_age
  text: The age after which a backup is deleted.
  default_text: no limit
  example: 720h
- key: backup.alert_after
  text: How old the newest backup can be before an alert is raised.
  default_text: three times `interval`
  example: 48h

- key: change_review
  text: Whether configuration changes need a ticket or the approval of a second user. These requirements also apply when you change `change_review` itself. See [Change review](../guides/change-review.md).
- key: change_review.ticket
  text: With `required`, a change must name a ticket (`--ticket`).
  values: [optional, required]
  default: optional
  typical: true
  example: required
- key: change_review.approval
  text: With `two-person`, a change takes effect only when a second user approves it. Access control must be turned on, so that Quorate can tell users apart.
  values: [none, two-person]
  default: none
  typical: true
  example: two-person
- key: change_review.approval_timeout
  text: How long a change waits for approval before it expires, from 1m to 30d.
  default: 24h
  example: 72h
- key: change_review.during_freeze
  text: With `block`, a configuration change during a change freeze (see `freezes`) takes effect only if you apply it with `--emergency`.
  values: [block, allow]
  default_text: "`block` if a ticket or an approval is required, and otherwise `allow`"
  example: block

- key: collectors
  text: Syslog servers, such as a SIEM, that receive every new audit event over TLS. You can configure up to 8 collectors.
- key: collectors[].name
  text: The name of the collector.
  required: true
  example: siem
- key: collectors[].address
  text: The address of the server, as `HOST:PORT`.
  required: true
  example: "siem.example.org:6514"
- key: collectors[].format
  text: The format of the messages.
  values: [rfc5424, cef]
  default: rfc5424
  example: cef
- key: collectors[].server_name
  text: The name that the server's certificate must have.
  default_text: the host in `address`
  example: logs.example.org
- key: collectors[].ca
  like: providers[].settings(powerdns).ca
