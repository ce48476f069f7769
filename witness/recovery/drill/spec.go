// Package drill runs disaster recovery tests, on request or on a schedule. A drill is an execution
// of package recovery in the mode "drill". This package decides when a drill is due, detects missed
// drills, and keeps the results for years.
//
// Only the Raft leader makes decisions from a wall clock, in [View.DueCommands], and it writes them
// to the log as commands. Start reading at [Spec] and [State]. Package outage takes a witness
// offline for a drill. The user guide is docs/guides/drills.md.
package drill

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/service"
)

// Spec is the configuration of a drill. A setting that does not apply to the drill's kind is a
// validation error.
type Spec struct {
	Name string `json:"name" yaml:"name"`
	Kind string `json:"kind" yaml:"kind"`

	Cluster string `json:"cluster,omitempty" yaml:"cluster,omitempty"`
	// Plan names a recovery plan, as an alternative to Cluster.
	Plan string `json:"plan,omitempty" yaml:"plan,omitempty"`
	// To is the site or member to switch over to. The default is the best replica.
	To string `json:"to,omitempty" yaml:"to,omitempty"`
	// Host is the replica host to fence, by default each in turn, or the host on which a backup is
	// restored.
	Host string `json:"host,omitempty" yaml:"host,omitempty"`
	// Witness is the witness to take offline, by default each in turn.
	Witness string `json:"witness,omitempty" yaml:"witness,omitempty"`
	// Site selects the hosts of a partition or delay drill. Together with Cluster, it selects that
	// cluster's hosts at the site. Without Site, the drill uses the host of the cluster's primary.
	Site string `json:"site,omitempty" yaml:"site,omitempty"`
	// Duration is how long the replica host stays off, the witness stays offline, or the network
	// fault lasts.
	Duration entry.Duration `json:"duration,omitempty" yaml:"duration,omitempty"`
	// Delay is the latency that a delay drill adds.
	Delay entry.Duration `json:"delay,omitempty" yaml:"delay,omitempty"`

	// Interval is the time between runs, such as 30d or 12h. Without it, the drill runs only on
	// request.
	Interval string `json:"interval,omitempty" yaml:"interval,omitempty"`
	// Windows are the periods within which a scheduled run must fit, in the format of
	// calendar.Parse. If there are none, any time is allowed.
	Windows []string `json:"windows,omitempty" yaml:"windows,omitempty"`
	// BlackoutWindows are the periods that no run may overlap.
	BlackoutWindows []string `json:"blackout_windows,omitempty" yaml:"blackout_windows,omitempty"`
	// AnnounceBefore is how long before a scheduled run an event announces it.
	AnnounceBefore entry.Duration `json:"announce_before,omitempty" yaml:"announce_before,omitempty"`
	// Timeout is the time after which the drill is aborted and undone automatically.
	Timeout entry.Duration `json:"timeout,omitempty" yaml:"timeout,omitempty"`

	// The remaining fields are texts for the report. They are copied when the drill starts.
	Scenario     string   `json:"scenario,omitempty" yaml:"scenario,omitempty"`
	Objectives   []string `json:"objectives,omitempty" yaml:"objectives,omitempty"`
	Assumptions  []string `json:"assumptions,omitempty" yaml:"assumptions,omitempty"`
	ThirdParties []string `json:"third_parties,omitempty" yaml:"third_parties,omitempty"`
}

// These are the values of [Spec.Kind].
const (
	KindDryRun      = "dry-run"
	KindSwitchover  = "switchover"
	KindFenceTest   = "fence-test"
	KindWitnessLoss = "witness-loss"
	KindRestore     = "restore"
	KindAlert       = "alert"
	KindPartition   = "partition"
	KindDelay       = "delay"
)

// Kind holds the properties that all drills of one kind share.
type Kind struct {
	Name           string
	Objective      string        // Objective describes what the drill must demonstrate.
	defaultTimeout time.Duration // defaultTimeout is added to the drill's duration.
	isDisruptive   bool          // Disruptive drills are announced by default.
	// allowedSettings lists the YAML keys that this kind accepts.
	allowedSettings []string
}

