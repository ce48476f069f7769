package vip

import (
	"log/slog"
	"net/netip"
	"time"

	"github.com/quorate/quorate/witness/agent/vip/core"
)

// maxStepsAtOnce allows for removing, adding and announcing an address.
const maxStepsAtOnce = 3

// Assigned is an address that another program, such as CTDB, has assigned to this host. Like a
// virtual IP, it has a lifetime in the kernel, so it disappears even if the agent hangs or dies.
type Assigned struct{ address address }

// NewAssigned returns an address with the prefix length of its subnet. It changes nothing yet.
func NewAssigned(prefix netip.Prefix, interfaceName string, log *slog.Logger) *Assigned {
	return &Assigned{address{
		ip:            prefix.Addr(),
		prefixLength:  prefix.Bits(),
		interfaceName: interfaceName,
		log:           log.With("address", prefix.Addr()),
	}}
}

// Reconcile adds, extends, announces or removes the address, as the claim requires. Call it several
// times a second.
func (a *Assigned) Reconcile(claim core.Claim) (problem Problem) {
	for range maxStepsAtOnce {
		var stepAt, wakeAt time.Duration
		wakeAt, problem = a.address.reconcile(func(now time.Duration) core.Claim {
			stepAt = now
			return claim
		})
		if wakeAt > stepAt {
			break
		}
	}
	return problem
}

// IsPresent reports whether this host has the address, regardless of which program has added it.
func IsPresent(ip netip.Addr) (bool, error) {
	found, err := locateAddress(ip)
	return found.isForeign || found.presence != core.Absent, err
}
