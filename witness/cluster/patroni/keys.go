package patroni

import (
	"bytes"
	"encoding/json"
	"slices"
	"sort"
	"strconv"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni/eligibility"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/message"
)

// KeyChanged updates the state of the named cluster after one of Patroni's keys has changed. key is
// relative to the cluster's prefix, such as "config" or "members/pg1". The witnesses learn the
// members, their WAL positions and the settings from the keys that Patroni writes anyway.
func (Kind) KeyChanged(tx cluster.Tx, name, key string, ev *kv.Event) {
	if mayChangeDNS(key, ev) {
		tx.MarkDNSChanged(name)
	}
	switch key = textutil.ToValidUTF8([]byte(key)); {
	case strings.HasPrefix(key, "members/"):
		applyMemberKey(tx, name, key[len("members/"):], ev)
		// A /sync key that may name standbys which the primary does not wait for is reset as soon
		// as the primary runs.
		clearStaleSync(tx, name)
		// The initialize key is empty while Patroni creates a new database. Afterwards it contains
		// the system identifier.
	case key == "initialize" && ev.Type == kv.Put && len(ev.KV.Value) == 0:
		trackBootstrap(tx, name, true)
	case key == "initialize" && ev.Type == kv.Delete:
		trackBootstrap(tx, name, false)
	case key == "config":
		c := tx.CopyCluster(name)
		var parsed settings
		if ev.Type == kv.Put {
			parsed = parseSettings(ev.KV.Value)
		}
		c.Settings = parsed.Settings
		editState(c).Failsafe = parsed.Failsafe
		updateEvidenceForSettings(tx, c, ev)
		tx.Put(c, true)
		clearStaleSync(tx, name)
	case key == "failsafe":
		applyFailsafeKey(tx, name, ev)
	case key == "status" && ev.Type == kv.Put:
		var status struct {
			Optime int64 `json:"optime"`
		}
		if json.Unmarshal(ev.KV.Value, &status) == nil && status.Optime > 0 {
			setPrimaryPosition(tx, name, status.Optime)
		}
		// Older versions of Patroni write the position to this key. Newer versions do so while the
		// cluster has a member with an older version.
	case key == "optime/leader" && ev.Type == kv.Put:
		if position, err := strconv.ParseInt(string(ev.KV.Value), 10, 64); err == nil {
			setPrimaryPosition(tx, name, position)
		}
	case key == "failover":
		applyFailoverKey(tx, name, ev)
	}
}

// mayChangeDNS reports whether a key change may affect the cluster's DNS answers. That is true for
// any change of the settings, and for a change of a member's role, running state or tags. The check
// is deliberately broad, so that the rules that select the members for DNS can change independently
// of it.
func mayChangeDNS(key string, ev *kv.Event) bool {
	var before, after []byte
	if ev.Prev != nil {
		before = ev.Prev.Value
	}
	if ev.Type == kv.Put {
		after = ev.KV.Value
	}
	if key == "config" {
		return !bytes.Equal(before, after)
	}
	return strings.HasPrefix(key, "members/") && !eligibility.SameReplicaStatus(before, after)
}

// setPrimaryPosition records the primary's WAL position in bytes. It also keeps the previous
// position, which [cluster.Cluster.RequiredPosition] uses until the replicas have had time to
// report theirs.
func setPrimaryPosition(tx cluster.Tx, name string, pos int64) {
	c := tx.CopyCluster(name)
	if pos != c.Position {
		c.PreviousPosition = c.Position
		c.PositionAt = tx.State.Now
	}
	c.Position = pos
	tx.Put(c, false)
}

// applyMemberKey adds, replaces or removes a member after its member key has changed. A marker that
// the witnesses wrote for a fenced primary counts as a removal. Each member writes its key once per
// loop, so the update does not invalidate pending decisions (see [cluster.Tx.Put]).
func applyMemberKey(tx cluster.Tx, name, member string, ev *kv.Event) {
	c := tx.CopyCluster(name)
	members := make([]cluster.Member, 0, len(c.Members)+1)
	for _, m := range c.Members {
		if m.Name != member {
			members = append(members, m)
		}
	}
	if ev.Type == kv.Put && !isFencedMarker(ev.KV) {
		m := parseMember(member, ev.KV)
		if spec := c.Spec.Member(member); spec != nil {
			m.Host = spec.Host
			tx.RecordHostRunning(spec.Host, ev.KV.Lease)
		}
		// A member that accepts no writes no longer needs to be tracked as a fenced primary that
		// may still be running.
		if m.Lease != 0 && isReadOnly(&m) {
			c.ForgetFenced(member)
		}
		updateMemberEvidence(tx, c, &m, ev.KV.Value)
		members = append(members, m)
		sort.Slice(members, func(i, j int) bool { return members[i].Name < members[j].Name })
	} else {
		setMemberState(c, member, MemberState{})
	}
	c.Members = members
	tx.Put(c, false)
}

