package vip

import (
	"cmp"
	"log/slog"
	"net"
	"net/netip"
	"time"

	"github.com/quorate/quorate/witness/agent/selffence"
	"github.com/quorate/quorate/witness/agent/vip/core"
)

// retryDelay is the pause after a system call has failed.
const retryDelay = 200 * time.Millisecond

// address performs the steps of the core for one virtual IP address. It logs in goroutines, because
// a blocked log must not delay a change of the address.
type address struct {
	ip            netip.Addr
	prefixLength  int    // It is 0 for the full length.
	interfaceName string // It is "" if the interface follows from the subnet.
	log           *slog.Logger

	placement       core.Placement
	link            int // The interface to which this agent has last added the address, or 0.
	wasPresent      bool
	announceProblem Problem // The result of the last announcement.
}

// ipWithPrefix returns the address with its prefix length, which is the full length by default. Such
// an IPv4 address is in no subnet, so the kernel does not prefer it as a source address, and removes
// no secondary addresses along with it.
func (a *address) ipWithPrefix() netip.Prefix {
	return netip.PrefixFrom(a.ip, cmp.Or(a.prefixLength, a.ip.BitLen()))
}

// reconcile performs the next step. It returns when the following step is due, and any problem.
func (a *address) reconcile(claimAt func(now time.Duration) core.Claim) (wakeAt time.Duration, _ Problem) {
	found, err := locatePrefix(a.ipWithPrefix())
	if err != nil {
		return selffence.Now() + retryDelay,
			newProblem("the virtual IP cannot be managed, because this host's addresses cannot be listed", err)
	}
	a.logChange(found.presence != core.Absent)
	link, problem := a.chooseLink(found)
	// The clock is read last, because the lifetime counts from the system call that sets it.
	now := selffence.Now()
	claim := claimAt(now)
	// The previous agent may have had another interface in its configuration.
	isMisplaced := found.presence != core.Absent && link != found.link
	if problem != (Problem{}) || isMisplaced {
		claim = core.Claim{}
	}
	step := a.placement.Next(now, claim, found.presence)
	switch {
	case step.Lifetime > 0:
		if err := setAddress(a.ipWithPrefix(), link, step.Lifetime); err != nil {
			a.placement.Reset()
			return now + retryDelay,
				newProblem("clients cannot reach the primary, because the virtual IP cannot be assigned", err)
		}
		a.link = link
	case step.Remove:
		if err := removeAddress(a.ipWithPrefix(), found.link); err != nil {
			return now + retryDelay,
				newProblem("the virtual IP cannot be removed. It stays on this host for a few seconds until the "+
					"address expires", err)
		}
		a.logChange(false)
		if isMisplaced {
			step.WakeAt = now
		}
	case step.Announce:
		a.announceProblem = Problem{}
		if err := announceAddress(a.ip, link); err != nil {
			a.announceProblem = newProblem("the agent cannot announce the virtual IP on the network, so clients may "+
				"not find it. Check that the interface is up and uses Ethernet", err)
		}
	}
	return step.WakeAt, cmp.Or(problem, a.announceProblem)
}

func (a *address) logChange(isPresent bool) {
	if isPresent == a.wasPresent {
		return
	}
	a.wasPresent = isPresent
	if isPresent {
		go a.log.Info("this host has the virtual IP")
		return
	}
	a.announceProblem = Problem{}
	go a.log.Info("this host no longer has the virtual IP")
}

// chooseLink returns the index of the interface for the address, or the reason why this host cannot
// have the address.
func (a *address) chooseLink(found location) (link int, _ Problem) {
	switch {
	case found.isForeign:
		return 0, Problem{Message: "the agent cannot manage the virtual IP, because another program has added it to " +
			"this host. Stop that program and remove the address, or choose an unused address"}
	case found.presence != core.Absent && (a.interfaceName == "" || found.link == a.link):
		return found.link, Problem{}
	case lacksCapabilities():
		return 0, Problem{Message: "this host cannot take the virtual IP, because the agent lacks privileges. " +
			"Run the agent as root, or with the capabilities CAP_NET_ADMIN and CAP_NET_RAW"}
	case a.interfaceName != "":
		iface, err := net.InterfaceByName(a.interfaceName)
		if err != nil {
			return 0, newProblem("this host cannot take the virtual IP, because it has no interface "+
				a.interfaceName+". Correct `interface` in agent.yaml", err)
		}
		return iface.Index, Problem{}
	case len(found.subnetLinks) == 0:
		return 0, Problem{Message: "this host cannot take the virtual IP, because no interface is in the virtual " +
			"IP's subnet. " +
			"Correct the address, or set `interface` in agent.yaml"}
	case len(found.subnetLinks) > 1:
		return 0, Problem{Message: "this host cannot take the virtual IP, because several interfaces are in the " +
			"virtual IP's subnet. Set `interface` in agent.yaml"}
	}
	return found.subnetLinks[0], Problem{}
}
