package host

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
)

// Presence is what the local witness currently knows about the other witnesses. It is not
// replicated and differs between witnesses, so decisions may depend on it, but Apply must not.
type Presence struct {
	Now    entry.Time // Now is the cluster time, extrapolated since the last log entry.
	Voters []string   // Voters lists all voting witnesses.
	// Alive lists the witnesses that the Raft leader has heard from recently. The local witness
	// comes first.
	Alive     []string
	NonVoters []string // NonVoters lists the witnesses without a vote.
	// Impaired lists the known reasons why witnesses are unreliable, whether or not they are alive.
	Impaired []health.Impairment
	Sites    map[string]string // Sites maps each voter to the site that it reports for itself, if any.
	// NoQuorumFor is how long the local witness has had no contact with a quorum. It is 0 while
	// there is contact.
	NoQuorumFor time.Duration

	// Unresponsive lists the voters that have not answered the leader for one Raft heartbeat
	// timeout. They may still be in Alive. It is empty unless the local witness is the leader.
	Unresponsive []string
	// MeasuredDetection returns the expected detection time for a host, or 0 if there is no
	// measurement. It may be nil. Use DetectionTime.
	MeasuredDetection func(host string) time.Duration
	// Starvation says which witnesses may be too slow to serve their clients.
	Starvation Starvation
}

// WithoutTimes returns a copy that can be compared with [reflect.DeepEqual]. The copy has no current
// time and no detection times. It shows whether the quorum is lost, but not for how long.
func (v Presence) WithoutTimes() Presence {
	v.Now = 0
	v.NoQuorumFor = min(v.NoQuorumFor, 1)
	v.MeasuredDetection = nil
	return v
}

// defaultDetectionTime applies to a link that has not been measured.
const defaultDetectionTime = 4 * time.Second

// DetectionTime returns the expected time from a silent failure of a host until two kinds of signal
// agree on it. It is based on the link between the host and the local witness, and is rounded to
// seconds so that it does not change with every probe.
func (v Presence) DetectionTime(host string) time.Duration {
	if v.MeasuredDetection == nil {
		return defaultDetectionTime
	}
	return cmp.Or(v.MeasuredDetection(host).Round(time.Second), defaultDetectionTime)
}

// View is the input of the rules about hosts: the replicated state, and the local knowledge about
// the other witnesses.
type View struct {
	State *Inventory
	Presence
}

// Self returns the name of the local witness, or "this witness" if Alive is empty.
func (v Presence) Self() string {
	if len(v.Alive) == 0 {
		return "this witness"
	}
	return v.Alive[0]
}

// findImpairment returns the known reason why a witness is unreliable, or nil.
func (v Presence) findImpairment(name string) *health.Impairment {
	for i := range v.Impaired {
		if v.Impaired[i].Witness == name {
			return &v.Impaired[i]
		}
	}
	return nil
}

// Available returns the witnesses that are alive and not impaired. The local witness is always
// included and comes first, even if it is impaired, because no other witness could decide in its
// place.
func (v Presence) Available() []string {
	out := make([]string, 0, len(v.Alive))
	for i, name := range v.Alive {
		if i == 0 || v.findImpairment(name) == nil {
			out = append(out, name)
		}
	}
	return out
}

// Availability reports whether a witness is alive and not impaired. If not, cause is the cause of
// the impairment, or "silent". The result is published as a metric, and the alerts use it to tell a
// real failure from the one that a drill causes. The witness that fences a host is chosen from
// [Presence.Available], which applies the same test but always includes the local witness.
func (v Presence) Availability(name string) (available bool, cause string) {
	if impairment := v.findImpairment(name); impairment != nil {
		return false, impairment.Cause
	}
	if !slices.Contains(v.Alive, name) {
		return false, "silent"
	}
	return true, ""
}

// Unavailable returns the names of the voters that are unreachable for an unknown reason, and the
// impairments of the voters that are impaired. The health of the witness cluster counts both groups
// as missing from the quorum.
func (v Presence) Unavailable() (silent []string, impaired []health.Impairment) {
	for _, name := range v.Voters {
		switch impairment := v.findImpairment(name); {
		case impairment != nil:
			impaired = append(impaired, *impairment)
		case !slices.Contains(v.Alive, name):
			silent = append(silent, name)
		}
	}
	return silent, impaired
}

// RankExecutors returns the available witnesses, ordered by how well they can power the host off.
// Witnesses with a working fencing level come first, by ascending level. Witnesses that have not
// checked the devices follow, and then those whose last check failed.
//
// A failed check only lowers the rank, because the attempt may still succeed. Among equals, the
// Raft leader (the local witness) comes first, because it needs no handover.
func RankExecutors(v View, host string) []string {
	out := v.Available()
	rank := make(map[string]int, len(out))
	for _, w := range out {
		ready, level := v.State.FenceReadiness(host, w)
		switch ready {
		case ReadyYes:
			rank[w] = level
		case ReadyUnknown:
			rank[w] = 100
		default:
			rank[w] = 1000
		}
	}
	sort.SliceStable(out, func(i, j int) bool { return rank[out[i]] < rank[out[j]] })
	return out
}

// BestExecutor returns the highest-ranked witness for a power action on the host, skipping the
// witness named by failed. It returns "" if the local witness, which is the Raft leader, should
// execute the action itself. The local witness is never skipped.
func BestExecutor(v View, host, failed string) string {
	for _, w := range RankExecutors(v, host) {
		switch {
		case w == v.Alive[0]:
			return ""
		case w != failed:
			return w
		}
	}
	return ""
}

// PowerOnExecutor returns the witness that should power the host on. Unlike BestExecutor, it
// returns the name of the Raft leader instead of "".
//
// Without a named executor, a newly elected leader would start the power-on at once while the old
// leader is still executing it. A delayed power-on command could then undo a later power-off.
func PowerOnExecutor(v View, host, failed string) string {
	best := BestExecutor(v, host, failed)
	if best == "" && len(v.Alive) > 0 {
		return v.Alive[0]
	}
	return best
}
