//go:build integration

package patroni

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/lab/etcdclient"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/cluster/patroni/eligibility"
)

// settleTimeout limits the wait until the store shows the state that a table row describes.
const (
	// settleTimeout is for what a row asks for until the store says so.
	settleTimeout = 60 * time.Second
	// raceLoops is the number of Patroni loops after which a member that has not become the leader
	// is assumed never to become it.
	raceLoops         = 6
	largeWALMegabytes = 4 // This is more than maximum_lag_on_failover.
)

// tableCluster is a Patroni cluster that reproduces the rows of the tables in
// witness/cluster/patroni/eligibility/testdata, one after another. The tables name the members by
// role: pg1 is whichever member is the leader at the moment, and pg2 and pg3 are the replicas.
type tableCluster struct {
	*stack
	store   *clientv3.Client
	config  map[string]any // This is Patroni's dynamic configuration without a row's settings.
	version eligibility.Version
	// The key is the member's name in the table.
	roles  map[string]*Member
	down   []*Member // These members are currently stopped or powered off.
	forked *Member   // This member has diverged. Patroni runs pg_rewind only at its start.
}

func newTableCluster(t *testing.T, base *stack) *tableCluster {
	t.Helper()
	out := must.Get(exec.CommandContext(t.Context(), "patroni", "--version").Output())(t)
	c := &tableCluster{
		stack:   base,
		version: eligibility.ParseVersion(strings.TrimSpace(strings.TrimPrefix(string(out), "patroni "))),
	}
	c.store = etcdclient.New(t, c.client, c.endpoints...)
	must.NoError(t, json.Unmarshal(c.getKey(t, "config"), &c.config))
	return c
}

// newFastTableCluster returns a tableCluster on a real etcd, whose members run Patroni's loop every
// second.
func newFastTableCluster(t *testing.T) *tableCluster {
	t.Helper()
	c := newTableCluster(t, newEtcdStack(t))
	c.config["loop_wait"], c.config["retry_timeout"] = 1, 3
	return c
}

// getKey returns the value of one of the cluster's keys in the store, or nil if the key does not
// exist.
func (c *tableCluster) getKey(t *testing.T, name string) []byte {
	t.Helper()
	answer := must.Get(c.store.Get(t.Context(), "/"+namespace+"/"+scope+"/"+name))(t)
	for _, kv := range answer.Kvs {
		return kv.Value
	}
	return nil
}

// putKey stores value as JSON in one of the cluster's keys.
func (c *tableCluster) putKey(t *testing.T, name string, value any) {
	t.Helper()
	raw := must.Get(json.Marshal(value))(t)
	if _, err := c.store.Put(t.Context(), "/"+namespace+"/"+scope+"/"+name, string(raw)); err != nil {
		t.Fatal(err)
	}
}

// readClusterKeys reads all of the cluster's keys from the store, and parses them as the witnesses
// do.
func (c *tableCluster) readClusterKeys(ctx context.Context) (*eligibility.Cluster, error) {
	prefix := "/" + namespace + "/" + scope + "/"
	answer, err := c.store.Get(ctx, prefix, clientv3.WithPrefix())
	if err != nil {
		return nil, err
	}
	now := &eligibility.Cluster{}
	for _, kv := range answer.Kvs {
		now.SetKey(strings.TrimPrefix(string(kv.Key), prefix), kv.Value)
	}
	return now, nil
}

// waitForKeys waits until check accepts the cluster's keys.
func (c *tableCluster) waitForKeys(t *testing.T, what string, check func(*eligibility.Cluster) error) {
	t.Helper()
	lab.Wait(t, settleTimeout, what, func(ctx context.Context) error {
		now, err := c.readClusterKeys(ctx)
		if err != nil {
			return err
		}
		return check(now)
	})
}

// restoreHealth undoes the effects of the previous row, and waits for a healthy cluster without
// extra settings or tags.
func (c *tableCluster) restoreHealth(t *testing.T) {
	t.Helper()
	c.putKey(t, "config", c.config)
	for _, m := range c.cluster.Members {
		c.lab.Heal(t, m.Host)
		c.cluster.SetTags(t, m, "{}")
	}
	if m := c.forked; m != nil && !slices.Contains(c.down, m) {
		m.Host.KillAll(t)
		c.down = append(c.down, m)
	}
	c.forked = nil
	c.cluster.Start(t, c.down...)
	c.down = nil
	c.cluster.WaitHealthy(t)
	c.assignRoles(t)
}

