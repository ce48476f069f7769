package host

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
)

// Presence is what one witness knows of the others at the moment at which it looks. It is no part of the state, and differs
// between witnesses: decisions may rest on it, Apply never does.
type Presence struct {
	Now         entry.Time          // cluster time, which runs on between entries
	Voters      []string            // all voting witnesses
	Alive       []string            // those that the leader has heard from lately, itself first
	NonVoters   []string            // members without a vote
	Impaired    []health.Impairment // why those cannot be relied on of which that is known, alive or not
	Sites       map[string]string   // the site that each voter reports for itself, if any
	NoQuorumFor time.Duration       // for how long whoever looks has had no contact with a quorum; 0 = it has

	// Unresponsive lists the voters that have not answered the leader for one Raft heartbeat timeout.
	// They may still be in Alive. It is empty unless the witness that looks is the leader.
	Unresponsive []string
	// MeasuredDetection returns the expected detection time for a host, or 0 if there is no
	// measurement. It may be nil. Use DetectionTime.
	MeasuredDetection func(host string) time.Duration
}

// defaultDetectionTime applies to a link that has not been measured.
const defaultDetectionTime = 4 * time.Second

// DetectionTime returns the expected time from a silent failure of a host until two kinds of signal
// agree on it. It is based on the link between the host and the witness that looks, and is rounded
// to seconds so that it does not change with every probe.
func (v Presence) DetectionTime(host string) time.Duration {
	if v.MeasuredDetection == nil {
		return defaultDetectionTime
	}
	return cmp.Or(v.MeasuredDetection(host).Round(time.Second), defaultDetectionTime)
}

// View is what rules about a host are judged from.
type View struct {
	State *Inventory
	Presence
}

// Self is the name of the witness that looks.
func (v Presence) Self() string {
	if len(v.Alive) == 0 {
		return "this witness"
	}
	return v.Alive[0]
}

// impairment returns why a witness cannot be relied on, if that is known.
func (v Presence) impairment(name string) *health.Impairment {
	for i := range v.Impaired {
		if v.Impaired[i].Witness == name {
			return &v.Impaired[i]
		}
	}
	return nil
}

// Available returns the living witnesses that can be relied on. Whoever looks is always one
// of them, and the first: it decides, or nobody does.
func (v Presence) Available() []string {
	out := make([]string, 0, len(v.Alive))
	for i, name := range v.Alive {
		if i == 0 || v.impairment(name) == nil {
			out = append(out, name)
		}
	}
	return out
}

// Availability says whether a witness can be relied on, and the cause if it cannot.
func (v Presence) Availability(name string) (able bool, cause string) {
	if i := v.impairment(name); i != nil {
		return false, i.Cause
	}
	if !slices.Contains(v.Alive, name) {
		return false, "silent"
	}
	return true, ""
}

// Unavailable returns the voters that cannot be relied on: those that are silent for a reason
// that nobody knows, and the impairments of the others.
func (v Presence) Unavailable() (silent []string, impaired []health.Impairment) {
	for _, name := range v.Voters {
		switch i := v.impairment(name); {
		case i != nil:
			impaired = append(impaired, *i)
		case !slices.Contains(v.Alive, name):
			silent = append(silent, name)
		}
	}
	return silent, impaired
}

// RankExecutors returns the witnesses that can be relied on, the best to power a host off first:
// who can do it by the lowest level, then who has not looked, then who could
// not when it last looked. A failed check is no reason not to try, only to let
// others try before. Among equals the leader is first: it needs no hand-over.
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

// BestExecutor returns the best executor but the one that has failed.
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

// PowerOnExecutor returns who powers a host on. It is always named, the leader too:
// if another one were elected it would begin at once, while the first goes on,
// and an on that comes late must not come after a later off.
func PowerOnExecutor(v View, host, failed string) string {
	best := BestExecutor(v, host, failed)
	if best == "" && len(v.Alive) > 0 {
		return v.Alive[0]
	}
	return best
}
