// Package eligibility says of a PostgreSQL cluster under Patroni what Patroni itself would
// say: who may follow when the leader is lost, and what each member answers to the health
// checks of load balancers. It decides as the version does that each member runs, from
// 3.0 to 4.1, and only by what Patroni writes into its store. Start with [Cluster.IneligibleReason]
// and [Cluster.PassesHealthCheck]; testdata has a table of cases for each.
//
// It knows nothing of witnesses, hosts or fencing. What Patroni asks its members over
// HTTP in the moment of a race (is its watchdog usable, does it answer at all) is not in
// the store, and not looked at.
package eligibility

import (
	"encoding/json"
	"reflect"
	"strconv"
	"strings"
)

// Cluster is what Patroni wrote about one cluster. Its zero value is a cluster of which
// nothing is known yet; [Cluster.SetKey] fills it.
type Cluster struct {
	Leader     string // value of the leader key; who held it last, if that is gone
	LeaderDown bool   // the leader is lost: what it has written is all that there will be
	Settings   Settings
	Sync       Sync
	Optime     int64           // the leader's position in bytes of WAL, as it last wrote it
	Forks      []Fork          // oldest first
	Failsafe   map[string]bool // members that are listed for failsafe_mode; nil if there is no list
	Members    []Member
}

// Settings are those of Patroni's dynamic configuration that decide who may follow.
type Settings struct {
	Pause         bool
	Sync          bool // synchronous_mode: on
	Quorum        bool // synchronous_mode: quorum, which versions before 4.0 do not know
	CheckTimeline bool
	Failsafe      bool
	Standby       bool  // the whole cluster follows another one: nobody in it takes writes
	MaxLag        int64 // bytes
	TTL           int64 // seconds; 0 if not set
	RetryTimeout  int64 // seconds; 0 if not set
	LocalCommit   bool  // synchronous_commit is set so that commits do not wait for a standby
}

// DefaultMaxLag is Patroni's maximum_lag_on_failover where nothing is set.
const DefaultMaxLag = 1 << 20

// Sync is Patroni's /sync key: who has all that was acknowledged.
type Sync struct {
	Leader   string // "" = the key is not there, and binds nobody
	Standbys []string
	Quorum   int // so many others of them must be seen by who wants to lead
}

// Fork is the end of a timeline: another one went on from there.
type Fork struct {
	Timeline int64
	End      int64 // in bytes of WAL
}

// Member is what a member wrote about itself.
type Member struct {
	Name        string
	Role        string // replica, primary (master before 4.0), standby_leader …
	State       string // of its PostgreSQL: running, stopped …
	Replication string // streaming, in archive recovery, or nothing; since 3.0.4
	Position    int64  // bytes of WAL that it has
	Timeline    int64  // 0 = not known
	Version     Version
	Tags        Tags
}

// Running says whether PostgreSQL runs there.
func (m *Member) Running() bool {
	switch m.State {
	case "running", "streaming", "in archive recovery":
		return true
	}
	return false
}

// Member returns the member called name, or nil.
func (c *Cluster) Member(name string) *Member {
	for i := range c.Members {
		if c.Members[i].Name == name {
			return &c.Members[i]
		}
	}
	return nil
}

// SetKey takes in one key. Its name is what follows "/<namespace>/<scope>/", such as
// "config" or "members/pg1". Keys that decide nothing are ignored, and a value that
// Patroni could not read counts as it does there.
func (c *Cluster) SetKey(key string, value []byte) {
	switch {
	case key == "leader":
		c.Leader = string(value)
	case key == "config":
		c.Settings = settings(value)
	case key == "sync":
		c.Sync = sync(value)
	case key == "status":
		var doc struct {
			Optime loose `json:"optime"`
		}
		if json.Unmarshal(value, &doc) == nil {
			c.Optime, _ = doc.Optime.int()
		}
	case key == "history":
		c.Forks = forks(value)
	case key == "failsafe":
		var doc map[string]any
		if json.Unmarshal(value, &doc) == nil && doc != nil {
			c.Failsafe = make(map[string]bool, len(doc))
			for name := range doc {
				c.Failsafe[name] = true
			}
		}
	case strings.HasPrefix(key, "members/"):
		m := member(key[len("members/"):], value)
		if old := c.Member(m.Name); old != nil {
			*old = m
		} else {
			c.Members = append(c.Members, m)
		}
	}
}

