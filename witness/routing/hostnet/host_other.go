//go:build !linux

package hostnet

import "net/netip"

// Host changes nothing on this operating system.
type Host struct{}

// Sync reports that anycast addresses are not supported.
func (*Host) Sync(local, _ []netip.Addr) (problems []string) {
	if len(local) > 0 {
		return []string{"This witness does not answer on the anycast addresses, because it does not run on Linux."}
	}
	return nil
}

// Close does nothing.
func (*Host) Close() {}
