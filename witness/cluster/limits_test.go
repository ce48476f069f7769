package cluster_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/lab/scenario"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/zone"
)

// newTwoClusterScenario returns the clusters pg, whose primary is pg1, and b. The lease of pg2
// belongs to the service account patroni.
func newTwoClusterScenario(t *testing.T) *scenario.Scenario {
	sc := scenario.Play(t, "config pg=pg1@h1,pg2@h2 b=b1@h3 zone=db.test\nlease 1")
	sc.Do(sc.SetPrincipalCommand("anna", access.KindUser, "admin"))
	sc.Do(sc.SetPrincipalCommand("patroni", access.KindServiceAccount, "cluster:pg"))
	sc.Do(access.CloseClusterAccess{Cluster: "pg", By: "anna"})
	sc.Do(cluster.LeaseGrant{ID: 2, TTL: 30, Owner: "patroni"})
	sc.Run("member pg pg1 role=master lease=1\nmember pg pg2 lease=2\ncreate /service/pg/leader pg1 lease=1")
	return sc
}

// A failover is blocked exactly if the successor would be unable to write the leader key.
func TestFailoverIsBlockedIfTheLeaderKeyCannotBeWritten(t *testing.T) {
	var fill []entry.Command
	for i := range 65 {
		fill = append(fill, memlog.PutTxn(fmt.Sprint(i), strings.Repeat("x", 1<<20), 0))
	}
	for name, c := range map[string]struct {
		cmds  []entry.Command
		roles []string // Each item has the form "principal role".
		after time.Duration
		held  bool
	}{
		"a full store":                    {fill, nil, 0, false},
		"its lease leads elsewhere":       {[]entry.Command{memlog.PutTxn("/service/b/leader", "b1", 2)}, nil, 0, true},
		"its role was taken":              {nil, []string{"patroni viewer"}, 0, true},
		"its lease lives on all the same": {nil, []string{"patroni viewer"}, time.Minute, false},
		"another has its role":            {nil, []string{"patroni viewer", "new cluster:pg"}, 0, false},
	} {
		sc := newTwoClusterScenario(t)
		sc.MustApply(c.cmds...)
		for _, text := range c.roles {
			name, role, _ := strings.Cut(text, " ")
			sc.MustApply(sc.SetPrincipalCommand(name, access.KindServiceAccount, role))
		}
		sc.MustApply(cluster.LeaseRevoke{ID: 1})
		view := witness.View{State: sc.State(), Presence: host.Presence{Now: entry.Time(c.after)}}
		ver := witness.Evaluate(view, "pg")
		isBlocked := ver.DecisiveRule == "candidate.promotable"
		if isBlocked != c.held {
			t.Errorf("%s: [%s] %s", name, ver.DecisiveRule, ver.Summary)
		}
	}
}

// A flood of commands from one client does not push out the earlier history, and the next failover
// still takes place and is recorded.
func TestCommandFloodDoesNotEvictHistory(t *testing.T) {
	for name, flood := range map[string]func(s *witness.State, i int) entry.Command{
		"refused keys": func(*witness.State, int) entry.Command {
			return memlog.PutTxn("/service/pg/leader", "pg2", 2)
		},
		"a holder that flaps": func(s *witness.State, i int) entry.Command {
			return []entry.Command{
				cluster.LeaseRevoke{ID: s.Cluster("pg").PrimaryLease},
				cluster.LeaseGrant{ID: int64(i + 11), TTL: 30},
				memlog.PutTxn("/service/pg/leader", "pg1", int64(i+10)),
			}[i%3]
		},
		"signals": func(_ *witness.State, i int) entry.Command {
			return host.Observe{
				Witness: "w1",
				Items:   []host.Observation{{Kind: host.SignalSession, Host: "h1", Down: i%2 == 0}},
			}
		},
		"no cluster": func(_ *witness.State, i int) entry.Command {
			return memlog.PutTxn("/service/x/leader", fmt.Sprint(i), 2)
		},
		"a DNS key": func(s *witness.State, _ int) entry.Command {
			return zone.WriteRecords{
				DynamicRecords: zone.DynamicRecords{Zone: "db.test.", Key: "k"},
				BaseIndex:      s.DNSIndex,
			}
		},
		"orders": func(s *witness.State, i int) entry.Command {
			if i%2 == 1 {
				return cluster.DecisionCmd{Decision: cluster.Decision{Request: s.Index, Refuse: true}}
			}
			return cluster.RequestCmd{
				Request: cluster.Request{
					Kind:      cluster.RequestFenceOff,
					Host:      "h2",
					By:        "x",
					Reason:    "x",
					Principal: "patroni",
				},
			}
		},
	} {
		sc := newTwoClusterScenario(t)
		asked := sc.Do(cluster.RequestCmd{
			Request: cluster.Request{Kind: cluster.RequestSwitchover, Cluster: "b", By: "anna", Reason: "x"},
		}).ID
		sc.Run("decide")
		for i := range 2400 {
			sc.Do(flood(sc.State(), i))
		}
		sc.Restart()
		sc.Run(fmt.Sprintf("expire %d\nrequest confirm-off h1\ndecide\ncreate /service/pg/leader pg2 lease=2",
			sc.State().Cluster("pg").PrimaryLease))
		all := ""
		for _, ev := range sc.State().Events(0) {
			all += ev.Text() + "\n"
		}
		state := sc.State()
		historyKept := state.LastEventSeq() <= 350 && state.Request(asked) != nil
		limitReportedOnce := strings.Count(all, "now record only one such event per minute") == 1
		failoverRecorded := strings.Contains(all, "pg2 became the primary of pg")
		if !historyKept || !limitReportedOnce || !failoverRecorded {
			t.Errorf("%s: %d events, request %v, and last\n%s",
				name, state.LastEventSeq(), state.Request(asked), all[len(all)-600:])
		}
	}
}

