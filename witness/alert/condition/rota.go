package condition

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni/eligibility"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/kv"
)

// How many clusters are judged at one look, beside those of which something has changed that counts. Judging one of Patroni
// parses its keys; what its members write at each turn, their positions, is no reason to.
const (
	inTurn  = 10 // of all, for what only time changes
	waiting = 30 // of those that are troubled, or near it
)

// searchEvery is at which of its looks the keys are searched for clusters that are not declared.
const searchEvery = 10

// rota keeps the health and the conditions of each cluster, and says which are judged again.
type rota struct {
	seen     witness.View
	hosts    hostIndex
	clusters []judged // as they are declared
	byName   map[string]*judged
	turn     int // counts looks
	views    int // counts what was seen, also between looks
	queue    []*judged

	undeclared []alert.Condition
}

type judged struct {
	cluster    *cluster.Cluster
	health     health.Health
	conditions []alert.Condition
	view       int // the last in which it was judged
	queued     bool
}

// look appends the conditions of all clusters.
func (r *rota) look(out []alert.Condition, v witness.View) []alert.Condition {
	r.see(v)
	r.turn++
	for n := min(waiting, len(r.queue)); n > 0; n-- {
		j := r.queue[0]
		r.queue, j.queued = r.queue[1:], false
		r.judge(j)
		r.watch(j)
	}
	for i := range r.clusters {
		j := &r.clusters[i]
		if rounds := (len(r.clusters) + inTurn - 1) / inTurn; i/inTurn == r.turn%rounds {
			r.judge(j)
		}
		out = append(out, j.conditions...)
	}
	if r.turn%searchEvery == 0 {
		r.undeclared = ofUndeclared(v.State)
	}
	return append(out, r.undeclared...)
}

// see judges what differs from the last view, which may be a moment newer.
func (r *rota) see(v witness.View) {
	old := r.seen
	r.seen, r.views = v, r.views+1
	if old.State == nil || old.State.ConfigVersion != v.State.ConfigVersion {
		r.declare(v.State)
	} else {
		r.follow(old)
	}
}

func (r *rota) declare(s *witness.State) {
	r.hosts, r.queue, r.byName = indexHosts(s), nil, map[string]*judged{}
	r.clusters = make([]judged, len(s.Config.Clusters))
	for i := range r.clusters {
		name := s.Config.Clusters[i].Name
		r.clusters[i].cluster, r.byName[name] = s.Cluster(name), &r.clusters[i]
		r.judge(&r.clusters[i])
	}
	r.undeclared = ofUndeclared(s)
}

// follow judges what has changed since an earlier view of the same configuration.
func (r *rota) follow(old witness.View) {
	v, s := r.seen, r.seen.State
	for name := range s.ChangedClusters(old.State) {
		j := r.byName[name]
		before := j.cluster
		if j.cluster = s.Cluster(name); !routine(before, j.cluster) {
			r.judge(j)
		} else if lags(j.cluster) {
			r.enqueue(j)
		}
	}
	for name := range s.ChangedHosts(old.State) {
		for c := range s.MembersOnHost(name) {
			r.judge(r.byName[c.Name])
		}
	}
	// Such keys as sync are in no field of a cluster. What a compaction has taken meanwhile is found in turn.
	_ = s.KV.Events(old.State.KV.Revision()+1, "\x00", "\x00", func(_ int64, events []kv.Event) bool {
		for i := range events {
			key := string(events[i].KV.Key)
			if strings.Contains(key, "/members/") || strings.HasSuffix(key, "/status") || strings.HasSuffix(key, "/optime/leader") {
				continue
			}
			if name, _ := s.ClusterOfKey(key); name != "" {
				r.judge(r.byName[name])
			}
		}
		return true
	})
	if able := v.Available(); !slices.Equal(able, old.Available()) || !maps.Equal(v.Sites, old.Sites) {
		for name, c := range s.Clusters() {
			j := r.byName[name]
			if could := s.ReadyWitnesses(c.PrimaryHost); len(could) > 0 && !slices.ContainsFunc(could, func(w string) bool { return slices.Contains(able, w) }) {
				r.judge(j)
			} else if s.SiteOf(c.Spec.Members[0].Host) != "" && dependsOnWitnesses(&j.health) {
				r.enqueue(j) // It may be every cluster, and the alert about the witness must not wait.
			}
		}
	}
}

func (r *rota) judge(j *judged) {
	if j.view != r.views {
		j.view, j.health = r.views, r.seen.Health(j.cluster.Name)
		j.conditions = ofCluster(r.seen, j.cluster, j.health)
		r.watch(j)
	}
}

// watch keeps a cluster in the queue for as long as time alone may change how it is.
func (r *rota) watch(j *judged) {
	if lags(j.cluster) || slices.ContainsFunc(j.conditions, changesWithTime) {
		r.enqueue(j)
	}
}

func changesWithTime(c alert.Condition) bool {
	return !slices.Contains([]string{alert.UntestedDevice, alert.NoPrimaryYet, alert.Partial, alert.SyncAtOneSite}, c.Kind)
}

// dependsOnWitnesses reports whether the outcome of a site failure can change when a witness is
// lost, returns, or reports its site.
func dependsOnWitnesses(h *health.Health) bool {
	return h.Scenarios.Site.IsAutomatic() || h.Cause == health.CauseQuorumAtOneSite || h.Cause == health.CauseUnknownSite
}

func (r *rota) enqueue(j *judged) {
	if !j.queued {
		j.queued, r.queue = true, append(r.queue, j)
	}
}

// routine says whether nothing but positions has changed.
func routine(old, c *cluster.Cluster) bool {
	return old.Version == c.Version && old.OverdueRenewal == c.OverdueRenewal && old.PendingFence == c.PendingFence && old.KindState == c.KindState &&
		slices.Equal(old.Transitions, c.Transitions) && slices.EqualFunc(old.Members, c.Members, func(a, b cluster.Member) bool {
		a.Position = b.Position
		return a == b
	})
}

// lags says whether a standby may be too far behind to take over.
func lags(c *cluster.Cluster) bool {
	most := cmp.Or(c.Settings.MaxLag, eligibility.DefaultMaxLag)
	return slices.ContainsFunc(c.Members, func(m cluster.Member) bool { return m.Name != c.Primary && c.Lag(&m) > most })
}
