package witness

import (
	"net"
	"net/netip"
	"strings"
)

// HostOf returns the host of an address with or without a port, in one spelling, to be compared.
func HostOf(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		address = host
	}
	if ip, err := netip.ParseAddr(address); err == nil {
		return ip.Unmap().String()
	}
	return strings.ToLower(strings.TrimSuffix(address, "."))
}