// A cluster that writes too much fills only its own quota, and can still write the keys that
// Patroni needs.
func TestClusterQuota(t *testing.T) {
	sc := scenario.Play(t, "config pg=pg1@h1,pg2@h2")
	put := func(key string, size int) *entry.Error {
		return sc.Do(memlog.PutTxn("/service/pg/"+key, string(make([]byte, size)), 0)).Err
	}
	var full *entry.Error
	for i, size := 0, 200<<10; full == nil && i < 2000; i, size = i+1, 0 {
		full = put(fmt.Sprint(i), size)
	}
	key, used := sc.State().QuotaUsage(sc.State().Cluster("pg"))
	wasRefused := full != nil && errors.Is(full, kv.ErrNoSpace)
	isNotFull := used < 0.99 || used > 1
	if !wasRefused || key != "" || isNotFull {
		t.Fatalf("%v with %q at %f", full, key, used)
	}
	if put("members/pg2", 1000) != nil || put("members/nobody", 1000) == nil ||
		put("history", cluster.ClusterQuota) == nil {
		t.Error("want a limited reserved quota for configured members only")
	}
	sc.Do(cluster.LeaseGrant{ID: 1, TTL: 30, Owner: "patroni"})
	if err := put("initialize", 0); err != nil || sc.Do(memlog.CreateTxn("/service/pg/leader", "pg1", 1)).Err != nil {
		t.Error("the leader key was rejected when the quota was full, want it accepted")
	}
	for range 420 {
		if err := put("0", 200<<10); err != nil || sc.State().KV.Size() > 41<<20 {
			t.Fatalf("overwriting: %v, with %d bytes", err, sc.State().KV.Size())
		}
	}
	sc.Do(cluster.Compact{Rev: sc.State().HistoryCompactionRevision()})
	historySize := sc.State().KV.HistorySize()
	keptAboutHalf := historySize >= cluster.MaxClusterHistory/2 && historySize <= cluster.MaxClusterHistory*2/3
	if sc.State().HistoryCompactionRevision() != 0 || !keptAboutHalf {
		t.Errorf("a history of %d bytes is left", sc.State().KV.HistorySize())
	}
	var restored kv.Store // The usage that Apply counts must be the same after a snapshot.
	small := sc.State().KV.TrimHistory(1 << 20)
	raw, err := json.Marshal(small)
	err = errors.Join(err, json.Unmarshal(raw, &restored))
	if err != nil || restored.HistorySize() != small.HistorySize() || restored.LeaseCount("patroni") != 1 {
		t.Errorf("%v: history of %d bytes, was %d; %d leases",
			err, restored.HistorySize(), small.HistorySize(), restored.LeaseCount("patroni"))
	}
}

// The key prefix of one cluster must not be inside that of another. A leader key would otherwise
// belong to both clusters, and be protected by neither.
func TestKeyPrefixesMustNotOverlap(t *testing.T) {
	fenced := func(n, ip string) host.Host {
		return host.Host{Name: n, Addresses: []string{ip}, Fence: []host.FenceStep{{Level: 1, Device: "bmc"}}}
	}
	outer := cluster.ClusterSpec{
		Name:    "a",
		Kind:    patroni.Name,
		Members: []cluster.MemberSpec{{Name: "pg1", Host: "h1"}},
	}
	for namespace, want := range map[string]bool{
		"/service/a/":  false,
		"/service/a/x": false,
		"/service/b":   true,
		"/other":       true,
		"/x//y":        false,
	} {
		inner := cluster.ClusterSpec{
			Name:        "b",
			Kind:        patroni.Name,
			Members:     []cluster.MemberSpec{{Name: "pg2", Host: "h2"}},
			PatroniSpec: cluster.PatroniSpec{Namespace: namespace, Scope: "b"},
		}
		for _, clusters := range [][]cluster.ClusterSpec{{outer, inner}, {inner, outer}} {
			cfg := witness.Config{
				Devices:  []host.Device{{Name: "bmc", Driver: "redfish"}},
				Hosts:    []host.Host{fenced("h1", "10.0.0.1"), fenced("h2", "10.0.0.2")},
				Clusters: clusters,
			}
			problems := cfg.Validate(nil)
			if ok := len(problems) == 0; ok != want || !ok && !strings.Contains(problems[0].Path, "scope") {
				t.Errorf("namespace %s alongside /service/a/: got errors %v, want accepted=%v",
					namespace, problems, want)
			}
		}
	}
	slash := outer
	slash.Scope = "a/b"
	problems := (&witness.Config{Clusters: []cluster.ClusterSpec{slash}}).Validate(nil)
	if !strings.Contains(problems[0].Msg, "must not contain a slash") {
		t.Errorf("a scope with a slash: %v", problems)
	}
	// A Citus group is a separate cluster, and Patroni shows it as "shop/0".
	citus := outer
	citus.Scope = "shop/0"
	problems = (&witness.Config{Clusters: []cluster.ClusterSpec{citus}}).Validate(nil)
	if !strings.Contains(problems[0].Msg, "`namespace: service/shop` and `scope: \"0\"`") {
		t.Errorf("a group of Citus: %v", problems)
	}
	citus.Namespace = "service/shop"
	citus.Scope = "0"
	if citus.Prefix() != "/service/shop/0/" {
		t.Errorf("a group of Citus has the keys %s", citus.Prefix())
	}
}
