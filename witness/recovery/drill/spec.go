// Package drill practises recovery on a calendar. A drill is an execution of package recovery in mode drill; this room says when
// one is due, that one was missed, and keeps what came of each for years.
//
// Only the leader decides by a wall clock, in [View.DueCommands]; what it concludes is an entry. Start at [Spec] and [Diary]. Package away is
// the shell of a witness that leaves; docs/guides/drills.md is the page.
package drill

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/recovery"
)

// Spec declares a drill. Each kind refuses the settings of the others.
type Spec struct {
	Name string `json:"name" yaml:"name"`
	Kind string `json:"kind" yaml:"kind"`

	Cluster  string         `json:"cluster,omitempty" yaml:"cluster,omitempty"`
	Plan     string         `json:"plan,omitempty" yaml:"plan,omitempty"`         // instead of a cluster
	To       string         `json:"to,omitempty" yaml:"to,omitempty"`             // a site or a member; default the best standby
	Host     string         `json:"host,omitempty" yaml:"host,omitempty"`         // the spare (default: each in turn), or where a backup is restored
	Witness  string         `json:"witness,omitempty" yaml:"witness,omitempty"`   // that leaves; default each in turn
	Duration entry.Duration `json:"duration,omitempty" yaml:"duration,omitempty"` // how long the spare is off, or the witness away

	Interval        string         `json:"interval,omitempty" yaml:"interval,omitempty"`                 // 30d, 12h; none = only by hand
	Windows         []string       `json:"windows,omitempty" yaml:"windows,omitempty"`                   // in which the whole drill lies, see calendar.Parse; none = any time
	BlackoutWindows []string       `json:"blackout_windows,omitempty" yaml:"blackout_windows,omitempty"` // which it never touches
	AnnounceBefore  entry.Duration `json:"announce_before,omitempty" yaml:"announce_before,omitempty"`   // so long before, an event announces it
	Timeout         entry.Duration `json:"timeout,omitempty" yaml:"timeout,omitempty"`                   // the dead-man timer

	// What only people know, for the report. It is fixed when the drill begins.
	Scenario     string   `json:"scenario,omitempty" yaml:"scenario,omitempty"`
	Objectives   []string `json:"objectives,omitempty" yaml:"objectives,omitempty"`
	Assumptions  []string `json:"assumptions,omitempty" yaml:"assumptions,omitempty"`
	ThirdParties []string `json:"third_parties,omitempty" yaml:"third_parties,omitempty"`
}

// The kinds of drill.
const (
	KindDryRun      = "dry-run"
	KindSwitchover  = "switchover"
	KindFenceTest   = "fence-test"
	KindWitnessLoss = "witness-loss"
	KindRestore     = "restore"
	KindAlert       = "alert"
)

// Kind is what all drills of one kind share.
type Kind struct {
	Name      string
	Objective string        // what it has to show
	within    time.Duration // the default, on top of For
	disrupts  bool          // so it is announced by default
	settings  []string
}

// Kinds are all of them.
var Kinds = []Kind{
	{KindDryRun, "the plan's preconditions are met, and its clusters and endpoints pass their readiness checks (nothing is changed)", 5 * time.Minute, false, []string{"cluster", "plan", "to"}},
	{KindSwitchover, "at least one cluster switches over, each switchover meets the RTO and RPO, and all clusters end with the health status protected", 30 * time.Minute, true, []string{"cluster", "plan", "to"}},
	{KindFenceTest, "a replica host is fenced and then rejoins, the primary does not change, and the cluster ends with the health status protected", 15 * time.Minute, true, []string{"cluster", "host", "duration"}},
	{KindWitnessLoss, "the other witnesses keep their quorum while one witness is offline, no primary changes, " +
		"and the witness rejoins automatically", 3 * time.Minute, true, []string{"witness", "duration"}},
	{KindRestore, "the newest backup can be restored to a scratch directory and read", 2 * time.Hour, false, []string{"cluster", "host"}},
	{KindAlert, "an operator acknowledges the test alert in time", 30 * time.Minute, false, []string{"cluster"}},
}

// KindOf returns a kind; the zero Kind if there is none of that name.
func KindOf(name string) Kind {
	if i := slices.IndexFunc(Kinds, func(k Kind) bool { return k.Name == name }); i >= 0 {
		return Kinds[i]
	}
	return Kind{}
}

const (
	day  = 24 * time.Hour
	year = 366 * day
)

// IntervalDuration returns Every; 0 if there is none, or it cannot be read.
func (s *Spec) IntervalDuration() time.Duration {
	if days, err := strconv.ParseUint(strings.TrimSuffix(s.Interval, "d"), 10, 12); err == nil && strings.HasSuffix(s.Interval, "d") {
		return time.Duration(days) * day
	}
	d, _ := time.ParseDuration(s.Interval)
	return d
}

// lasts returns For, or its default.
func (s *Spec) lasts() time.Duration {
	if s.Kind == KindWitnessLoss {
		return cmp.Or(time.Duration(s.Duration), time.Minute)
	}
	return time.Duration(s.Duration)
}

// EffectiveTimeout returns the dead-man timer.
func (s *Spec) EffectiveTimeout() time.Duration {
	return cmp.Or(time.Duration(s.Timeout), KindOf(s.Kind).within+s.lasts())
}

// reserved returns the time that has to be free: what the dead-man timer puts back may take as long again.
func (s *Spec) reserved() time.Duration {
	if s.Kind == KindSwitchover || s.Kind == KindFenceTest {
		return 2 * s.EffectiveTimeout()
	}
	return s.EffectiveTimeout()
}

// AnnounceLeadTime returns how long before its beginning the drill is announced; 0 = not at all.
func (s *Spec) AnnounceLeadTime() time.Duration {
	if s.AnnounceBefore == 0 && KindOf(s.Kind).disrupts {
		return min(day, s.IntervalDuration()/4)
	}
	return time.Duration(s.AnnounceBefore)
}

// Clusters returns those that the drill is about; none for the loss of a witness.
func (s *Spec) Clusters(d recovery.Specs) []string {
	if p := d.Plan(s.Plan); p != nil {
		return p.Clusters
	}
	return strings.Fields(s.Cluster)
}

// Config is what this room asks of the configuration.
type Config interface {
	recovery.Config
	Drill(name string) *Spec
	HasReceivers() bool
}

func stamp(ms int64) string { return time.UnixMilli(ms).UTC().Format("2006-01-02 15:04 UTC") }