// Kinds lists all kinds of drills.
var Kinds = []Kind{
	{
		KindDryRun,
		"the plan's preconditions are met. Its clusters and endpoints pass their readiness checks. " +
			"The drill changes nothing",
		5 * time.Minute,
		false,
		[]string{"cluster", "plan", "to"},
	},
	{
		KindSwitchover,
		"at least one cluster switches over, and each switchover meets the RTO and RPO. " +
			"Afterwards, all clusters have the health status \"protected\"",
		30 * time.Minute,
		true,
		[]string{"cluster", "plan", "to"},
	},
	{
		KindFenceTest,
		"a replica host is fenced and then rejoins, and the primary does not change. " +
			"Afterwards, the cluster has the health status \"protected\"",
		15 * time.Minute,
		true,
		[]string{"cluster", "host", "duration"},
	},
	{KindWitnessLoss, "the other witnesses keep their quorum while one witness is offline. " +
		"Every cluster keeps its primary, and the offline witness rejoins " +
		"automatically", 3 * time.Minute, true, []string{"witness", "duration"}},
	{
		KindRestore,
		"the newest backup can be restored to a scratch directory and read",
		2 * time.Hour,
		false,
		[]string{"cluster", "host"},
	},
	{KindAlert, "an operator acknowledges the test alert in time", 30 * time.Minute, false, []string{"cluster"}},
	{
		KindPartition,
		"the witnesses detect the partition. Each isolated primary is replaced within the RTO and RPO. " +
			"The other clusters keep their primaries, and the isolated members rejoin",
		15 * time.Minute,
		true,
		[]string{"cluster", "site", "duration"},
	},
	{
		KindDelay,
		"the added latency is measured, and every cluster keeps its primary. Afterwards, all clusters can still " +
			"survive a host failure",
		15 * time.Minute,
		true,
		[]string{"cluster", "site", "duration", "delay"},
	},
}

// KindOf returns the kind with the given name, or the zero Kind if there is none.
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

// IntervalDuration parses Interval, which is a number of days such as "30d" or a Go duration. It
// returns 0 if Interval is empty or invalid.
func (s *Spec) IntervalDuration() time.Duration {
	d, _ := entry.ParseDuration(s.Interval)
	return d
}

// effectiveDuration returns how long the host stays off, the witness stays offline, or the network
// fault lasts. By default, a witness loss lasts one minute, and a network fault lasts two minutes.
func (s *Spec) effectiveDuration() time.Duration {
	if isNetworkKind(s.Kind) {
		return cmp.Or(time.Duration(s.Duration), 2*time.Minute)
	}
	if s.Kind == KindWitnessLoss {
		return cmp.Or(time.Duration(s.Duration), time.Minute)
	}
	return time.Duration(s.Duration)
}

// EffectiveTimeout returns the time after which the drill is aborted and undone. It is Timeout if
// set, and otherwise the default of the drill's kind plus its duration.
func (s *Spec) EffectiveTimeout() time.Duration {
	return cmp.Or(time.Duration(s.Timeout), KindOf(s.Kind).defaultTimeout+s.effectiveDuration())
}

// reservedTime returns how long the calendar must be free after the drill starts. For a switchover
// or a fence test, this is twice the timeout, because undoing the drill after a timeout can take as
// long as the drill itself.
func (s *Spec) reservedTime() time.Duration {
	if s.Kind == KindSwitchover || s.Kind == KindFenceTest {
		return 2 * s.EffectiveTimeout()
	}
	return s.EffectiveTimeout()
}

// AnnounceLeadTime returns how long before its start a scheduled drill is announced, or 0 if it is
// not announced. For a disruptive kind, the default is a quarter of the interval, up to one day.
func (s *Spec) AnnounceLeadTime() time.Duration {
	if s.AnnounceBefore == 0 && KindOf(s.Kind).isDisruptive {
		return min(day, s.IntervalDuration()/4)
	}
	return time.Duration(s.AnnounceBefore)
}

// Clusters returns the clusters that the drill tests: those of its plan, or its single cluster. A
// witness loss and a drill of a whole site have none. See also [Spec.SelectedClusters].
func (s *Spec) Clusters(specs recovery.Specs) []string {
	if p := specs.Plan(s.Plan); p != nil {
		return p.Clusters
	}
	return strings.Fields(s.Cluster)
}

// Config is the part of the configuration that this package reads.
type Config interface {
	recovery.Config
	Drill(name string) *Spec
	HasReceivers() bool
	Service(name string) *service.Spec
	ServiceGraph() *service.Graph
}

// formatWallTime formats Unix milliseconds as a UTC date and time for messages.
func formatWallTime(ms int64) string { return time.UnixMilli(ms).UTC().Format("2006-01-02 15:04 UTC") }
