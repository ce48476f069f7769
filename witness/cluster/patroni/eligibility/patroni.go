// Package eligibility predicts the decisions of Patroni for a PostgreSQL cluster: which members may
// take over when the leader fails, and how each member answers the health checks of load balancers.
// It follows the Patroni version that each member runs, from 3.0 to 4.1, and uses only the keys
// that Patroni writes to etcd. Start reading at [Cluster.CheckEligible] and
// [Cluster.PassesHealthCheck]. The testdata directory has a table of cases for each.
//
// The package knows nothing about witnesses, hosts or fencing. It also ignores what members ask
// each other over HTTP during a leader race, such as whether a member responds and whether its
// watchdog is usable, because that information is not in etcd.
package eligibility

import (
	"encoding/json"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

// Cluster contains the parsed keys that Patroni wrote for one cluster. The zero value is a cluster
// about which nothing is known yet. [Cluster.SetKey] fills it. Its maps are shared with other
// clusters, and must not be modified.
type Cluster struct {
	Leader     string // Leader is the value of the leader key, or the last leader if the key is gone.
	LeaderDown bool   // LeaderDown is true if the leader has failed and will write no more WAL.
	Settings   Settings
	Sync       Sync
	Optime     int64  // Optime is the last WAL position, in bytes, that the leader published.
	Forks      []Fork // Forks is the timeline history, oldest first.
	// Failsafe is the set of members in the /failsafe key, or nil if there is no such key.
	Failsafe map[string]bool
	Members  []Member
}

// Settings contains the parts of Patroni's dynamic configuration that affect a failover.
type Settings struct {
	Pause bool
	Sync  bool // Sync is true for `synchronous_mode: on`.
	// Quorum is true for `synchronous_mode: quorum`, which versions before 4.0 do not support.
	Quorum        bool
	CheckTimeline bool
	Failsafe      bool
	// Standby is true if the whole cluster replicates from another one and accepts no writes.
	Standby      bool
	MaxLag       int64 // MaxLag is maximum_lag_on_failover in bytes.
	TTL          int64 // TTL is in seconds, or 0 if it is not set.
	RetryTimeout int64 // RetryTimeout is in seconds, or 0 if it is not set.
	// LocalCommit is true if synchronous_commit is set so that commits do not wait for a standby.
	LocalCommit bool
	// Strict is synchronous_mode_strict, with which commits wait even if there is no standby.
	Strict bool
}

// DefaultMaxLag is Patroni's default for maximum_lag_on_failover, in bytes.
const DefaultMaxLag = 1 << 20

// Sync is Patroni's /sync key, which names the members that have the acknowledged commits.
type Sync struct {
	Leader   string // Leader is "" if the key does not exist, in which case it restricts no member.
	Standbys []string
	// Quorum is the number of other members in the key that a candidate must reach to be promoted.
	Quorum int
}

// Fork is the end of a PostgreSQL timeline, at which the next timeline branched off.
type Fork struct {
	Timeline int64
	End      int64 // End is a WAL position in bytes.
}

// Member is the content of a member key, in which a member reports its own state.
type Member struct {
	Name  string
	Role  string // Role is, for example, replica, primary (master before 4.0) or standby_leader.
	State string // State is the state of PostgreSQL, such as running or stopped.
	// Replication is "streaming", "in archive recovery" or empty. Patroni reports it since 3.0.4.
	Replication string
	Position    int64 // Position is the member's WAL position in bytes.
	Timeline    int64 // Timeline is 0 if it is unknown.
	Version     Version
	Tags        Tags
}

// Running reports whether the member's PostgreSQL is running.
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

// SetKey parses one of Patroni's keys into c. key is the part of the name after
// "/<namespace>/<scope>/", such as "config" or "members/pg1". Keys that affect no decision are
// ignored, and an invalid value is treated as Patroni would treat it.
func (c *Cluster) SetKey(key string, value []byte) {
	switch {
	case key == "leader":
		c.Leader = string(value)
	case key == "config":
		c.Settings = settingsCache.get(value)
	case key == "sync":
		c.Sync = syncCache.get(value)
		c.Sync.Standbys = slices.Clone(c.Sync.Standbys) // Callers store this list in the state.
	case key == "status":
		var doc struct {
			Optime looseValue `json:"optime"`
		}
		if json.Unmarshal(value, &doc) == nil {
			c.Optime, _ = doc.Optime.parseInt()
		}
	case key == "history":
		c.Forks = parseHistory(value)
	case key == "failsafe":
		c.Failsafe = failsafeCache.get(value)
	case strings.HasPrefix(key, "members/"):
		m := memberCache.get(value)
		m.Name = key[len("members/"):]
		if old := c.Member(m.Name); old != nil {
			*old = m
		} else {
			c.Members = append(c.Members, m)
		}
	}
}

// parseSettings parses the /config key as leniently as Patroni does. Missing or invalid values are
// zero, except for MaxLag, which gets Patroni's default.
func parseSettings(value []byte) Settings {
	if len(value) == 0 {
		return Settings{MaxLag: DefaultMaxLag}
	}
	var doc struct {
		Pause         looseValue `json:"pause"`
		Sync          looseValue `json:"synchronous_mode"`
		Strict        looseValue `json:"synchronous_mode_strict"`
		CheckTimeline looseValue `json:"check_timeline"`
		Failsafe      looseValue `json:"failsafe_mode"`
		MaxLag        looseValue `json:"maximum_lag_on_failover"`
		Standby       looseValue `json:"standby_cluster"`
		TTL           looseValue `json:"ttl"`
		RetryTimeout  looseValue `json:"retry_timeout"`
		PostgreSQL    struct {
			Parameters struct {
				SynchronousCommit looseValue `json:"synchronous_commit"`
			} `json:"parameters"`
		} `json:"postgresql"`
	}
	_ = json.Unmarshal(value, &doc)
	s := Settings{
		Pause: doc.Pause.isTrue(), Sync: doc.Sync.isTrue(), Quorum: strings.EqualFold(doc.Sync.asText(), "quorum"),
		CheckTimeline: doc.CheckTimeline.isTrue(), Failsafe: doc.Failsafe.isTrue(), MaxLag: DefaultMaxLag,
	}
	s.Strict = doc.Strict.isTrue()
	s.TTL, _ = doc.TTL.parseInt()
	s.RetryTimeout, _ = doc.RetryTimeout.parseInt()
	switch strings.ToLower(doc.PostgreSQL.Parameters.SynchronousCommit.asText()) {
	case "local", "off", "false", "no", "0":
		s.LocalCommit = true
	}
	if lag, ok := doc.MaxLag.parseInt(); ok {
		s.MaxLag = lag
	}
	// A cluster is a standby cluster if its standby_cluster section names a source of WAL.
	if standby, ok := doc.Standby.value.(map[string]any); ok {
		for _, name := range []string{"host", "port", "restore_command"} {
			s.Standby = s.Standby || isTruthy(standby[name])
		}
	}
	return s
}

// parseSync parses the /sync key. It returns the zero value if the key is invalid or names no
// leader.
func parseSync(value []byte) Sync {
	var doc struct {
		Leader   string     `json:"leader"`
		Standbys string     `json:"sync_standby"`
		Quorum   looseValue `json:"quorum"`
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
	n, _ := doc.Quorum.parseInt()
	s.Quorum = int(n)
	return s
}

// parseFailsafe returns the members in the /failsafe key, or nil if the key is invalid.
func parseFailsafe(value []byte) map[string]bool {
	var doc map[string]any
	if json.Unmarshal(value, &doc) != nil || doc == nil {
		return nil
	}
	members := make(map[string]bool, len(doc))
	for name := range doc {
		members[name] = true
	}
	return members
}

// parseHistory parses the /history key, a JSON array of rows that start with a timeline and the WAL
// position of its end. It returns nil if any row is invalid.
func parseHistory(value []byte) (out []Fork) {
	var lines [][]any
	if json.Unmarshal(value, &lines) != nil {
		return nil
	}
	for _, line := range lines {
		if len(line) < 2 {
			return nil
		}
		timeline, timelineOK := looseValue{line[0]}.parseInt()
		end, endOK := looseValue{line[1]}.parseInt()
		if !timelineOK || !endOK {
			return nil
		}
		out = append(out, Fork{timeline, end})
	}
	return out
}

// parseMember parses the value of a member key, which does not contain the name. An invalid value
// gives a member in the state "unreadable".
func parseMember(value []byte) Member {
	var doc struct {
		Role        string `json:"role"`
		State       string `json:"state"`
		Replication string `json:"replication_state"`
		Position    int64  `json:"xlog_location"`
		Timeline    int64  `json:"timeline"`
		Version     string `json:"version"`
		Tags        Tags   `json:"tags"`
	}
	var m Member
	if json.Unmarshal(value, &doc) != nil {
		m.State = "unreadable"
		return m
	}
	m.Role = doc.Role
	m.State = doc.State
	m.Replication = doc.Replication
	m.Position = doc.Position
	m.Timeline = doc.Timeline
	m.Tags = doc.Tags
	m.Version = ParseVersion(doc.Version)
	return m
}

// Version is a Patroni version as major, minor and patch number. The zero value means unknown, and
// counts as the newest version.
type Version [3]int

// ParseVersion parses a version such as "3.0.2". It stops at the first part that is not a number,
// so text that is not a version gives the zero value.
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

// isAtLeast reports whether v is the given version or a later one. An unknown version counts as the
// newest.
func (v Version) isAtLeast(major, minor, patch int) bool {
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

// SameReplicaStatus reports whether two values of a member key agree in everything that makes the
// member a replica for load balancers: its role, whether it is running, and its tags.
func SameReplicaStatus(before, after []byte) bool {
	m, n := memberCache.get(before), memberCache.get(after)
	return m.Role == n.Role && m.Running() == n.Running() && reflect.DeepEqual(m.Tags, n.Tags)
}
