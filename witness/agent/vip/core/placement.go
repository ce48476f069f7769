// Package core decides until when this host may have a virtual IP address, and what to do about the
// address next. It has no clock, socket or file. All times are on CLOCK_BOOTTIME.
package core

import "time"

const (
	// KernelDelay is how long Linux may keep an address after its lifetime has ended. The kernel
	// looks for expired addresses at most once a second, and rounds its timer by up to 250 ms.
	KernelDelay = 1250 * time.Millisecond
	// MaxLifetime is the longest lifetime that an address gets. It limits how long the address
	// outlasts an agent that has hung or died, however long the lease is.
	MaxLifetime = 5 * time.Second
	// MinLeaseTTL is the shortest lease whose address lasts until failsafe mode extends the lease.
	// Failsafe mode starts after half of the TTL.
	MinLeaseTTL = 4 * time.Second
	// EvidenceTTL is how long one response of Patroni, corosync or a witness allows the address. It
	// counts from when the request was sent.
	EvidenceTTL = 5 * time.Second

	// minExtension avoids system calls that would hardly extend the lifetime.
	minExtension = 100 * time.Millisecond
	// wakeMargin is how much earlier than necessary a refresh is scheduled, because timers are
	// late.
	wakeMargin = 30 * time.Millisecond

	// The interval between two announcements doubles from the first value to the second.
	firstAnnounceInterval = 100 * time.Millisecond
	maxAnnounceInterval   = 2 * time.Second
)

// Claim is this host's permission to have the virtual IP addresses of a cluster.
type Claim struct {
	// Until is when the addresses must be gone. The zero value allows no address.
	Until time.Duration
	// Undecided means that the agent has just started and has no evidence yet. An address that the
	// previous agent has left is then neither extended nor removed.
	Undecided bool
}

// Presence is the state of an address in the kernel.
type Presence int

// These are the states of an address.
const (
	Absent    Presence = iota
	Tentative          // The kernel has an IPv6 address, but does not accept packets for it yet.
	Usable
)

// Step is the work to do for one address. At most one of Lifetime, Remove and Announce is set.
type Step struct {
	// Lifetime, if it is not 0, adds the address or replaces its lifetime. It is in whole seconds.
	Lifetime time.Duration
	Remove   bool
	Announce bool          // Announce sends a gratuitous ARP request or a neighbor advertisement.
	WakeAt   time.Duration // WakeAt is when to call Next again if the claim does not change.
}

// Placement keeps one address in line with a [Claim].
//
// Invariant: the address's lifetime in the kernel ends at least KernelDelay before the claim.
// Otherwise a frozen or killed agent would leave the address on two hosts.
type Placement struct {
	addedAt   time.Duration
	expiresAt time.Duration // When the lifetime that was last set ends, or 0 if it is unknown.

	announceAt       time.Duration
	announceInterval time.Duration
	announcedUntil   time.Duration // The claim's Until at the last announcement.
}

// Next returns the work to do now. If the caller fails to set a lifetime, it must call Reset.
func (p *Placement) Next(now time.Duration, claim Claim, presence Presence) Step {
	idle := Step{WakeAt: now + time.Second}
	if presence == Absent {
		p.Reset()
	}
	if claim.Undecided {
		return idle
	}
	latest := claim.Until - KernelDelay
	lifetime := min(latest-now, MaxLifetime).Truncate(time.Second)
	isTooLong := p.expiresAt == 0 || p.expiresAt > latest
	if lifetime < time.Second {
		if presence == Absent {
			return idle
		}
		if isTooLong || now >= latest {
			return Step{Remove: true, WakeAt: idle.WakeAt}
		}
		return Step{WakeAt: latest}
	}
	if isTooLong || now+lifetime >= p.expiresAt+minExtension {
		if p.expiresAt == 0 {
			p.addedAt = now
		}
		p.expiresAt = now + lifetime
		return Step{Lifetime: lifetime, WakeAt: now}
	}
	step := Step{WakeAt: nextRefresh(now, latest)}
	if presence == Tentative {
		// This normally lasts for microseconds, but it does not end while the link is down.
		step.WakeAt = min(step.WakeAt, now+max(now-p.addedAt, time.Millisecond))
		return step
	}
	step.Announce = p.takeAnnouncement(now, claim)
	if p.announceAt > now {
		step.WakeAt = min(step.WakeAt, p.announceAt)
	}
	return step
}

// Reset forgets the address's lifetime and restarts the announcements.
func (p *Placement) Reset() { *p = Placement{} }

// nextRefresh returns the next time at which latest is a whole number of seconds away. A lifetime
// that is set at that time loses nothing to rounding.
func nextRefresh(now, latest time.Duration) time.Duration {
	delay := (latest-now)%time.Second - wakeMargin
	if delay <= 0 {
		delay += time.Second
	}
	return now + delay
}

// takeAnnouncement reports whether an announcement is due, and schedules the next one.
//
// The announcements never end, so that the neighbor caches are corrected after a network partition.
// They pause while the claim is not being extended, because this host may then have been replaced,
// and must not draw clients away from its successor.
func (p *Placement) takeAnnouncement(now time.Duration, claim Claim) bool {
	isPaused := p.announceInterval == maxAnnounceInterval && claim.Until <= p.announcedUntil
	if now < p.announceAt || isPaused {
		return false
	}
	p.announceInterval = min(max(2*p.announceInterval, firstAnnounceInterval), maxAnnounceInterval)
	p.announceAt = now + p.announceInterval
	p.announcedUntil = claim.Until
	return true
}