// assignRoles names the current leader pg1, and the other members pg2 and pg3.
func (c *tableCluster) assignRoles(t *testing.T) {
	t.Helper()
	leader := c.currentLeader(t)
	c.roles = map[string]*Member{"pg1": leader}
	for _, m := range c.cluster.Members {
		if m != leader {
			c.roles[fmt.Sprintf("pg%d", len(c.roles)+1)] = m
		}
	}
}

// roleOf returns the name that the member has in the table.
func (c *tableCluster) roleOf(name string) string {
	for role, m := range c.roles {
		if m.Name == name {
			return role
		}
	}
	return name
}

// applyRow puts the cluster into the state that a table row describes, and waits until the store
// shows that state.
//
// settings lists name=value pairs for Patroni's dynamic configuration. members maps each role to
// its tags (name=value) and states, such as "stopped", "late" or "forked". wantSync is the expected
// /sync key, in the format of formatSyncKey.
func (c *tableCluster) applyRow(t *testing.T, settings string, members map[string]string, wantSync string) {
	t.Helper()
	for role, description := range members {
		if strings.Contains(description, "forked") {
			c.makeDivergedReplica(t, role, strings.Contains(description, "ahead"))
		}
	}
	config := maps.Clone(c.config)
	for word := range strings.FieldsSeq(settings) {
		name, text, _ := strings.Cut(word, "=")
		config[name] = parseJSONOrString(text)
	}
	tags := map[string]eligibility.Tags{}
	for role, description := range members {
		tags[role] = eligibility.Tags{}
		for word := range strings.FieldsSeq(description) {
			if name, text, isTag := strings.Cut(word, "="); isTag {
				tags[role][name] = parseJSONOrString(text)
			}
		}
		text := must.Get(json.Marshal(tags[role]))(t)
		c.cluster.SetTags(t, c.roles[role], string(text))
	}
	c.putKey(t, "config", config)
	for role, description := range members {
		if m := c.roles[role]; strings.Contains(description, "stopped") && !strings.Contains(wantSync, role) {
			m.patroni.Stop(t)
			c.down = append(c.down, m)
		}
	}
	c.waitForKeys(t, "tags "+fmt.Sprint(members)+" and /sync "+wantSync, func(now *eligibility.Cluster) error {
		for role, want := range tags {
			if m := now.Member(c.roles[role].Name); m != nil &&
				!maps.Equal(withoutFalseTags(m.Tags), withoutFalseTags(want)) {
				return fmt.Errorf("%s has the tags %v", role, m.Tags)
			}
		}
		if _, standby := config["standby_cluster"]; standby && now.Member(now.Leader).Role != "standby_leader" &&
			c.version[0] >= 4 {
			return fmt.Errorf("the leader is %s", now.Member(now.Leader).Role)
		}
		if got := c.formatSyncKey(now); got != wantSync {
			return fmt.Errorf("/sync is %s", got)
		}
		return nil
	})
	c.makeReplicasLag(t, members)
}

// withoutFalseTags returns a copy of tags without those that are false, because Patroni 3.0 does
// not write them to its member key.
func withoutFalseTags(tags eligibility.Tags) map[string]any {
	tags = maps.Clone(tags)
	maps.DeleteFunc(tags, func(_ string, v any) bool { return v == false })
	return tags
}

// formatSyncKey formats Patroni's /sync key as the tables do: the synchronous standbys, followed by
// a slash and the quorum if there is one. "none" means no standby, and "-" means no key.
func (c *tableCluster) formatSyncKey(now *eligibility.Cluster) string {
	if now.Sync.Leader == "" {
		return "-"
	}
	names := lab.Map(now.Sync.Standbys, c.roleOf)
	slices.Sort(names)
	text := cmp.Or(strings.Join(names, ","), "none")
	if now.Sync.Quorum > 0 {
		text += fmt.Sprintf("/%d", now.Sync.Quorum)
	}
	return text
}

