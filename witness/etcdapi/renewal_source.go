package etcdapi

import (
	"context"
	"slices"
	"sync"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

// renewalSources remembers from which address each Patroni member last renewed its lease at this
// witness. Renewals are not in the Raft log, so the replicated state does not have this
// information.
type renewalSources struct {
	mu       sync.Mutex
	byMember map[memberID]renewalSource // The configuration bounds its size.
}

type memberID struct{ cluster, member string }

// renewalSource is the lease and the client IP address of one renewal.
type renewalSource struct {
	lease   int64
	address string
}

// checkAndRecord returns an error if a renewal comes from another host than the member's, or from a
// copy of the member. It compares the address with that of the previous renewal of the same lease.
// An accepted renewal is recorded for the next comparison.
func (r *renewalSources) checkAndRecord(
	registry *cluster.Registry, c *cluster.Cluster, member *cluster.MemberSpec, current renewalSource,
) *entry.Error {
	r.mu.Lock()
	defer r.mu.Unlock()
	id := memberID{c.Name, member.Name}
	var previousAddress string
	if last := r.byMember[id]; last.lease == current.lease {
		previousAddress = last.address
	}
	if err := registry.CheckRenewal(c, member, previousAddress, current.address); err != nil {
		return err
	}
	if r.byMember == nil {
		r.byMember = map[memberID]renewalSource{}
	}
	r.byMember[id] = current
	return nil
}

// admitRenewal returns an error if a Patroni member's lease is renewed by any client other than
// that member. Such a client could keep the lease of a failed primary alive, and so prevent a
// failover. An accepted renewal is reported to onRenewal as a sign that the member's host is alive.
// Leases that belong to no configured member are not checked.
func (l *leaseService) admitRenewal(ctx context.Context, id int64) *entry.Error {
	if l.state == nil {
		return nil
	}
	registry := &l.state().Registry
	c, member := registry.LeaseOwner(id)
	if c == nil {
		return nil
	}
	if acc := accountOf(ctx); acc != nil {
		if allowed, isLimited := acc.allowedMembers[c.Name]; isLimited && !slices.Contains(allowed, member.Name) {
			return entry.Refusedf(cluster.RuleCredential,
				"cannot renew the lease, because it belongs to another member of cluster %s. "+
					"Check that each member uses its own credentials", c.Name)
		}
	}
	from := host.CanonicalAddress(remoteAddrOf(ctx))
	if err := l.sources.checkAndRecord(registry, c, member, renewalSource{lease: id, address: from}); err != nil {
		return err
	}
	// A renewal from the address of another host does not show that the member's host is alive. The
	// second argument is the time within which the next renewal is due.
	if l.onRenewal != nil && registry.OtherHostAt(c, member.Host, from) == "" {
		l.onRenewal(member.Host, cluster.RenewalTimeout(c.Settings))
	}
	return nil
}
