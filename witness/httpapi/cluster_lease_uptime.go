package httpapi

import (
	"sync"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/entry"
)

// uptimeTracker detects a resumed memory snapshot that calls from the same address as its original.
// The snapshot has the original's session, machine ID and boot ID, but its uptime is lower.
//
// A client makes one call at a time for each session. A call that was sent before the latest one
// therefore comes from a snapshot, or its client has already abandoned it. Refusing it is safe in
// both cases. Renewals are not in the Raft log, so each witness knows only the calls that it has
// received.
type uptimeTracker struct {
	mu     sync.Mutex
	latest map[leaseMember]sentCall
}

type leaseMember struct{ lease, member string }

type sentCall struct {
	session int64
	boot    string
	uptime  int64
}

// checkAndRecord refuses a call that was sent before the latest call of its session, and otherwise
// records it.
func (u *uptimeTracker) checkAndRecord(m *lease.MemberUpdate) *entry.Error {
	u.mu.Lock()
	defer u.mu.Unlock()
	key := leaseMember{m.Lease, m.Member}
	last := u.latest[key]
	if last.session == m.Session && last.boot == m.Origin.Boot && m.Uptime < last.uptime {
		return entry.Refusedf(api.RuleLeaseEnded, "the uptime of member %s of cluster %s went backwards "+
			"without a reboot. Its lease request was rejected. Check whether its VM was resumed from a snapshot. "+
			"If it was, stop the VM, because it could act as a second primary",
			m.Member, m.Lease)
	}
	if u.latest == nil {
		u.latest = map[leaseMember]sentCall{}
	}
	u.latest[key] = sentCall{session: m.Session, boot: m.Origin.Boot, uptime: m.Uptime}
	return nil
}
