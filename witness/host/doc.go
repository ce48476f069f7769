// Package host is the machines that can be powered off: sites, hosts and fence devices as they are declared, their signs of life,
// which witness could switch them by which device, and how far a device is believed. It does not know why a host should go off
// (see package cluster), and touches none: probe/ looks at hosts, fence/ switches them.
//
// Start at [Inventory], then signal.go and trust.go.
package host