// isReadOnly reports whether a member says that its PostgreSQL is a standby or is not running. The
// role alone is not enough: Patroni reports a former primary that it cannot start as a primary.
func isReadOnly(m *cluster.Member) bool {
	isStandby := slices.Contains([]string{"replica", "demoted", "uninitialized"}, m.Role)
	return isStandby || slices.Contains([]string{"stopped", "crashed", "start failed"}, m.State)
}

// settings contains the parts of Patroni's /config key that the state machine stores.
type settings struct {
	cluster.Settings
	Failsafe bool
}

// parseSettings parses Patroni's dynamic configuration as leniently as Patroni does: a boolean may
// be "on", and a number may be a string. A value that cannot be parsed is zero, which means
// unknown.
func parseSettings(raw []byte) settings {
	var doc struct {
		TTL      looseInt  `json:"ttl"`
		LoopWait looseInt  `json:"loop_wait"`
		MaxLag   looseInt  `json:"maximum_lag_on_failover"`
		Pause    looseBool `json:"pause"`
		Failsafe looseBool `json:"failsafe_mode"`
	}
	_ = json.Unmarshal(raw, &doc)
	return settings{
		Settings: cluster.Settings{
			TTL: int64(doc.TTL), RenewInterval: int64(doc.LoopWait), MaxLag: int64(doc.MaxLag), Pause: bool(doc.Pause),
		},
		Failsafe: bool(doc.Failsafe),
	}
}

// These types accept the JSON values that Patroni accepts for a setting. Decoding never fails.
type (
	looseInt  int64
	looseBool bool // looseBool follows parse_bool in patroni/utils.py.
)

// UnmarshalJSON accepts an integer with or without quotes, and ignores any other value.
func (n *looseInt) UnmarshalJSON(raw []byte) error {
	value, err := strconv.ParseInt(looseText(raw), 10, 64)
	if err == nil {
		*n = looseInt(value)
	}
	return nil
}

// UnmarshalJSON sets b for each of Patroni's spellings of true, and ignores any other value.
func (b *looseBool) UnmarshalJSON(raw []byte) error {
	switch strings.ToLower(looseText(raw)) {
	case "on", "true", "yes", "1":
		*b = true
	}
	return nil
}

// looseText returns a JSON string without its quotes, and any other value as it is written.
func looseText(raw []byte) string {
	var s string
	if json.Unmarshal(raw, &s) != nil {
		return string(raw)
	}
	return s
}

// parseMember parses a member key. It never fails: an invalid key gives a member in the state
// "unreadable", which cannot take over.
func parseMember(name string, key *kv.KeyValue) cluster.Member {
	var doc struct {
		Role     string         `json:"role"`
		State    string         `json:"state"`
		APIURL   string         `json:"api_url"`
		ConnURL  string         `json:"conn_url"`
		Position int64          `json:"xlog_location"`
		Timeline int64          `json:"timeline"`
		Version  string         `json:"version"`
		Tags     map[string]any `json:"tags"`
	}
	m := cluster.Member{Name: name, Lease: key.Lease}
	if json.Unmarshal(key.Value, &doc) != nil {
		m.State = "unreadable"
		return m
	}
	m.Role = doc.Role
	m.State = doc.State
	m.APIURL = doc.APIURL
	m.ConnURL = doc.ConnURL
	m.Position = doc.Position
	m.Timeline = doc.Timeline
	m.Version = doc.Version
	m.NoFailover, _ = doc.Tags["nofailover"].(bool)
	return m
}

// applyFailoverKey tracks the /failover key, through which patronictl or the witnesses request a
// switchover from Patroni. If the request disappears while the old primary is still the primary,
// Patroni has abandoned the switchover, and the switchover is recorded as failed.
func applyFailoverKey(tx cluster.Tx, name string, ev *kv.Event) {
	c := tx.CopyCluster(name)
	if ev.Type == kv.Put && requestsSwitchover(ev.KV.Value) {
		editState(c).FailoverKey = textutil.ToValidUTF8(ev.KV.Value)
		tx.Put(c, true)
		return
	}
	editState(c).FailoverKey = ""
	transition := c.CurrentTransition()
	isSwitchingOver := transition != nil && transition.Kind == cluster.TransitionSwitchover
	if isSwitchingOver && transition.From == c.Primary && transition.Epoch == c.Epoch {
		tx.AddPhase(c, "abandoned", message.New("patroni.switchover-abandoned", "member", c.Primary))
		tx.EndTransition(c, cluster.TransitionFailed, "")
	}
	tx.Put(c, true)
}

// requestsSwitchover reports whether a value of the /failover key names any member. Patroni 3.0.2
// ends a switchover by writing an empty document, and later versions delete the key.
func requestsSwitchover(value []byte) bool {
	var doc struct {
		Leader    string `json:"leader"`
		Member    string `json:"member"`
		Candidate string `json:"candidate"`
	}
	if json.Unmarshal(value, &doc) != nil {
		return len(value) > 0 // Patroni's oldest format is "leader:candidate".
	}
	return doc.Leader != "" || doc.Member != "" || doc.Candidate != ""
}
