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

// KeyChanged follows Patroni's own keys: the members, their
// positions and the settings are read from what Patroni writes anyway.
func (Kind) KeyChanged(tx cluster.Tx, name, rest string, ev *kv.Event) {
	if movesAnswers(rest, ev) {
		tx.MarkDNSChanged(name)
	}
	switch rest = textutil.ToValidUTF8([]byte(rest)); {
	case strings.HasPrefix(rest, "members/"):
		memberChanged(tx, name, rest[len("members/"):], ev)
		clearStaleSync(tx, name)
	// Empty while a new database is being made; afterwards it has the system identifier.
	case rest == "initialize" && ev.Type == kv.Put && len(ev.KV.Value) == 0:
		bootstraps(tx, name, true)
	case rest == "initialize" && ev.Type == kv.Delete:
		bootstraps(tx, name, false)
	case rest == "config":
		c := tx.CopyCluster(name)
		var parsed settings
		if ev.Type == kv.Put {
			parsed = parseSettings(ev.KV.Value)
		}
		c.Settings = parsed.Settings
		edit(c).Failsafe = parsed.Failsafe
		followSettings(tx, c, ev)
		tx.Put(c, true)
		clearStaleSync(tx, name)
	case rest == "failsafe" && StateOf(tx.State.Cluster(name)).Watchdog != nil:
		// A primary that missed the answer to this write keeps using its old list.
		c := tx.CopyCluster(name)
		resetWatchdog(c)
		tx.Put(c, true)
	case rest == "status" && ev.Type == kv.Put:
		var status struct {
			Optime int64 `json:"optime"`
		}
		if json.Unmarshal(ev.KV.Value, &status) == nil && status.Optime > 0 {
			setOptime(tx, name, status.Optime)
		}
	// Older versions of Patroni write the position here, and newer ones while they see such a member.
	case rest == "optime/leader" && ev.Type == kv.Put:
		if v, err := strconv.ParseInt(string(ev.KV.Value), 10, 64); err == nil {
			setOptime(tx, name, v)
		}
	case rest == "failover":
		failoverKey(tx, name, ev)
	}
}

// movesAnswers says whether a key may change what names answer, beside the state of
// members and their roles: settings do, and the tags of a member. By which rule is not
// known here, so that it may change.
func movesAnswers(rest string, ev *kv.Event) bool {
	var before, after []byte
	if ev.Prev != nil {
		before = ev.Prev.Value
	}
	if ev.Type == kv.Put {
		after = ev.KV.Value
	}
	if rest == "config" {
		return !bytes.Equal(before, after)
	}
	return strings.HasPrefix(rest, "members/") && !eligibility.SameReplicaStatus(before, after)
}

// setOptime keeps the position before, too: see written.
func setOptime(tx cluster.Tx, name string, pos int64) {
	c := tx.CopyCluster(name)
	if pos != c.Position {
		c.PreviousPosition, c.PositionAt = c.Position, tx.State.Now
	}
	c.Position = pos
	tx.Put(c, false)
}

// memberChanged follows a member key.
// Each member writes its key once a loop, so this is no decision: see cluster.Tx.Put.
func memberChanged(tx cluster.Tx, name, member string, ev *kv.Event) {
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
		if m.Lease != 0 && isReadOnly(&m) {
			c.ForgetFenced(member)
		}
		followMember(tx, c, &m, ev.KV.Value)
		members = append(members, m)
		sort.Slice(members, func(i, j int) bool { return members[i].Name < members[j].Name })
	} else {
		setMember(c, member, MemberState{})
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

type settings struct {
	cluster.Settings
	Failsafe bool
}

// parseSettings reads Patroni's dynamic configuration as Patroni does: a switch
// may be "on", and a number a text. What is not readable is zero: unknown.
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

type (
	looseInt  int64
	looseBool bool // patroni/utils.py, parse_bool
)

func (n *looseInt) UnmarshalJSON(raw []byte) error {
	v, err := strconv.ParseInt(looseText(raw), 10, 64)
	if err == nil {
		*n = looseInt(v)
	}
	return nil
}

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

// parseMember never fails: a key that cannot be read is a member that cannot take over.
func parseMember(name string, kvp *kv.KeyValue) cluster.Member {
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
	m := cluster.Member{Name: name, Lease: kvp.Lease}
	if json.Unmarshal(kvp.Value, &doc) != nil {
		m.State = "unreadable"
		return m
	}
	m.Role, m.State, m.APIURL, m.ConnURL = doc.Role, doc.State, doc.APIURL, doc.ConnURL
	m.Position, m.Timeline, m.Version = doc.Position, doc.Timeline, doc.Version
	m.NoFailover, _ = doc.Tags["nofailover"].(bool)
	return m
}

// failoverKey follows the key by which a switchover is asked of Patroni.
// That may be patronictl's doing as well as a plan's.
func failoverKey(tx cluster.Tx, name string, ev *kv.Event) {
	c := tx.CopyCluster(name)
	if ev.Type == kv.Put && asksForSwitch(ev.KV.Value) {
		edit(c).FailoverKey = textutil.ToValidUTF8(ev.KV.Value)
		tx.Put(c, true)
		return
	}
	edit(c).FailoverKey = ""
	if run := c.CurrentTransition(); run != nil && run.Kind == cluster.TransitionSwitchover && run.From == c.Primary && run.Epoch == c.Epoch {
		tx.AddPhase(c, "abandoned", message.New("patroni.switchover-abandoned", "member", c.Primary))
		tx.EndTransition(c, cluster.TransitionFailed, "")
	}
	tx.Put(c, true)
}

// asksForSwitch says whether a failover key names anybody. Patroni 3.0.2 ends
// a switchover by writing an empty document, later versions delete the key.
func asksForSwitch(value []byte) bool {
	var doc struct {
		Leader    string `json:"leader"`
		Member    string `json:"member"`
		Candidate string `json:"candidate"`
	}
	if json.Unmarshal(value, &doc) != nil {
		return len(value) > 0 // Patroni's oldest form, "leader:candidate"
	}
	return doc.Leader != "" || doc.Member != "" || doc.Candidate != ""
}
