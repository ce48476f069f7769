# Settings of this Quorate witness.
#
# You can leave this file alone: the machine then shows an address and a code on its
# screen, and you set it up with a browser.
#
# Or take the # away before the lines that you need, and write your own values. The machine
# reads the file when it starts, and removes it. If something is wrong in it, the file
# stays, and screen and page say what. What you do not name stays as it is.

# What it is called, for its whole life, and where it stands.
#name: w2
#site: south

# The token that `witnessctl member invite` has printed. It is good for one hour.
#join: TOKEN

# A fixed address, with the length of its network. Without these three, DHCP tells them:
# reserve the address there.
#address: 10.0.2.11/24
#gateway: 10.0.2.1
#dns: 10.0.2.1, 10.0.2.2

# Time servers. Without them: those of DHCP, or pool.ntp.org.
#ntp: ntp1.example.org, ntp2.example.org

# The network port, by name or MAC address. Without it: whichever has a cable.
#interface: eth0
# Or two ports, of which one waits for the other to fail.
#bond: eth0, eth1
# The number of a tagged network.
#vlan: 30

# A syslog server that gets all that the screen shows.
#syslog: udp 10.0.1.5

# How long the witness may be unwell until the machine starts again.
#patience: 5m
