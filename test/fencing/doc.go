// Package fencing tests the fence drivers against real programs. Debian's snmpd acts as a power
// distribution unit (PDU), and Debian's fence agents are compared with our drivers on the same
// devices. Run the tests with `make integration RUN=fencing`.
package fencing
