package httpapi

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"quorate/internal/panics"
	"quorate/witness"
	"quorate/witness/access"
	"quorate/witness/cluster/lease"
	"quorate/witness/entry"
)

type leaseInput[B any] struct {
	Lease string `path:"lease" maxLength:"63" doc:"the name of a cluster of kind lease"`
	Body  B
}

func (in *leaseInput[B]) target(*witness.State) access.Target {
	return access.Target{Cluster: in.Lease}
}

// LeaseAnswer is what a member of a lease is told.
type LeaseAnswer struct {
	Meta
	lease.Answer
}

func said(name string, c *lease.Call) lease.Said {
	return lease.Said{Lease: name, Member: c.Member, Session: lease.SessionID(name, c), Report: c.Report}
}

func (a *API) acquire(ctx context.Context, in *leaseInput[lease.Call]) (LeaseAnswer, error) {
	m := said(in.Lease, &in.Body)
	m.Acquire = true
	return a.answer(ctx, m)
}

func (a *API) renew(ctx context.Context, in *leaseInput[lease.Call]) (LeaseAnswer, error) {
	return a.answer(ctx, said(in.Lease, &in.Body))
}

func (a *API) release(ctx context.Context, in *leaseInput[lease.ReleaseCall]) (LeaseAnswer, error) {
	m, b := said(in.Lease, &in.Body.Call), &in.Body
	if b.Epoch == 0 && !b.Leave {
		return LeaseAnswer{}, errorf(entry.CodeInvalid, "say which epoch is given up, or leave: a release that comes late must not end a later one")
	}
	m.Release, m.Epoch, m.Unused, m.Leave = true, b.Epoch, b.Unused, b.Leave
	return a.answer(ctx, m)
}

func (a *API) answer(ctx context.Context, m lease.Said) (LeaseAnswer, error) {
	answer, err := a.hear(ctx, m)
	return LeaseAnswer{Answer: answer}, err
}

// hear renews a session first, so that a slow disk does not cost it; then the log gets what is new.
func (a *API) hear(ctx context.Context, m lease.Said) (lease.Answer, error) {
	if err := m.Report.Validate(); err != nil {
		return lease.Answer{}, err
	}
	ttl, err := a.b.Renew(ctx, m.Session)
	if err != nil {
		return lease.Answer{}, err
	}
	s := a.b.State()
	c, refusal := m.Find(&s.Registry)
	if refusal == nil && !m.Release {
		refusal = m.Refusal(c)
	}
	if refusal != nil {
		return lease.Answer{}, refusal
	}
	now := a.b.ElapsedAt(time.Now()) - s.Leaderless
	switch m.Needs(&s.Registry, c, now) {
	case lease.Later:
		a.positions.add(a.b, m)
	case lease.Now:
		_, err = a.propose(ctx, m)
	}
	if err == nil && ttl == 0 && !m.Release { // it has just begun, by this call or by its twin at another witness
		ttl, err = a.b.Renew(ctx, m.Session)
	}
	if err != nil {
		return lease.Answer{}, err
	}
	s = a.b.State()
	if c, refusal = m.Find(&s.Registry); refusal != nil {
		return lease.Answer{}, refusal
	}
	out := m.Answer(&s.Registry, c, max(now, s.Now), ttl)
	if out.TTL == 0 && !m.Release {
		return lease.Answer{}, m.Ended()
	}
	return out, nil
}

// positions gathers what nobody waits for into few entries. One that is lost comes again with the next renewal.
type positions struct {
	mu sync.Mutex
	of map[int64]lease.Said // by session
}

const (
	positionsEvery = 500 * time.Millisecond
	positionsMost  = 200 // in one entry
)

func (p *positions) add(b Backend, m lease.Said) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.of == nil {
		p.of = map[int64]lease.Said{}
		panics.AfterFunc(positionsEvery, func() { p.propose(b) })
	}
	m.Acquire = false
	p.of[m.Session] = m
}

func (p *positions) propose(b Backend) {
	p.mu.Lock()
	all := slices.Collect(maps.Values(p.of))
	p.of = nil
	p.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), proposeTime)
	defer cancel()
	for items := range slices.Chunk(all, positionsMost) {
		if _, err := b.Propose(ctx, lease.Positions{Items: items}); err != nil {
			return
		}
	}
}
