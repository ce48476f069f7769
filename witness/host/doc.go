// Package host models the machines that can be powered off. It contains the configuration of sites,
// hosts and fence devices, the signs of life that the witnesses report, which witness can use which
// device, and whether a device is known to control the right host.
//
// The package does not decide when to power a host off (see package cluster), and it contacts no
// host. The subpackage probe checks hosts, and the subpackage fence switches their power.
//
// Start reading at [Inventory], then read signal.go and trust.go.
package host
