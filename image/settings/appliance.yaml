# Settings for this Quorate witness.
#
# Editing this file is optional. If you leave it unchanged, the console shows a URL and a
# setup code, and you set up the witness in a browser.
#
# Otherwise, uncomment the lines that you need and enter your own values. The machine applies
# the file at boot and then deletes it. If the file has errors, it is kept, and the console and
# the setup page show the errors. Settings that you omit keep their current values.

# The name of the witness, which cannot be changed later, and its site.
#name: w2
#site: south

# The join token from `witnessctl witness invite`. By default, it expires after one hour.
#join: TOKEN

# A static address with its prefix length, the gateway and the DNS servers. The default is DHCP.
# If you use DHCP, reserve the address in the DHCP server.
#address: 10.0.2.11/24
#gateway: 10.0.2.1
#dns: 10.0.2.1, 10.0.2.2

# NTP servers. The default is the servers from DHCP, or else pool.ntp.org.
#ntp: ntp1.example.org, ntp2.example.org

# The network interface, by name or MAC address. The default is the first interface with a link.
#interface: eth0
# Alternatively, two interfaces in an active-backup bond.
#bond: eth0, eth1
# The VLAN ID, if the network is tagged.
#vlan: 30

# A syslog server that receives the console output.
#syslog: udp 10.0.1.5

# The anycast addresses for DNS, as in `bgp.dns_anycast` of the witnesses' configuration.
#anycast: 10.100.0.53

# How long the witness can be unhealthy before the machine reboots.
#unhealthy_timeout: 5m
