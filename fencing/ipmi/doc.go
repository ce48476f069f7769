// Package ipmi powers a machine off through its BMC with IPMI 2.0 over LAN (RMCP+), and confirms
// that it is off. README.md is the guide for operators.
//
// The library github.com/bougou/go-ipmi builds and parses the messages. verifyingConn checks the
// format, the authentication code and the sequence number of each response before the library sees it.
package ipmi