func settings(value []byte) Settings {
	var doc struct {
		Pause         loose `json:"pause"`
		Sync          loose `json:"synchronous_mode"`
		CheckTimeline loose `json:"check_timeline"`
		Failsafe      loose `json:"failsafe_mode"`
		MaxLag        loose `json:"maximum_lag_on_failover"`
		Standby       loose `json:"standby_cluster"`
		TTL           loose `json:"ttl"`
		RetryTimeout  loose `json:"retry_timeout"`
		PostgreSQL    struct {
			Parameters struct {
				SynchronousCommit loose `json:"synchronous_commit"`
			} `json:"parameters"`
		} `json:"postgresql"`
	}
	_ = json.Unmarshal(value, &doc)
	s := Settings{
		Pause: doc.Pause.on(), Sync: doc.Sync.on(), Quorum: strings.EqualFold(doc.Sync.text(), "quorum"),
		CheckTimeline: doc.CheckTimeline.on(), Failsafe: doc.Failsafe.on(), MaxLag: DefaultMaxLag,
	}
	s.TTL, _ = doc.TTL.int()
	s.RetryTimeout, _ = doc.RetryTimeout.int()
	switch strings.ToLower(doc.PostgreSQL.Parameters.SynchronousCommit.text()) {
	case "local", "off", "false", "no", "0":
		s.LocalCommit = true
	}
	if lag, ok := doc.MaxLag.int(); ok {
		s.MaxLag = lag
	}
	if standby, ok := doc.Standby.value.(map[string]any); ok {
		for _, name := range []string{"host", "port", "restore_command"} {
			s.Standby = s.Standby || truthy(standby[name])
		}
	}
	return s
}

func sync(value []byte) Sync {
	var doc struct {
		Leader   string `json:"leader"`
		Standbys string `json:"sync_standby"`
		Quorum   loose  `json:"quorum"`
	}
	if json.Unmarshal(value, &doc) != nil || doc.Leader == "" {
		return Sync{}
	}
	s := Sync{Leader: doc.Leader}
	for name := range strings.SplitSeq(doc.Standbys, ",") {
		if name = strings.TrimSpace(name); name != "" {
			s.Standbys = append(s.Standbys, name)
		}
	}
	n, _ := doc.Quorum.int()
	s.Quorum = int(n)
	return s
}

func forks(value []byte) (out []Fork) {
	var lines [][]any
	if json.Unmarshal(value, &lines) != nil {
		return nil
	}
	for _, line := range lines {
		if len(line) < 2 {
			return nil
		}
		timeline, ok := loose{line[0]}.int()
		end, too := loose{line[1]}.int()
		if !ok || !too {
			return nil
		}
		out = append(out, Fork{timeline, end})
	}
	return out
}

func member(name string, value []byte) Member {
	var doc struct {
		Role        string `json:"role"`
		State       string `json:"state"`
		Replication string `json:"replication_state"`
		Position    int64  `json:"xlog_location"`
		Timeline    int64  `json:"timeline"`
		Version     string `json:"version"`
		Tags        Tags   `json:"tags"`
	}
	m := Member{Name: name}
	if json.Unmarshal(value, &doc) != nil {
		m.State = "unreadable"
		return m
	}
	m.Role, m.State, m.Replication, m.Position, m.Timeline, m.Tags = doc.Role, doc.State, doc.Replication, doc.Position, doc.Timeline, doc.Tags
	m.Version = ParseVersion(doc.Version)
	return m
}

// Version is one of Patroni. The zero value is not known, and counts as the newest.
type Version [3]int

// ParseVersion reads "3.0.2". What is no version is one that is not known.
func ParseVersion(text string) (v Version) {
	for i, part := range strings.SplitN(text, ".", 3) {
		n, err := strconv.Atoi(part)
		if err != nil {
			break
		}
		v[i] = n
	}
	return v
}

// since says whether a version has what came with another one.
func (v Version) since(major, minor, patch int) bool {
	if v == (Version{}) {
		return true
	}
	for i, n := range [3]int{major, minor, patch} {
		if v[i] != n {
			return v[i] > n
		}
	}
	return true
}

// SameReplicaStatus says whether two values of a member's key agree in all by which it counts as a replica for load balancers.
func SameReplicaStatus(before, after []byte) bool {
	m, n := member("", before), member("", after)
	return m.Role == n.Role && m.Running() == n.Running() && reflect.DeepEqual(m.Tags, n.Tags)
}