func parseJSONOrString(text string) (v any) {
	if json.Unmarshal([]byte(text), &v) != nil {
		return text
	}
	return v
}

// generateWAL makes the member, which must be the leader, write about that many megabytes of WAL.
func (c *tableCluster) generateWAL(t *testing.T, m *Member, megabytes int) {
	t.Helper()
	sql := fmt.Sprintf("SET synchronous_commit = local; SELECT pg_logical_emit_message(true, 'lab', repeat('x', "+
		"1000000)) FROM generate_series(1, %d)", megabytes)
	must.NoError(t, c.cluster.execSQL(t.Context(), m, sql))
}

// makeReplicasLag cuts the members that are described as "late" off from the others, makes the
// leader write WAL, and waits until only those members are far behind.
func (c *tableCluster) makeReplicasLag(t *testing.T, members map[string]string) {
	t.Helper()
	isLate := func(m *Member) bool { return strings.Contains(members[c.roleOf(m.Name)], "late") }
	var others, behind []*lab.Host
	for _, m := range c.cluster.Members {
		if isLate(m) {
			behind = append(behind, m.Host)
		} else {
			others = append(others, m.Host)
		}
	}
	if len(behind) == 0 {
		return
	}
	c.lab.Partition(t, others, behind)
	c.generateWAL(t, c.roles["pg1"], largeWALMegabytes)
	c.waitForKeys(t, "members far behind", func(now *eligibility.Cluster) error {
		for _, m := range c.cluster.Members {
			lag := now.Optime - now.Member(m.Name).Position
			isFarBehind := lag > largeWALMegabytes<<20/2
			isStillCatchingUp := !isLate(m) && lag > 1<<19
			if isLate(m) != isFarBehind || isStillCatchingUp {
				return fmt.Errorf("%s is %d bytes behind", m.Name, lag)
			}
		}
		return nil
	})
}

// makeDivergedReplica turns the current leader into a replica with diverged data, and gives it the
// named role. The leader writes while it is cut off from its replicas, loses power, and returns
// without pg_rewind. If ahead is set, it then has more WAL than all other members, and otherwise
// far less.
func (c *tableCluster) makeDivergedReplica(t *testing.T, role string, ahead bool) {
	t.Helper()
	old := c.roles["pg1"]
	config := maps.Clone(c.config)
	postgresql := maps.Clone(config["postgresql"].(map[string]any))
	postgresql["use_pg_rewind"] = false
	config["postgresql"] = postgresql
	c.putKey(t, "config", config)
	for _, m := range c.cluster.Members {
		if m != old {
			c.lab.Cut(t, m.Host, old.Host)
		}
	}
	c.generateWAL(t, old, 1)
	c.killLeader(t)
	leader := lab.WaitValue(t, settleTimeout, "the next leader", c.cluster.Leader)
	c.lab.Heal(t, old.Host)
	c.cluster.Start(t, old)
	c.down = nil
	c.forked = old
	third := c.cluster.Members[slices.IndexFunc(c.cluster.Members, func(m *Member) bool {
		return m != old && m != leader
	})]
	c.roles = map[string]*Member{"pg1": leader, role: old}
	c.roles[map[string]string{"pg2": "pg3", "pg3": "pg2"}[role]] = third
	if !ahead {
		c.generateWAL(t, leader, largeWALMegabytes)
	}
	c.waitForKeys(t, old.Name+" as a fork", func(now *eligibility.Cluster) error {
		m, next := now.Member(old.Name), now.Member(third.Name)
		hasTimeline := m != nil && m.State == "running" && m.Timeline != 0
		if !hasTimeline || m.Timeline >= now.Member(leader.Name).Timeline {
			return fmt.Errorf("it is %+v", m)
		}
		// The leader writes its history one loop after its promotion, and the diverged member
		// replays its own WAL for a while.
		isPastFork := slices.ContainsFunc(now.Forks, func(f eligibility.Fork) bool {
			return f.Timeline == m.Timeline && f.End < m.Position
		})
		if !isPastFork || (ahead && m.Position <= next.Position) {
			return fmt.Errorf("it is at %d, %s at %d, and the history has %v",
				m.Position, next.Name, next.Position, now.Forks)
		}
		if now.Optime-next.Position > 1<<19 || next.Timeline <= m.Timeline {
			return fmt.Errorf("%s is behind: %+v", next.Name, next)
		}
		return nil
	})
}

