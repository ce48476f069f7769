package patroni

import (
	"cmp"
	"time"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni/eligibility"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// Name is what `kind:` says in the configuration.
const Name = "patroni"

// Kind is PostgreSQL under Patroni.
type Kind struct{ cluster.LeaseBase }

// Name returns [Name].
func (Kind) Name() string { return Name }

// The compiler checks here that the optional interfaces are implemented.
var _ interface {
	cluster.ExternalSwitchovers
	cluster.ProbeRecorder
	cluster.SuccessionKind
	cluster.EvidenceTracker
} = Kind{}

// Traits implements [cluster.Kind].
func (Kind) Traits() cluster.Traits {
	return cluster.Traits{
		SinglePrimary:    true,
		ClientsWriteKeys: true,
		PatroniAPI:       true,
		SyncEvidence:     true,
		WALPositions:     true,
		DefaultMaxLag:    eligibility.DefaultMaxLag,
		DefaultPort:      5432,
	}
}

// Commands implements [cluster.Lifecycle].
func (Kind) Commands() []entry.Handler[cluster.Tx] {
	return []entry.Handler[cluster.Tx]{entry.NewHandler(confirmWatchdogs)}
}

// Validate checks the policies of fencing, and that the keys are those of no other cluster.
func (k Kind) Validate(v *host.Validator, p string, c *cluster.ClusterSpec) {
	cluster.RejectOtherKinds(v, p, c, c.PatroniSpec)
	v.OneOf(p+".fencing", c.Fencing, "", cluster.FencingRequired, cluster.FencingSelf, cluster.FencingNone)
	v.OneOf(p+".fast_failover", c.FastFailover, "", cluster.FastFailoverOff, cluster.FastFailoverObserve, cluster.FastFailoverOn)
	v.OneOf(p+".dns_when_no_primary", c.DNSWhenNoPrimary, "", "nodata", "servfail", "last-good")
	cluster.ValidateTimedEvidence(v, p, c)
	if !k.ProtectsLeaderKey(c) && c.FastFailover == cluster.FastFailoverOn {
		v.Add(p+".fast_failover", "cluster %q cannot use `fast_failover: on` with `fencing: none`. Without fencing, the lease has to expire first", c.Name)
	}
	cluster.ValidateAcceptedEvidence(v, p, c, k.Traits())
	cluster.ValidateRequestPolicy(v, p, c)
	cluster.ValidatePrefix(v, p, c)
	cluster.ValidateMembers(v, p, c, k.UsesFenceDevices(c))
}

// Adopt notes that nobody has led the cluster here yet: see mayArrive.
func (k Kind) Adopt(tx cluster.Tx, c *cluster.Cluster) {
	c.NeverHadPrimary = true
	k.LeaseBase.Adopt(tx, c)
	k.PrimaryLeaseChanged(tx, c.Name) // Restarts from before the cluster was configured are not known.
}

// Restore gives a primary that the state does not know the time to step down: see maySettle.
func (Kind) Restore(tx cluster.Tx, c *cluster.Cluster) {
	old := StateOf(c)
	c.KindState = &State{Failsafe: old.Failsafe, QuorumCommit: old.QuorumCommit, StaleSyncRevision: old.StaleSyncRevision}
	if c.ProtectsLeaderKey() {
		c.SettleUntil = tx.State.Now.Add(selfDemotion(c.Settings))
	}
}

// CheckPromotion refuses a replica while a primary may run that the witnesses have never granted.
func (Kind) CheckPromotion(s *cluster.Registry, c *cluster.Cluster, member string) *entry.Error {
	return cmp.Or(mayArrive(s, c, member), maySettle(s, c, member))
}

// selfDemotion is how long a primary may go on that has lost the witnesses:
// Patroni's ttl, with a margin for clocks and a slow loop.
func selfDemotion(p cluster.Settings) time.Duration {
	ttl := min(p.TTL, 3600)
	if ttl <= 0 {
		ttl = 30
	}
	return time.Duration(ttl)*time.Second*11/10 + 5*time.Second
}

// maySettle keeps replicas from taking a cluster over after a restore, as long as
// a primary that the state does not know may still be running. Time alone proves
// nothing: PostgreSQL may go on without its Patroni. So each other member has to
// say itself that it is none, or its host has to be off.
func maySettle(s *cluster.Registry, c *cluster.Cluster, member string) *entry.Error {
	if c.SettleUntil == 0 {
		return nil
	}
	if m := c.MemberNamed(member); m != nil && claimsPrimary(m) {
		return nil
	}
	if s.Now >= c.SettleUntil {
		for _, other := range c.Spec.Members {
			m := c.MemberNamed(other.Name)
			if other.Name != member && !s.Host(other.Host).Fenced && (m == nil || claimsPrimary(m)) {
				return entry.Refuse("promotion.restored", message.New("promotion.restored",
					"member", other.Name, "cluster", c.Name, "host", other.Host))
			}
		}
		return nil
	}
	return entry.Refuse("promotion.restored", message.New("promotion.restored-wait",
		"cluster", c.Name, "member", member, "wait_seconds", c.SettleUntil.Sub(s.Now).Round(time.Second)))
}

// mayArrive keeps a replica from leading a cluster that is new here, as long as
// its primary may still run with the store that it comes from. Whoever moves a
// cluster points its members here one after the other, and a replica that came
// first would find no leader. So every other member has to say itself that it is
// no primary, or its host has to be off. Whoever has not said what it is counts as a
// replica: Patroni goes on when that one write fails.
func mayArrive(s *cluster.Registry, c *cluster.Cluster, member string) *entry.Error {
	if m := c.MemberNamed(member); !c.NeverHadPrimary || m != nil && claimsPrimary(m) {
		return nil
	}
	for _, other := range c.Spec.Members {
		m := c.MemberNamed(other.Name)
		if other.Name != member && !s.Host(other.Host).Fenced && (m == nil || claimsPrimary(m)) {
			return entry.Refuse("promotion.migrating", message.New("promotion.migrating",
				"primary", other.Name, "cluster", c.Name, "member", member, "host", other.Host))
		}
	}
	return nil
}

// bootstraps notes that a member makes a new database: Patroni writes an empty
// initialize key then, and with a database that exists it writes the identifier of
// that. A new one has no primary elsewhere, and its members come one by one. If it
// comes to nothing Patroni deletes the key, and all is as it was before.
func bootstraps(tx cluster.Tx, name string, begins bool) {
	c := tx.State.Cluster(name)
	if c == nil || c.NeverHadPrimary != begins || !begins && (c.Primary != "" || c.PrimarySince != 0) {
		return
	}
	c = tx.CopyCluster(name)
	c.NeverHadPrimary = !begins
	tx.Put(c, true)
}

// claimsPrimary says whether a member calls itself the primary.
func claimsPrimary(m *cluster.Member) bool {
	return m.Role == "master" || m.Role == "primary" || m.Role == "standby_leader"
}
