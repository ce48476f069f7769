package postgres

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster/slots"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/synthetic"
)

// maxSyncStateAge is how long the last status of an unreachable primary is trusted to show that a
// standby is synchronous.
const maxSyncStateAge = time.Minute

// survey holds the results of querying all members of a cluster once.
type survey struct {
	// at is the end of the survey on the test client's clock.
	at time.Duration
	// epoch is the cluster's epoch, which increases with every promotion.
	epoch        uint64
	primary      *server // primary is the last known status of this epoch's primary, or nil.
	primaryAlive bool    // primaryAlive means that it responded as primary in this survey.
	primaryErr   error   // primaryErr is the error of the query to the primary.
	others       []*server
	// attempts are the test client's recorded writes, oldest first.
	attempts []synthetic.Attempt
}

// otherMember returns the status of a member other than the primary, or nil if it was not queried.
func (v *survey) otherMember(name string) *server {
	if i := slices.IndexFunc(v.others, func(s *server) bool { return s.Member == name }); i >= 0 {
		return v.others[i]
	}
	return nil
}

// senderFor returns the primary's row of pg_stat_replication for a member, or nil. Patroni names
// each replication connection after its member. Connections that take a base backup are ignored.
func (s *server) senderFor(member string) *sender {
	for i, row := range s.Senders {
		if strings.EqualFold(row.Name, member) && row.State != "backup" {
			return &s.Senders[i]
		}
	}
	return nil
}

// standbyLag returns whether a member can be promoted, how far it is behind the primary, and
// whether it is synchronous. v.primary must not be nil.
//
// A standby counts as synchronous only if the primary has recently listed it as such, and the last
// committed test write really waited for a standby. Otherwise a failover could lose acknowledged
// commits although the check has promised that it would not.
func (v *survey) standbyLag(s *server) recovery.StandbyLag {
	out := recovery.StandbyLag{Member: s.Member}
	position := s.Position
	connection := v.primary.senderFor(s.Member)
	switch {
	case s.Err != nil && connection != nil && v.primaryAlive:
		// This witness cannot reach the standby, but the primary can.
		position = connection.Flushed
	case s.Err != nil:
		out.IneligibleReason = "its PostgreSQL server is not responding. Error: " + s.Err.Error()
	case !s.Standby:
		out.IneligibleReason = "it is running as a primary instead of a replica"
	default:
		if err := checkNotDiverged(s, v.primary); err != nil {
			out.IneligibleReason = err.Error()
		}
	}
	// The reason can contain text from the server, so its length is limited.
	out.IneligibleReason = textutil.TruncateDetail(out.IneligibleReason)
	if out.IneligibleReason != "" {
		return out
	}

	primaryPosition, primarySeenAt := v.primary.Position, v.primary.At
	// The column sync_state shows "sync" even if synchronous_commit lets no commit wait, so the
	// last committed test write decides whether commits wait.
	commitsWait := false
	for _, attempt := range slices.Backward(v.attempts) {
		// The results before Unreplicated are Failed and InDoubt. Unreplicated itself is a commit
		// that no standby has confirmed.
		if attempt.Result < synthetic.Unreplicated {
			continue // The write is not known to have been committed.
		}
		commitsWait = attempt.Sync && attempt.Result == synthetic.Confirmed
		if !v.primaryAlive && attempt.Timeline == v.primary.Timeline {
			// The test client may have reached the primary after the last status query.
			primaryPosition = max(primaryPosition, attempt.Position)
			primarySeenAt = max(primarySeenAt, attempt.Ended)
			commitsWait = commitsWait && position >= attempt.Position
		}
		break
	}
	isStatusRecent := v.primaryAlive || v.at-v.primary.At < maxSyncStateAge
	out.Sync = commitsWait && isStatusRecent && v.primary.alwaysWaitsFor(connection)

	out.Lag, out.Measured = synthetic.ReplicaLag(v.attempts, v.primary.Timeline, position, primarySeenAt)
	out.LagBytes = primaryPosition - min(position, primaryPosition)
	if out.LagBytes == 0 {
		out.Lag = 0
	}
	return out
}

// alwaysWaitsFor reports whether every synchronous commit on the primary s waits for the standby of
// a replication connection, which may be nil. In quorum mode, no single standby is guaranteed to
// have all commits, unless it is the only candidate.
func (s *server) alwaysWaitsFor(connection *sender) bool {
	if connection == nil {
		return false
	}
	if connection.Sync == "sync" {
		return true
	}
	isOtherCandidate := func(other sender) bool { return other.Sync == "quorum" && other != *connection }
	return connection.Sync == "quorum" && !slices.ContainsFunc(s.Senders, isOtherCandidate)
}

// bestCandidate returns the eligible member with the least lag. If no member is eligible, it
// returns the first one, and if there is no member besides the primary, it returns "". A check step
// that names no target examines this member.
func (v *survey) bestCandidate() string {
	if len(v.others) == 0 {
		return ""
	}
	lagBytes := func(s *server) uint64 {
		if b := v.standbyLag(s); b.IneligibleReason == "" {
			return b.LagBytes
		}
		return ^uint64(0)
	}
	return slices.MinFunc(v.others, func(a, b *server) int { return cmp.Compare(lagBytes(a), lagBytes(b)) }).Member
}

// slotsAtRisk describes each of the primary's logical failover slots that would be missing or
// unusable on the standby s after its promotion. A check step reports these slots before the
// promotion, because logical replication could not continue from them.
func slotsAtRisk(primary, s *server) (out []string) {
	var copies []api.ReportedSlot
	for _, o := range s.Slots {
		copies = append(copies,
			api.ReportedSlot{Name: o.Name, Temporary: o.Temporary, Synced: o.Synced, Invalidated: o.Invalidated})
	}
	for _, want := range primary.Slots {
		if !want.Failover || want.Invalidated != "" {
			continue
		}
		if err := slots.CheckSyncedCopy(want.Name, copies); err != nil {
			out = append(out, err.Error())
		}
	}
	return out
}
