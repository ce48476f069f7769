package probe

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

// standby is a row of pg_stat_replication in the response of a primary's Patroni.
type standby struct {
	Name      string `json:"application_name"`
	SyncState string `json:"sync_state"`
}

// standbyLostError reports that the commits of a primary wait for a synchronous standby that is
// unreachable.
type standbyLostError struct {
	since entry.Time // since is when the standby was lost, on the clock of entry.Log.Elapsed.
}

func (*standbyLostError) Error() string { return "a synchronous standby is unreachable" }

var errNoSyncStandby = errors.New("synchronous_mode_strict is on, and no synchronous standby is connected")

// checkSyncStandbys returns an error if the commits of a running primary wait for a standby. That
// is the case if any standby with the state "sync" is unreachable, if all with the state "quorum"
// are, or if strict synchronous mode has no standby at all. PostgreSQL lists a silent standby until
// wal_sender_timeout, so the witnesses' own probes decide.
func checkSyncStandbys(s *witness.State, c *cluster.Cluster, standbys []standby) error {
	var quorumLost *standbyLostError
	connected := false
	for _, sb := range standbys {
		if sb.SyncState != "sync" && sb.SyncState != "quorum" {
			continue
		}
		since, lost := unreachableSince(s, c, sb.Name)
		switch {
		case !lost:
			connected = true
		case sb.SyncState == "sync":
			return &standbyLostError{since: since}
		case quorumLost == nil || since > quorumLost.since:
			quorumLost = &standbyLostError{since: since}
		}
	}
	switch {
	case connected:
		return nil
	case quorumLost != nil:
		return quorumLost
	case isStrictlySynchronous(s, c):
		return errNoSyncStandby
	}
	return nil
}

// unreachableSince reports whether at least two witnesses have lost contact with the host of a
// member under the current primary, and when the first of them did. The host is not lost if
// it is still connected to one of these witnesses, because a firewall then blocks only the probes.
func unreachableSince(s *witness.State, c *cluster.Cluster, member string) (since entry.Time, lost bool) {
	spec := c.Spec.Member(member)
	if spec == nil {
		return 0, false
	}
	var times []entry.Time
	signals := s.Host(spec.Host).Signals
	for _, sig := range signals {
		if sig.Kind != host.SignalReach || !sig.IsEvidence(s.Term, s.Now, c.PrimarySince) {
			continue
		}
		isOpenSession := func(other host.Signal) bool {
			return other.Kind == host.SignalSession && other.Witness == sig.Witness && !other.Down
		}
		if slices.ContainsFunc(signals, isOpenSession) {
			return 0, false
		}
		times = append(times, sig.ObservedAt)
	}
	if len(times) < 2 {
		return 0, false
	}
	since = slices.Min(times)
	// If the host stayed connected for long after the probes began to fail, it was behind a firewall.
	// In that case, the outage began when its connections ended.
	for _, sig := range signals {
		if sig.Kind == host.SignalSession && sig.Down && sig.ObservedAt.Sub(since) > recentFailureWindow {
			since = sig.ObservedAt
		}
	}
	return since, true
}

// isStrictlySynchronous reports whether Patroni blocks commits while it has no synchronous standby.
func isStrictlySynchronous(s *witness.State, c *cluster.Cluster) bool {
	var settings struct {
		Mode   any `json:"synchronous_mode"`
		Strict any `json:"synchronous_mode_strict"`
	}
	key := s.KV.Get(c.Spec.Prefix() + "config")
	if key == nil || json.Unmarshal(key.Value, &settings) != nil {
		return false
	}
	isOn := func(value any) bool {
		return slices.Contains([]string{"true", "on", "yes", "1", "quorum"}, strings.ToLower(fmt.Sprint(value)))
	}
	return isOn(settings.Mode) && isOn(settings.Strict)
}
