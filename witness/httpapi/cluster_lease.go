package httpapi

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/apiconv"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

type leaseInput[B interface{ MemberName() string }] struct {
	Lease string `path:"lease" maxLength:"63" doc:"name of a cluster of kind lease"`
	Body  B
}

func (in *leaseInput[B]) target(*witness.State) access.Target {
	return access.Target{Cluster: in.Lease, Member: in.Body.MemberName()}
}

// said returns a call as the state machine takes it, with what this witness knows about its sender.
func (a *API) said(ctx context.Context, name string, c *api.LeaseRequest) lease.MemberUpdate {
	s, sender := a.b.State(), callerOf(ctx)
	m := lease.MemberUpdate{Lease: name, Member: c.Member, Session: lease.SessionID(name, c), Report: apiconv.StoredReport(c.Report)}
	m.Origin = lease.Origin{Machine: c.MachineID, Boot: c.BootID}
	m.Uptime = c.Uptime.Std().Milliseconds()
	var local []string
	for _, text := range c.Addresses {
		if address := host.CanonicalAddress(text); address != "" {
			local = append(local, address)
		}
	}
	m.SetAddress(&s.Registry, host.CanonicalAddress(sender.address), local)
	anyMember := access.Target{Cluster: name, Member: access.AnyMember}
	m.SharedCredential = !sender.who.AuthDisabled && s.Authorize(sender.who, access.PermissionKeys, anyMember).Allowed
	return m
}

func (a *API) acquire(ctx context.Context, in *leaseInput[api.LeaseRequest]) (api.LeaseBody, error) {
	m := a.said(ctx, in.Lease, &in.Body)
	m.Acquire = true
	return a.answer(ctx, m)
}

func (a *API) renew(ctx context.Context, in *leaseInput[api.LeaseRequest]) (api.LeaseBody, error) {
	return a.answer(ctx, a.said(ctx, in.Lease, &in.Body))
}

func (a *API) release(ctx context.Context, in *leaseInput[api.ReleaseRequest]) (api.LeaseBody, error) {
	m, b := a.said(ctx, in.Lease, &in.Body.LeaseRequest), &in.Body
	if b.Epoch == 0 && !b.EndSession {
		return api.LeaseBody{}, errorf(entry.CodeInvalid, "a request to release a lease must set `epoch` or `leave`. "+
			"Otherwise a delayed request could release the lease after the member has acquired it again")
	}
	m.Release, m.Epoch, m.Unused, m.Leave = true, b.Epoch, b.Unused, b.EndSession
	return a.answer(ctx, m)
}

func (a *API) answer(ctx context.Context, m lease.MemberUpdate) (api.LeaseBody, error) {
	answer, err := a.hear(ctx, m)
	return api.LeaseBody{LeaseResponse: answer}, err
}

// hear renews a session first, so that a slow disk does not cost it; then the log gets what is new.
func (a *API) hear(ctx context.Context, m lease.MemberUpdate) (api.LeaseResponse, error) {
	if err := lease.ValidateReport(&m.Report); err != nil {
		return api.LeaseResponse{}, err
	}
	if err := a.checkOrigin(ctx, m); err != nil {
		return api.LeaseResponse{}, err
	}
	if err := a.checkUptime(&m); err != nil {
		return api.LeaseResponse{}, err
	}
	a.noteRenewal(&m)
	ttl, err := a.b.Renew(ctx, m.Session)
	if err != nil {
		return api.LeaseResponse{}, err
	}
	s := a.b.State()
	now := a.clusterTime(s)
	c, refusal := m.FindCluster(&s.Registry)
	if refusal == nil {
		refusal = m.CheckOrigin(&s.Registry, c, now) // The state was perhaps outdated before the renewal.
	}
	if refusal == nil && !m.Release && !m.ReinstatesLease(&s.Registry, c, now) {
		refusal = m.CheckSession(c)
		if refusal != nil && m.ContradictsOff(&s.Registry, c, now) {
			_, _ = a.propose(ctx, m) // The log refuses it too. If it gets lost, the next call repeats it.
		}
	}
	if refusal != nil {
		return api.LeaseResponse{}, refusal
	}
	switch m.Urgency(&s.Registry, c, now) {
	case lease.UrgencyBatched:
		a.positions.add(a.b, m)
	case lease.UrgencyImmediate:
		_, err = a.propose(ctx, m)
	}
	begins := ttl == 0 && !m.Release
	if err == nil && begins { // it has just begun, by this call or by its twin at another witness
		ttl, err = a.b.Renew(ctx, m.Session)
	}
	if err != nil {
		return api.LeaseResponse{}, err
	}
	s = a.b.State()
	if c, refusal = m.FindCluster(&s.Registry); refusal != nil {
		return api.LeaseResponse{}, refusal
	}
	if begins {
		a.noteRenewal(&m)
	}
	out := m.Response(&s.Registry, c, max(now, s.Now), ttl)
	if out.TTL == 0 && !m.Release {
		return api.LeaseResponse{}, m.SessionEndedError()
	}
	if out.Failsafe != nil {
		lease.AddFailsafeKeys(&out, a.failsafeSecret())
	}
	return out, nil
}

