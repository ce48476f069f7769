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

const (
	// settleBound is for what a row asks for until the store says so.
	settleBound = 60 * time.Second
	// raceLoops is how many loops of its Patroni a member has had without leading, until it counts as one that never will.
	raceLoops = 6
	plentyWAL = 4 // MB, more than maximum_lag_on_failover
)

// cast is one cluster that plays row after row: who leads at the moment is pg1 of the table.
type cast struct {
	*stack
	store   *clientv3.Client
	config  map[string]any // Patroni's dynamic configuration where a row has nothing to say
	version eligibility.Version
	roles   map[string]*Member
	away    []*Member // without power at the moment
	forked  *Member   // it asks for pg_rewind only when it starts
}

func newCast(t *testing.T, over *stack) *cast {
	t.Helper()
	out := must.Get(exec.CommandContext(t.Context(), "patroni", "--version").Output())(t)
	c := &cast{stack: over, version: eligibility.ParseVersion(strings.TrimSpace(strings.TrimPrefix(string(out), "patroni ")))}
	c.store = etcdclient.New(t, c.client, c.endpoints...)
	must.NoError(t, json.Unmarshal(c.key(t, "config"), &c.config))
	return c
}

// quickCast is one over a real etcd, whose members look every second.
func quickCast(t *testing.T) *cast {
	t.Helper()
	c := newCast(t, etcdStack(t))
	c.config["loop_wait"], c.config["retry_timeout"] = 1, 3
	return c
}

func (c *cast) key(t *testing.T, name string) []byte {
	t.Helper()
	answer := must.Get(c.store.Get(t.Context(), "/"+namespace+"/"+scope+"/"+name))(t)
	for _, kv := range answer.Kvs {
		return kv.Value
	}
	return nil
}

func (c *cast) put(t *testing.T, name string, value any) {
	t.Helper()
	raw := must.Get(json.Marshal(value))(t)
	if _, err := c.store.Put(t.Context(), "/"+namespace+"/"+scope+"/"+name, string(raw)); err != nil {
		t.Fatal(err)
	}
}

