// Package snmppdu simulates power distribution units (PDUs) that are controlled through SNMP. It
// models their objects, the effect of commands, the real state of each outlet, and their faults. A
// simulated PDU either serves SNMP directly ([Agent]), or runs behind Debian's snmpd, an
// independent SNMP agent ([Handler]).
//
// The product profiles are written from the vendors' MIBs and from recordings of real devices. They
// share nothing with the driver in fencing/pdu, because a wrong number in shared code would pass
// every test.
package snmppdu