// failsafeSecret returns nil while this witness has no data key. A renewal must not fail for that.
func (a *API) failsafeSecret() []byte {
	if a.opts.DeriveKey == nil {
		return nil
	}
	secret, _ := a.opts.DeriveKey(lease.FailsafeKeyPurpose)
	return secret
}

// checkUptime refuses the call of a resumed snapshot. See [uptimes].
func (a *API) checkUptime(m *lease.MemberUpdate) *entry.Error {
	s := a.b.State()
	c, notFound := m.FindCluster(&s.Registry)
	if m.Uptime == 0 || notFound != nil || !m.IsFromSessionOrigin(&s.Registry, c) {
		return nil
	}
	return a.uptimes.check(m)
}

// noteRenewal reports a call as a sign of life of its member's host. It needs no quorum.
func (a *API) noteRenewal(m *lease.MemberUpdate) {
	s := a.b.State()
	c, notFound := m.FindCluster(&s.Registry)
	if a.opts.OnRenewal == nil || notFound != nil {
		return
	}
	if m.IsSignOfLife(&s.Registry, c) {
		a.opts.OnRenewal(c.Spec.Member(m.Member).Host, cluster.RenewalTimeout(c.Settings))
	}
}

func (a *API) clusterTime(s *witness.State) entry.Time {
	return a.b.ElapsedAt(time.Now()).Add(-s.Leaderless)
}

// checkOrigin refuses a call from the wrong machine before the call can renew the session. It costs
// nothing for a call that passes.
func (a *API) checkOrigin(ctx context.Context, m lease.MemberUpdate) error {
	check := func(s *witness.State) (refusal *entry.Error, isNews bool) {
		c, notFound := m.FindCluster(&s.Registry)
		if notFound != nil {
			return nil, false
		}
		now := a.clusterTime(s)
		refusal = m.CheckOrigin(&s.Registry, c, now)
		return refusal, refusal != nil && m.RefusalNeedsLogEntry(c, refusal, now)
	}
	if refusal, _ := check(a.b.State()); refusal == nil {
		return nil
	}
	s, err := a.read(ctx, true)
	if err != nil {
		return err
	}
	refusal, isNews := check(s)
	if refusal == nil {
		return nil
	}
	if isNews {
		_, err := a.propose(ctx, m)
		return err
	}
	return refusal
}

// positions gathers what nobody waits for into few entries. One that is lost comes again with the next renewal.
type positions struct {
	mu sync.Mutex
	of map[int64]lease.MemberUpdate // by session
}

const (
	positionsEvery = 500 * time.Millisecond
	positionsMost  = 200 // in one entry
)

func (p *positions) add(b Backend, m lease.MemberUpdate) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.of == nil {
		p.of = map[int64]lease.MemberUpdate{}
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
		if _, err := b.Propose(ctx, lease.PositionBatch{Items: items}); err != nil {
			return
		}
	}
}
