package patroni

import (
	"slices"
	"time"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni/eligibility"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// Name is the value of `kind:` that selects Patroni in the configuration.
const Name = "patroni"

// Kind implements [cluster.Kind] for PostgreSQL clusters that Patroni manages.
type Kind struct{ cluster.LeaseBase }

// Name returns [Name].
func (Kind) Name() string { return Name }

// The compiler checks here that the optional interfaces are implemented.
var _ interface {
	cluster.ExternalSwitchovers
	cluster.ProbeRecorder
	cluster.ResidencyEnforcer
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

// Validate checks the fencing policies and the members of a cluster's configuration, and that its
// key prefix belongs to no other cluster. It adds errors to the validator, under the configuration
// path.
func (k Kind) Validate(validator *host.Validator, path string, spec *cluster.ClusterSpec) {
	cluster.RejectOtherKinds(validator, path, spec, spec.PatroniSpec)
	validator.OneOf(path+".fencing", spec.Fencing, "", cluster.FencingRequired, cluster.FencingSelf,
		cluster.FencingNone)
	validator.OneOf(path+".fast_failover", spec.FastFailover, "", cluster.FastFailoverOff, cluster.FastFailoverObserve,
		cluster.FastFailoverOn)
	validator.OneOf(path+".dns_when_no_primary", spec.DNSWhenNoPrimary, "", "nodata", "servfail", "last-good")
	cluster.ValidateTimedEvidence(validator, path, spec)
	if !k.ProtectsLeaderKey(spec) && spec.FastFailover == cluster.FastFailoverOn {
		validator.Add(path+".fast_failover", "cluster %q cannot use `fast_failover: on` with `fencing: none`. "+
			"Without fencing, the lease has to expire first", spec.Name)
	}
	cluster.ValidateAcceptedEvidence(validator, path, spec, k.Traits())
	cluster.ValidateRequestPolicy(validator, path, spec)
	cluster.ValidatePrefix(validator, path, spec)
	cluster.ValidateMembers(validator, path, spec, k.UsesFenceDevices(spec))
}

// Adopt initializes a cluster that was just configured. It records that the cluster has had no
// primary on these witnesses yet, which activates checkPromotionAfterMigration.
func (k Kind) Adopt(tx cluster.Tx, c *cluster.Cluster) {
	c.NeverHadPrimary = true
	k.LeaseBase.Adopt(tx, c)
	// Patroni may have restarted on the primary before the cluster was configured, which can leave
	// the /sync key outdated. It is therefore treated as if it had just restarted.
	k.PrimaryLeaseChanged(tx, c.Name)
	// The primary may also have missed a recent change, such as the end of a pause.
	if c = tx.CopyCluster(c.Name); c.Primary != "" {
		suspendAssumption(tx, c)
		tx.Put(c, true)
	}
}

// Restore resets a cluster after the witnesses were restored from a backup. A primary that the
// backup does not know may be running, so it gets time to step down (see
// checkPromotionAfterRestore).
func (Kind) Restore(tx cluster.Tx, c *cluster.Cluster) {
	old := StateOf(c)
	// Only the values that come from Patroni's settings, and the mark of an outdated /sync key,
	// survive the restore.
	c.KindState = &State{
		Failsafe:          old.Failsafe,
		QuorumCommit:      old.QuorumCommit,
		StaleSyncRevision: old.StaleSyncRevision,
	}
	if c.ProtectsLeaderKey() {
		c.SettleUntil = tx.State.Now.Add(selfDemotionTime(c.Settings))
	}
}

// CheckPromotion refuses to promote a replica while a primary that the witnesses do not know may be
// running. That is possible after a migration from another etcd, and after a restore. It also
// refuses a member that data residency excludes.
func (Kind) CheckPromotion(s *cluster.Registry, c *cluster.Cluster, member string) *entry.Error {
	if err := refuseExcluded(c, member); err != nil {
		return err
	}
	if err := checkPromotionAfterMigration(s, c, member); err != nil {
		return err
	}
	return checkPromotionAfterRestore(s, c, member)
}

// selfDemotionTime returns how long a primary may keep running after it has lost contact with the
// witnesses. This is Patroni's ttl plus a margin for clock drift and a slow loop.
func selfDemotionTime(settings cluster.Settings) time.Duration {
	ttl := min(settings.TTL, 3600)
	if ttl <= 0 {
		ttl = 30
	}
	return time.Duration(ttl)*time.Second*11/10 + 5*time.Second
}

// checkPromotionAfterRestore refuses to promote a replica after a restore, while a primary that the
// restored state does not know may still be running. This prevents two primaries. A member that
// reports itself as the primary is always accepted.
//
// A replica must first wait until SettleUntil. Time alone proves nothing, because PostgreSQL may
// keep running without its Patroni. Every other member must therefore also report that it is not a
// primary, or its host must have been fenced after the restore.
func checkPromotionAfterRestore(s *cluster.Registry, c *cluster.Cluster, member string) *entry.Error {
	if c.SettleUntil == 0 {
		return nil
	}
	if m := c.MemberNamed(member); m != nil && claimsPrimary(m) {
		return nil
	}
	if s.Now < c.SettleUntil {
		return entry.Refuse("promotion.restored", message.New("promotion.restored-wait",
			"cluster", c.Name, "member", member, "wait_seconds", c.SettleUntil.Sub(s.Now).Round(time.Second)))
	}
	return checkNoOtherPrimaryAfterRestore(s, c, member)
}

// checkNoOtherPrimaryAfterRestore refuses to promote a member after a restore, while any other
// member may be running as a primary.
func checkNoOtherPrimaryAfterRestore(s *cluster.Registry, c *cluster.Cluster, member string) *entry.Error {
	for _, other := range c.Spec.Members {
		if other.Name != member && mayRunAsPrimary(s, c, other) {
			return entry.Refuse("promotion.restored", message.New("promotion.restored",
				"member", other.Name, "cluster", c.Name, "host", other.Host))
		}
	}
	return nil
}

// findBlockAfterRestore returns the reason why no member can acquire the leader key after a restore,
// or nil. The argument candidate is a replica that Patroni could promote. A member that reports
// itself as the primary can acquire the key, unless its host is fenced.
func findBlockAfterRestore(s *cluster.Registry, c *cluster.Cluster, candidate string) *entry.Error {
	hasKnownPrimary := slices.ContainsFunc(c.Members, func(m cluster.Member) bool {
		return claimsPrimary(&m) && !s.Host(m.Host).Fenced
	})
	if c.SettleUntil == 0 || hasKnownPrimary {
		return nil
	}
	return checkNoOtherPrimaryAfterRestore(s, c, candidate)
}

// checkPromotionAfterMigration refuses to promote a replica of a cluster that has had no primary on
// these witnesses yet, while its primary may still run with the previous etcd. An operator who
// migrates a cluster points its members at the witnesses one by one. A replica that arrived first
// would find no leader key and become a second primary.
//
// Every other member must therefore report that it is not a primary, or its host must be fenced. A
// requesting member that has not reported its role counts as a replica, because Patroni continues
// when the write of its member key fails.
func checkPromotionAfterMigration(s *cluster.Registry, c *cluster.Cluster, member string) *entry.Error {
	if !c.NeverHadPrimary {
		return nil
	}
	if m := c.MemberNamed(member); m != nil && claimsPrimary(m) {
		return nil
	}
	for _, other := range c.Spec.Members {
		if other.Name != member && mayRunAsPrimary(s, c, other) {
			return entry.Refuse("promotion.migrating", message.New("promotion.migrating",
				"primary", other.Name, "cluster", c.Name, "member", member, "host", other.Host))
		}
	}
	return nil
}

// mayRunAsPrimary reports whether a configured member could be running as a primary: its host is
// not confirmed off, and it has either no member key or one that claims the primary role.
func mayRunAsPrimary(s *cluster.Registry, c *cluster.Cluster, spec cluster.MemberSpec) bool {
	if s.IsConfirmedOff(c, spec.Host) && !s.Host(spec.Host).HasLostStorageFence() {
		return false
	}
	m := c.MemberNamed(spec.Name)
	return m == nil || claimsPrimary(m)
}

// trackBootstrap turns checkPromotionAfterMigration off while a member creates a new database. A
// new database has no primary elsewhere, and its members join one by one.
//
// begins is true if Patroni has written an empty /initialize key, which it does only for a new
// database. For an existing database it writes the system identifier. begins is false if Patroni
// has deleted the key because the bootstrap failed. The check is then turned on again, unless the
// cluster has had a primary in the meantime.
func trackBootstrap(tx cluster.Tx, name string, begins bool) {
	c := tx.State.Cluster(name)
	if c == nil || c.NeverHadPrimary != begins {
		return // The cluster is not configured, or the flag already has the right value.
	}
	hasHadPrimary := c.Primary != "" || c.PrimarySince != 0
	if !begins && hasHadPrimary {
		return
	}
	c = tx.CopyCluster(name)
	c.NeverHadPrimary = !begins
	tx.Put(c, true)
}

// claimsPrimary reports whether a member's key shows it in the role of the primary.
func claimsPrimary(m *cluster.Member) bool {
	return m.Role == "master" || m.Role == "primary" || m.Role == "standby_leader"
}
