// Package ipmi powers a machine off through its BMC with IPMI 2.0 over LAN (RMCP+), and confirms
// that it is off. README.md is the guide for operators.
//
// The library github.com/bougou/go-ipmi builds and parses the messages. Version 0.9.1 does not
// verify the authentication code of a response, its origin or its format, so verifyingConn performs
// these checks.
package ipmi
