package witness

import (
	"fmt"
	"slices"
)

// Level is the highest feature level that this version knows. It rises by one in
// each release that brings a new kind of entry, a new field of an entry or of the
// configuration, or another way to apply one.
//
// Versions next to each other run together: the state has a level of its own, and
// nothing above it gets into the log. The leader raises it, by an entry, when all
// witnesses know the next one. What an older witness would not understand, or
// would apply in another way, is therefore never asked of it.
//
//	1  version 0.1.0
//	2  identity, access, audit, durations
const Level = 2

// kindLevels has the level that each kind of command needs; those of the first
// release need none.
var kindLevels = map[string]int{
	"reborn":        2,
	"writes-seen":   durationLevel,
	"attendance":    durationLevel,
	"config-part":   2,
	"member":        2,
	"set-principal": 2, "drop-principal": 2, "add-token": 2, "drop-token": 2, "set-glass": 2, "use-glass": 2,
	"review-access": 2, "close-cluster": 2, "access-report": 2,
	"pool-verdict": 2, "pool-order": 2, "prepare-cluster": 2, "write-records": 2, "foreign-plan": 2, "foreign-done": 2, "add-zone-key": 2, "move-zone-key": 2,
	"sign-key": 2, "audit-checkpoint": 2, "audit-note": 2, "forwarded": 2, "machine-version": 2, "machine-settings": 2,
	"authority": 2, "invite": 2, "enrol": 2, "enrolled": 2, "certificate": 2,
}

// Needs returns the level that the state must have before this command may be
// proposed: that of its kind, or of the newest field that it uses.
func Needs(c Command) int {
	need := kindLevels[c.kind()]
	switch c := c.(type) {
	case Attributed:
		need = max(2, Needs(c.Cmd))
	case Configure:
		need = max(need, c.Config.needs())
		if len(c.Confirmed) > 0 || c.Last != nil {
			need = max(need, 2)
		}
	case Observe:
		if slices.ContainsFunc(c.Items, func(o Observation) bool {
			return o.Kind == SignalCheck || o.Kind == SignalPower || excuses(o.Kind) || o.Seen != 0 || o.Tried
		}) {
			need = max(need, 2)
		}
	case LeaseGrant:
		if c.Owner != "" {
			need = roomLevel
		}
	case Finished:
		if len(c.Paths) > 0 {
			need = max(need, 2)
		}
	case Touch:
		if c.Leaderless != 0 {
			need = durationLevel
		}
	case RequestCmd:
		if c.Request.Principal != "" || c.Request.For != "" {
			need = max(need, 2)
		}
	case Approve:
		if c.Principal != "" {
			need = max(need, 2)
		}
	}
	return need
}

// needs returns the level of the newest part of the configuration that is used:
// an older version would drop what it does not know, and hold another state.
func (c *Config) needs() int {
	if len(c.Collectors) > 0 || len(c.Tiers) > 0 || slices.ContainsFunc(c.Clusters, func(s ClusterSpec) bool { return s.Tier != "" }) {
		return 2
	}
	if c.Backup.declared() || slices.ContainsFunc(c.Witnesses, func(w WitnessSpec) bool { return w.needs() > 1 }) {
		return 2
	}
	return c.needsDNS()
}

// LevelCmd raises the feature level of the state. Only a leader proposes it,
// after every witness has said that it knows that level.
type LevelCmd struct {
	Level int `json:"level"`
}

func (LevelCmd) kind() string { return "level" }

func (a *applier) raiseLevel(c LevelCmd) {
	if c.Level <= a.s.Level {
		return
	}
	mustKnow(c.Level)
	before := a.s.Level
	a.s.Level = c.Level
	if before < chainLevel && c.Level >= chainLevel {
		a.startChain()
		a.s.DNSIndex = a.e.Index // it changes what names answer: see zones
	}
	a.event(Event{Kind: "level", Text: fmt.Sprintf("all witnesses know feature level %d, which is in use from here on; none of them can go back to a version before it", c.Level)})
}

// mustKnow stops a witness that was replaced by an older version.
func mustKnow(level int) {
	if level > Level {
		panic(fmt.Sprintf("witness: the log uses feature level %d, this version knows %d: start the newer version of Quorate again", level, Level))
	}
}