// membersStoppedWithLeader returns the members that must stop at the same moment as the leader:
// those that are described as "stopped" but still run. descriptions holds the table cells of pg2
// and pg3.
func (c *tableCluster) membersStoppedWithLeader(descriptions []string) (members []*Member) {
	for i, description := range descriptions {
		m := c.roles[fmt.Sprintf("pg%d", i+2)]
		if strings.Contains(description, "stopped") && !slices.Contains(c.down, m) {
			members = append(members, m)
		}
	}
	return members
}

// predictCandidates returns the roles that could replace a failed leader, according to package
// eligibility and the current keys, or "-" if there are none. descriptions holds the table cells of
// pg2 and pg3.
func (c *tableCluster) predictCandidates(t *testing.T, descriptions ...string) string {
	t.Helper()
	now := must.Get(c.readClusterKeys(t.Context()))(t)
	now.LeaderDown = true
	for _, m := range c.membersStoppedWithLeader(descriptions) {
		now.Member(m.Name).State = "stopped"
	}
	candidates := []string{}
	for _, role := range []string{"pg2", "pg3"} {
		m := now.Member(c.roles[role].Name)
		if m == nil {
			continue
		}
		if err := now.CheckEligible(m); err == nil && !now.Settings.Pause {
			candidates = append(candidates, role)
		} else {
			t.Logf("%s: %v", role, err)
		}
	}
	return cmp.Or(strings.Join(candidates, " "), "-")
}

// killLeader kills the hosts of the leader and of the other given members. It revokes the leader's
// lease at once, instead of waiting for its TTL.
func (c *tableCluster) killLeader(t *testing.T, others ...*Member) {
	t.Helper()
	key, err := c.store.Get(t.Context(), leaderKey)
	if err != nil || len(key.Kvs) == 0 {
		t.Fatalf("no leader key: %v", err)
	}
	for _, m := range append(others, c.roles["pg1"]) {
		m.Host.KillAll(t)
		c.down = append(c.down, m)
	}
	if _, err := c.store.Revoke(t.Context(), clientv3.LeaseID(key.Kvs[0].Lease)); err != nil {
		t.Fatal(err)
	}
}

// observeFailover kills the leader, and returns the role of the member that takes over, or "-" if
// no member does. descriptions holds the table cells of pg2 and pg3.
func (c *tableCluster) observeFailover(t *testing.T, descriptions ...string) string {
	t.Helper()
	failsafeKey := c.getKey(t, "failsafe")
	if strings.Contains(strings.Join(descriptions, " "), "unlisted") {
		// This simulates a new member, which is missing from /failsafe until the leader's next
		// loop.
		list := map[string]string{}
		must.NoError(t, json.Unmarshal(failsafeKey, &list))
		c.roles["pg1"].patroni.Signal(syscall.SIGSTOP)
		for i, description := range descriptions {
			if strings.Contains(description, "unlisted") {
				delete(list, c.roles[fmt.Sprintf("pg%d", i+2)].Name)
			}
		}
		c.putKey(t, "failsafe", list)
	}
	c.killLeader(t, c.membersStoppedWithLeader(descriptions)...)
	lost := time.Now()
	loops := map[*Member][]int64{} // These are the times at which each member read the store.
	for {
		if leader := c.getKey(t, "leader"); leader != nil {
			return c.roleOf(string(leader))
		}
		done := true
		for _, m := range c.cluster.Members {
			if !slices.Contains(c.down, m) {
				var own struct {
					Seen int64 `json:"dcs_last_seen"`
				}
				if _, _, err := c.cluster.Get(t.Context(), m, "/patroni", &own); err == nil && own.Seen > lost.Unix() {
					loops[m] = append(loops[m], own.Seen)
				}
				done = done && len(slices.Compact(loops[m])) >= raceLoops
			}
		}
		if done {
			return "-"
		}
		lab.Sleep(t, 5*probeInterval) // The members run their loop once per second.
	}
}
