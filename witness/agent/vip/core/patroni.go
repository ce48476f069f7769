package core

import "time"

const (
	// startDelay is how long a new agent waits for the witnesses before it believes Patroni alone.
	startDelay = 300 * time.Millisecond
	// promotionGrace is how long Patroni may take to notice that it has acquired the leader key.
	promotionGrace = time.Second
)

// View is the state of a Patroni cluster as one witness has reported it.
type View struct {
	Epoch      uint64 // Epoch increases with every promotion.
	Primary    string // Primary holds the leader key. It is "" after the release that ends the epoch.
	LeaseEnded bool   // LeaseEnded means that the primary's lease has expired or was revoked.
}

// Answer is what the member's own Patroni has reported.
type Answer int

// These are the answers of Patroni.
const (
	NotLeader Answer = iota
	// Unconfirmed means that PostgreSQL runs as a primary, but Patroni does not report a leader. That
	// is the case after a restart of Patroni, until it has read the leader key.
	Unconfirmed
	Leader
	FailsafeLeader // Patroni remains the leader because it reaches all other members.
)

// isAfter reports whether v shows a promotion or a release that other does not show.
func (v View) isAfter(other View) bool {
	if v.Epoch != other.Epoch {
		return v.Epoch > other.Epoch
	}
	return v.Primary == "" && other.Primary != ""
}

// Patroni derives the claim of one member of a Patroni cluster.
//
// The main evidence is the member's own Patroni, which remains the leader in failsafe mode. A
// leader that can neither renew its lease nor reach all members steps down about loop_wait +
// retry_timeout after its last renewal. The addresses are therefore gone in time if the lease lasts
// at least EvidenceTTL longer.
//
// The witnesses add what Patroni cannot report: a promotion at the moment of its commit, the
// release of a primary that has not noticed it yet, and the remaining lease while Patroni does not
// respond.
type Patroni struct {
	member    string
	startedAt time.Duration

	view    View // The latest view of any witness.
	hasView bool
	// deposed means that the witnesses have reported another primary or none, and that Patroni has
	// not agreed yet. Patroni's reports that it is the leader are outdated meanwhile.
	deposed    bool
	promotedAt time.Duration
	answer     Answer // The latest answer.
	hasAnswer  bool   // Patroni has reported at least once whether it is the leader.

	byPatroni, byWitnesses time.Duration // Until when each kind of evidence allows the addresses.
}

// NewPatroni returns the state of an agent that starts at now.
func NewPatroni(now time.Duration, member string) *Patroni {
	return &Patroni{member: member, startedAt: now}
}

// HandleWatch processes the response to a long poll that was sent at the given time. The response
// allows the addresses only if it shows a new promotion of this member, whose lease is then still
// new. That claim counts from the request, so a response that was delayed for long allows nothing.
func (p *Patroni) HandleWatch(now, sent time.Duration, view View) {
	hadView := p.hasView
	isNew := p.updateView(view)
	isLivePrimary := view.Primary == p.member && !view.LeaseEnded
	if hadView && isNew && isLivePrimary {
		p.promotedAt = now
		p.byWitnesses = sent + EvidenceTTL
	}
}

// updateView ends the claim if a view contradicts it, and reports whether the view is the new latest.
func (p *Patroni) updateView(view View) (isNew bool) {
	if view.Epoch == p.view.Epoch && view.LeaseEnded {
		p.byWitnesses = 0
	}
	if p.hasView && !view.isAfter(p.view) {
		return false
	}
	p.view, p.hasView = view, true
	if view.Primary != p.member {
		p.byWitnesses = 0
	}
	p.deposed = view.Primary != p.member && !p.isFailsafeWithoutKey()
	if p.deposed {
		p.byPatroni = 0
	}
	return true
}

// isFailsafeWithoutKey reports whether failsafe mode keeps this member running although no member
// has the leader key. That happens after a restore of the witnesses, or if the lease has expired in
// a cluster without fencing. The replicas do not take over meanwhile.
func (p *Patroni) isFailsafeWithoutKey() bool {
	return p.answer == FailsafeLeader && p.view.Primary == ""
}

// HandleLease processes a linearizable read, with the time that the primary's lease had left.
func (p *Patroni) HandleLease(sent time.Duration, view View, left time.Duration) {
	p.updateView(view)
	isCurrent := !p.view.isAfter(view)
	if isCurrent && view.Primary == p.member && !view.LeaseEnded {
		p.byWitnesses = max(p.byWitnesses, sent+min(left, EvidenceTTL))
	}
}

// HandleAnswer processes Patroni's response to a request that was sent at the given time.
func (p *Patroni) HandleAnswer(sent time.Duration, answer Answer) {
	p.answer = answer
	switch answer {
	case Leader, FailsafeLeader:
		p.hasAnswer = true
		p.deposed = p.deposed && !p.isFailsafeWithoutKey()
		if !p.deposed {
			p.byPatroni = sent + EvidenceTTL
		}
	case Unconfirmed:
		p.byPatroni = 0 // Only the remaining lease can still allow the addresses.
	case NotLeader:
		p.hasAnswer, p.deposed = true, false
		p.byPatroni = 0
		if sent >= p.promotedAt+promotionGrace {
			p.byWitnesses = 0
		}
	}
}

// Rival returns the member that the witnesses name as the primary, if that keeps the addresses from
// a Patroni that reports itself as the leader. Otherwise it returns "".
func (p *Patroni) Rival() string {
	if p.deposed && p.ReportsLeader() {
		return p.view.Primary
	}
	return ""
}

// ReportsLeader reports whether Patroni's latest answer was that it is the leader.
func (p *Patroni) ReportsLeader() bool { return p.answer >= Leader }

// MayBePrimary reports whether the latest view of the witnesses names this member.
func (p *Patroni) MayBePrimary() bool { return p.view.Primary == p.member }

// Claim returns the current claim.
func (p *Patroni) Claim(now time.Duration) Claim {
	until := max(p.byPatroni, p.byWitnesses)
	awaitsWitnesses := !p.hasView && now < p.startedAt+startDelay
	awaitsEvidence := until == 0 && !p.hasAnswer && !p.deposed
	return Claim{Until: until, Undecided: awaitsWitnesses || awaitsEvidence}
}
