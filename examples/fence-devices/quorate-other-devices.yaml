# One example for each of the other common fence drivers.
sites:
  - name: north

devices:
  - name: ipmi-db1
    driver: ipmi
    settings:
      address: 10.0.1.121
      user: fence
      password: change-me
  - name: relay-db1
    driver: relay
    settings:
      model: shelly-gen2
      url: http://10.0.1.141
      insecure: "true"            # required for plain HTTP
      output: "0"
      password: change-me
      identity: "24:A4:2C:39:11:5A"   # the relay's MAC address
  - name: vm-db1
    driver: agent
    settings:
      agent: fence_virsh
      plug: db1                   # the name of the virtual machine
      option.ip: 10.0.1.151
      option.username: fence
      option.password: change-me
  - name: manual-db1
    driver: manual
    settings:
      instructions: "Hall B, rack 4: unplug both power cords of db1"
      contact: "On-call engineer, extension 4711"

# A real host needs only the devices that fit its hardware.
hosts:
  - name: db1
    site: north
    addresses: [10.0.1.21]
    fence:
      - {level: 1, device: vm-db1}
      - {level: 2, device: ipmi-db1}
      - {level: 3, device: relay-db1}
      - {level: 4, device: manual-db1}
