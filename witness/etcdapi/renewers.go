package etcdapi

import (
	"context"
	"slices"
	"sync"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

// renewers remembers from which address each Patroni member has last renewed its lease at this
// witness. Renewals are not in the Raft log, so the state cannot tell.
type renewers struct {
	mu       sync.Mutex
	byMember map[memberID]renewer // The configuration bounds its size.
}

type memberID struct{ cluster, member string }

type renewer struct {
	lease   int64
	address string
}

// admit checks the source address of a renewal, and remembers it if it passes.
func (r *renewers) admit(s *cluster.Registry, c *cluster.Cluster, member *cluster.MemberSpec, now renewer) *entry.Error {
	r.mu.Lock()
	defer r.mu.Unlock()
	id := memberID{c.Name, member.Name}
	var before string
	if last := r.byMember[id]; last.lease == now.lease {
		before = last.address
	}
	if err := s.CheckRenewal(c, member, before, now.address); err != nil {
		return err
	}
	if r.byMember == nil {
		r.byMember = map[memberID]renewer{}
	}
	r.byMember[id] = now
	return nil
}

// admitRenewal refuses the renewal of a Patroni member's lease by anyone but that member, who could
// otherwise keep the lease of a dead primary alive. It reports other renewals as signs of life.
func (l *leases) admitRenewal(ctx context.Context, id int64) *entry.Error {
	if l.state == nil {
		return nil
	}
	s := &l.state().Registry
	c, member := s.LeaseOwner(id)
	if c == nil {
		return nil
	}
	if acc := accountOf(ctx); acc != nil {
		if allowed, isLimited := acc.members[c.Name]; isLimited && !slices.Contains(allowed, member.Name) {
			return entry.Refusedf(cluster.RuleCredential, "cannot renew the lease, because the lease belongs to another member of %s", c.Name)
		}
	}
	from := host.CanonicalAddress(connOf(ctx))
	if err := l.renewers.admit(s, c, member, renewer{lease: id, address: from}); err != nil {
		return err
	}
	if l.renewed != nil && s.OtherHostAt(c, member.Host, from) == "" {
		l.renewed(member.Host, cluster.RenewalTimeout(c.Settings))
	}
	return nil
}