// keys reads the keys as witnesses do.
func (c *cast) keys(ctx context.Context) (*eligibility.Cluster, error) {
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

// until waits for what the keys must say.
func (c *cast) until(t *testing.T, what string, check func(*eligibility.Cluster) error) {
	t.Helper()
	lab.Wait(t, settleBound, what, func(ctx context.Context) error {
		now, err := c.keys(ctx)
		if err != nil {
			return err
		}
		return check(now)
	})
}

// reset makes a healthy cluster without settings and tags of what the last row has left.
func (c *cast) reset(t *testing.T) {
	t.Helper()
	c.put(t, "config", c.config)
	for _, m := range c.cluster.Members {
		c.lab.Heal(t, m.Host)
		c.cluster.SetTags(t, m, "{}")
	}
	if m := c.forked; m != nil && !slices.Contains(c.away, m) {
		m.Host.KillAll(t)
		c.away = append(c.away, m)
	}
	c.forked = nil
	c.cluster.Start(t, c.away...)
	c.away = nil
	c.cluster.WaitHealthy(t)
	c.assign(t)
}

// assign gives the roles of the table to the members.
func (c *cast) assign(t *testing.T) {
	t.Helper()
	leader := c.leader(t)
	c.roles = map[string]*Member{"pg1": leader}
	for _, m := range c.cluster.Members {
		if m != leader {
			c.roles[fmt.Sprintf("pg%d", len(c.roles)+1)] = m
		}
	}
}

// role is the name that a member has in the table.
func (c *cast) role(name string) string {
	for role, m := range c.roles {
		if m.Name == name {
			return role
		}
	}
	return name
}

// stage brings the settings, tags and states of a row about, and waits until the store has them.
func (c *cast) stage(t *testing.T, settings string, members map[string]string, syncs string) {
	t.Helper()
	for role, words := range members {
		if strings.Contains(words, "forked") {
			c.fork(t, role, strings.Contains(words, "ahead"))
		}
	}
	config := maps.Clone(c.config)
	for word := range strings.FieldsSeq(settings) {
		name, text, _ := strings.Cut(word, "=")
		config[name] = parsed(text)
	}
	tags := map[string]eligibility.Tags{}
	for role, words := range members {
		tags[role] = eligibility.Tags{}
		for word := range strings.FieldsSeq(words) {
			if name, text, isTag := strings.Cut(word, "="); isTag {
				tags[role][name] = parsed(text)
			}
		}
		text := must.Get(json.Marshal(tags[role]))(t)
		c.cluster.SetTags(t, c.roles[role], string(text))
	}
	c.put(t, "config", config)
	for role, words := range members {
		if m := c.roles[role]; strings.Contains(words, "stopped") && !strings.Contains(syncs, role) {
			m.patroni.Stop(t)
			c.away = append(c.away, m)
		}
	}
	c.until(t, "tags "+fmt.Sprint(members)+" and /sync "+syncs, func(now *eligibility.Cluster) error {
		for role, want := range tags {
			if m := now.Member(c.roles[role].Name); m != nil && !maps.Equal(told(m.Tags), told(want)) {
				return fmt.Errorf("%s has the tags %v", role, m.Tags)
			}
		}
		if _, standby := config["standby_cluster"]; standby && now.Member(now.Leader).Role != "standby_leader" && c.version[0] >= 4 {
			return fmt.Errorf("the leader is %s", now.Member(now.Leader).Role)
		}
		if got := c.syncs(now); got != syncs {
			return fmt.Errorf("/sync is %s", got)
		}
		return nil
	})
	c.late(t, members)
}

// told is tags without those that Patroni 3.0 does not write into its key, because they are off.
func told(tags eligibility.Tags) map[string]any {
	tags = maps.Clone(tags)
	maps.DeleteFunc(tags, func(_ string, v any) bool { return v == false })
	return tags
}

// syncs is the key /sync in the words of the table.
func (c *cast) syncs(now *eligibility.Cluster) string {
	if now.Sync.Leader == "" {
		return "-"
	}
	names := lab.Map(now.Sync.Standbys, c.role)
	slices.Sort(names)
	text := cmp.Or(strings.Join(names, ","), "none")
	if now.Sync.Quorum > 0 {
		text += fmt.Sprintf("/%d", now.Sync.Quorum)
	}
	return text
}

func parsed(text string) (v any) {
	if json.Unmarshal([]byte(text), &v) != nil {
		return text
	}
	return v
}

// write makes the leader write some megabytes of WAL.
func (c *cast) write(t *testing.T, m *Member, megabytes int) {
	t.Helper()
	sql := fmt.Sprintf("SET synchronous_commit = local; SELECT pg_logical_emit_message(true, 'lab', repeat('x', 1000000)) FROM generate_series(1, %d)", megabytes)
	must.NoError(t, c.cluster.query(t.Context(), m, sql))
}

// late keeps from some members what the leader writes.
func (c *cast) late(t *testing.T, members map[string]string) {
	t.Helper()
	isLate := func(m *Member) bool { return strings.Contains(members[c.role(m.Name)], "late") }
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
	c.write(t, c.roles["pg1"], plentyWAL)
	c.until(t, "members far behind", func(now *eligibility.Cluster) error {
		for _, m := range c.cluster.Members {
			if lag := now.Optime - now.Member(m.Name).Position; isLate(m) != (lag > plentyWAL<<20/2) || !isLate(m) && lag > 1<<19 {
				return fmt.Errorf("%s is %d bytes behind", m.Name, lag)
			}
		}
		return nil
	})
}

// fork makes an old leader of a member that went on by itself, and came back without pg_rewind. It has more than all
// others then, or far less.
func (c *cast) fork(t *testing.T, role string, ahead bool) {
	t.Helper()
	old := c.roles["pg1"]
	config := maps.Clone(c.config)
	postgresql := maps.Clone(config["postgresql"].(map[string]any))
	postgresql["use_pg_rewind"] = false
	config["postgresql"] = postgresql
	c.put(t, "config", config)
	for _, m := range c.cluster.Members {
		if m != old {
			c.lab.Cut(t, m.Host, old.Host)
		}
	}
	c.write(t, old, 1)
	c.lose(t)
	leader := lab.WaitValue(t, settleBound, "the next leader", c.cluster.Leader)
	c.lab.Heal(t, old.Host)
	c.cluster.Start(t, old)
	c.away, c.forked = nil, old
	third := c.cluster.Members[slices.IndexFunc(c.cluster.Members, func(m *Member) bool { return m != old && m != leader })]
	c.roles = map[string]*Member{"pg1": leader, role: old}
	c.roles[map[string]string{"pg2": "pg3", "pg3": "pg2"}[role]] = third
	if !ahead {
		c.write(t, leader, plentyWAL)
	}
	c.until(t, old.Name+" as a fork", func(now *eligibility.Cluster) error {
		m, next := now.Member(old.Name), now.Member(third.Name)
		if m == nil || m.State != "running" || m.Timeline == 0 || m.Timeline >= now.Member(leader.Name).Timeline {
			return fmt.Errorf("it is %+v", m)
		}
		// The leader writes its history a turn after its promotion, and the fork replays its own WAL for a while.
		if !slices.ContainsFunc(now.Forks, func(f eligibility.Fork) bool { return f.Timeline == m.Timeline && f.End < m.Position }) || ahead && m.Position <= next.Position {
			return fmt.Errorf("it is at %d, %s at %d, and the history has %v", m.Position, next.Name, next.Position, now.Forks)
		}
		if now.Optime-next.Position > 1<<19 || next.Timeline <= m.Timeline {
			return fmt.Errorf("%s is behind: %+v", next.Name, next)
		}
		return nil
	})
}

// withLeader are the members that are stopped at the moment at which the leader is, by the words of pg2 and pg3.
func (c *cast) withLeader(words []string) (with []*Member) {
	for i, words := range words {
		if m := c.roles[fmt.Sprintf("pg%d", i+2)]; strings.Contains(words, "stopped") && !slices.Contains(c.away, m) {
			with = append(with, m)
		}
	}
	return with
}

// mayFollow is what our own rules say of the keys as they are.
func (c *cast) mayFollow(t *testing.T, words ...string) string {
	t.Helper()
	now := must.Get(c.keys(t.Context()))(t)
	now.LeaderDown = true
	for _, m := range c.withLeader(words) {
		now.Member(m.Name).State = "stopped"
	}
	may := []string{}
	for _, role := range []string{"pg2", "pg3"} {
		m := now.Member(c.roles[role].Name)
		if m == nil {
			continue
		}
		if why := now.IneligibleReason(m); why == "" && !now.Settings.Pause {
			may = append(may, role)
		} else {
			t.Logf("%s: %s", role, why)
		}
	}
	return cmp.Or(strings.Join(may, " "), "-")
}

// lose takes the leader's power, and ends its lease at once instead of after its TTL.
func (c *cast) lose(t *testing.T, with ...*Member) {
	t.Helper()
	key, err := c.store.Get(t.Context(), leaderKey)
	if err != nil || len(key.Kvs) == 0 {
		t.Fatalf("no leader key: %v", err)
	}
	for _, m := range append(with, c.roles["pg1"]) {
		m.Host.KillAll(t)
		c.away = append(c.away, m)
	}
	if _, err := c.store.Revoke(t.Context(), clientv3.LeaseID(key.Kvs[0].Lease)); err != nil {
		t.Fatal(err)
	}
}

// powerLoss takes the leader's power and says who leads then; "-" if nobody does.
func (c *cast) powerLoss(t *testing.T, words ...string) string {
	t.Helper()
	if now := c.key(t, "failsafe"); strings.Contains(strings.Join(words, " "), "unlisted") {
		// A newcomer has no place in the list until the leader's next loop.
		list := map[string]string{}
		must.NoError(t, json.Unmarshal(now, &list))
		c.roles["pg1"].patroni.Signal(syscall.SIGSTOP)
		for i, words := range words {
			if strings.Contains(words, "unlisted") {
				delete(list, c.roles[fmt.Sprintf("pg%d", i+2)].Name)
			}
		}
		c.put(t, "failsafe", list)
	}
	c.lose(t, c.withLeader(words)...)
	lost := time.Now()
	loops := map[*Member][]int64{} // by the moments at which it read the store
	for {
		if leader := c.key(t, "leader"); leader != nil {
			return c.role(string(leader))
		}
		done := true
		for _, m := range c.cluster.Members {
			if !slices.Contains(c.away, m) {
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
		lab.Sleep(t, 5*interval) // they look once a second
	}
}
