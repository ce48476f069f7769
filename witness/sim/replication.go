package sim

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster/patroni/eligibility"
	"github.com/quorate/quorate/witness/kv"
)

// This file models the parts of Patroni that can show that a former primary cannot commit, for
// Options.Sites: synchronous replication, failsafe_mode and the watchdog.

// watchdogTimeout is the ttl less Patroni's default safety_margin.
const watchdogTimeout = ttl - 5*time.Second

// replication is the state of a member's PostgreSQL, and what Patroni keeps in memory about it.
type replication struct {
	wal       []int            // The IDs of the rows that it has, in ascending order.
	source    *patroniMember   // This is primary_conninfo. PostgreSQL streams even while Patroni hangs.
	waitsFor  []*patroniMember // This is synchronous_standby_names.
	required  int              // How many members of waitsFor must confirm a commit.
	promotion int              // The number of its latest promotion.

	failsafeList  []*patroniMember // The /failsafe key as this Patroni last knew it.
	failsafeUntil time.Duration    // It stays out of the leader race until then, or until it restarts.
	failsafeFrom  *patroniMember   // The sender of the last failsafe call.
	fedAt         time.Duration
}

func (m *patroniMember) hasRecentFailsafeCall() bool { return m.w.now < m.failsafeUntil }

// memberKey returns the value of the member's key.
func (m *patroniMember) memberKey() []byte {
	role, tags := "replica", ""
	if m.writing {
		role = "primary"
	}
	if m.cluster().sites.watchdog {
		tags = `"quorate_watchdog":{"mode":"required"}`
	}
	return fmt.Appendf(nil, `{"role":%q,"state":"running","version":"4.1.0","xlog_location":%d,"tags":{%s}}`, role,
		len(m.wal), tags)
}

// readKeys parses the keys that Patroni's decisions depend on.
func (c *patroniCluster) readKeys(state *witness.State) *eligibility.Cluster {
	var keys eligibility.Cluster
	for _, name := range []string{"sync", "failsafe"} {
		if key := state.KV.Get(c.prefix + name); key != nil {
			keys.SetKey(name, key.Value)
		}
	}
	return &keys
}

// followLeader points PostgreSQL at the member that has the leader key.
func (m *patroniMember) followLeader(name string) {
	for _, other := range m.cluster().members {
		if other.name == name {
			m.source = other
		}
	}
}

// raceIfHealthiest tries to create the missing leader key if the member is fit to be primary. It
// follows is_healthiest_node in Patroni's ha.py. A member that has recently accepted a failsafe
// call stays out of the race.
func (m *patroniMember) raceIfHealthiest(state *witness.State) {
	if m.hasRecentFailsafeCall() {
		m.source = m.failsafeFrom // Patroni treats the sender as the leader.
		return
	}
	if !m.writing && !m.isHealthiest(m.cluster().readKeys(state)) {
		m.source = nil
		return
	}
	sent := m.w.now
	key := []byte(m.cluster().prefix + "leader")
	m.sendTxn(kv.TxnRequest{
		Compare: []kv.Compare{{Key: key, Target: kv.CompareCreate}},
		Success: []kv.Op{{Put: &kv.PutRequest{Key: key, Value: []byte(m.name), Lease: m.lease}}},
	}, func(r witness.Result, ok bool) {
		switch {
		case !ok || r.Err != nil:
			m.handleDCSFailure()
		case r.Txn.Succeeded:
			m.actAsPrimary(sent)
		default:
			m.demote("it lost the race")
			m.source = nil
		}
	})
}

// isHealthiest reports whether the member may race for the leader key. It must be listed in the
// /failsafe and /sync keys where those are in use. No reachable member that /sync allows may be
// primary or have more data, and enough of them must respond for the quorum in /sync.
func (m *patroniMember) isHealthiest(keys *eligibility.Cluster) bool {
	if len(keys.Failsafe) > 0 && !keys.Failsafe[m.name] {
		return false
	}
	isInSyncKey := func(o *patroniMember) bool {
		return keys.Sync.Leader == "" || keys.Sync.Leader == o.name || slices.Contains(keys.Sync.Standbys, o.name)
	}
	votes := 0
	for _, other := range m.cluster().members {
		answers := other.isRunning() && m.canReach(other)
		if other == m || !answers || !isInSyncKey(other) {
			continue
		}
		if other.writing {
			return false
		}
		if other.name != keys.Sync.Leader {
			// Positions of different timelines do not compare in this model, so a diverged former
			// primary that cannot race does not hold the others back.
			mayRace := len(keys.Failsafe) == 0 || keys.Failsafe[other.name]
			isAhead := len(other.wal) > len(m.wal)
			if isAhead && (mayRace || slices.Equal(other.wal[:len(m.wal)], m.wal)) {
				return false
			}
			votes++
		}
	}
	return isInSyncKey(m) && (votes >= keys.Sync.Quorum || m.name == keys.Sync.Leader)
}

// actAsSitePrimary runs after the member has acquired or renewed the leader key. A running primary
// updates the /failsafe and /sync keys. Any other member is promoted, in synchronous mode only
// after it has reset /sync.
func (m *patroniMember) actAsSitePrimary() {
	m.watchdogArmed = true
	m.feedWatchdog()
	switch {
	case m.writing:
		m.updateFailsafe(m.updateSync)
	case m.cluster().sites.isSynchronous():
		m.writeSync(nil, 0, m.promote)
	default:
		m.promote()
	}
}

// promote makes PostgreSQL accept writes after a short delay, unless the member has been demoted in
// the meantime. The new primary waits for no standby at first.
func (m *patroniMember) promote() {
	m.w.schedule(m.w.randomDuration(100*time.Millisecond, time.Second), &m.actor, func() {
		if !m.watchdogArmed || m.writing {
			return
		}
		setup := m.cluster().sites
		setup.promotions++
		m.promotion = setup.promotions
		m.source = nil
		m.waitsFor = nil
		m.required = 0
		m.setWriting(true, "promoted")
	})
}

// feedWatchdog restarts the watchdog timer, if the cluster has watchdogs. The host is reset if the
// timer runs out while the watchdog is armed.
func (m *patroniMember) feedWatchdog() {
	if !m.cluster().sites.watchdog || m.w.opt.Bugs.NoWatchdog {
		return
	}
	m.fedAt = m.w.now
	fedAt := m.fedAt
	incarnation := m.incarnation
	m.w.schedule(watchdogTimeout, nil, func() {
		if m.incarnation == incarnation && m.fedAt == fedAt && m.watchdogArmed {
			m.host.powerOff("watchdog")
			m.w.schedule(3*time.Second, nil, func() { m.host.powerOn("watchdog") })
		}
	})
}

// updateFailsafe writes the /failsafe key if it does not list exactly the members that have a
// member key. It calls next only if no write is needed.
func (m *patroniMember) updateFailsafe(next func()) {
	c := m.cluster()
	if !c.sites.failsafe {
		next()
		return
	}
	stored := c.readKeys(m.seen).Failsafe
	m.failsafeList = slices.DeleteFunc(slices.Clone(c.members), func(o *patroniMember) bool { return !stored[o.name] })
	reporting := slices.DeleteFunc(slices.Clone(c.members), func(o *patroniMember) bool {
		return o != m && m.seen.KV.Get(c.prefix+"members/"+o.name) == nil
	})
	if slices.Equal(reporting, m.failsafeList) {
		next()
		return
	}
	urls := map[string]string{}
	for _, o := range reporting {
		urls[o.name] = "url"
	}
	value, _ := json.Marshal(urls)
	m.sendTxn(kv.PutTxn(kv.PutRequest{Key: []byte(c.prefix + "failsafe"), Value: value}),
		func(r witness.Result, ok bool) {
			if ok && r.Err == nil {
				m.failsafeList = reporting
			}
		})
}

// staysByFailsafe models Patroni's failsafe_mode, in which a primary keeps running without the
// witnesses. It calls every member in the /failsafe key, and reports whether all have accepted. A
// member that accepts stays out of the leader race for one TTL.
func (m *patroniMember) staysByFailsafe() bool {
	if !m.writing || !slices.Contains(m.failsafeList, m) {
		return false
	}
	accepted := true
	for _, other := range m.failsafeList {
		switch {
		case other == m:
		case other.isRunning() && m.canReach(other) && !other.writing:
			other.failsafeUntil = m.w.now + ttl
			other.failsafeFrom = m
		default:
			accepted = false
		}
	}
	if accepted {
		m.feedWatchdog()
	}
	return accepted
}

// updateSync keeps /sync and synchronous_standby_names in step with the standbys that stream. A
// standby leaves the key before it leaves the setting, and enters the setting before the key. The
// mode "on" has one synchronous standby, and in the mode "quorum", any one of the streaming
// standbys must confirm a commit.
func (m *patroniMember) updateSync() {
	setup := m.cluster().sites
	if !setup.isSynchronous() {
		return
	}
	picked := m.streamingStandbys()
	if setup.syncMode == "on" {
		picked = picked[:min(len(picked), 1)]
	}
	apply := func() {
		m.waitsFor = picked
		m.required = min(len(picked), 1)
	}
	listed := m.cluster().readKeys(m.seen).Sync.Standbys
	isBehind := func(o *patroniMember) bool { return !slices.Equal(o.wal, m.wal) }
	switch {
	case !slices.Equal(picked, m.waitsFor) && m.w.opt.Bugs.IgnoreSyncKey:
		apply()
	case !slices.Equal(picked, m.waitsFor):
		m.writeSync(nil, 0, apply)
	case len(listed) == 0 && len(picked) > 0 && !slices.ContainsFunc(picked, isBehind):
		m.writeSync(picked, len(picked)-1, func() {})
	}
}

// writeSync replaces the /sync key if the key is unchanged since the member last saw it. It calls
// the function then only on success.
func (m *patroniMember) writeSync(standbys []*patroniMember, quorum int, then func()) {
	key := []byte(m.cluster().prefix + "sync")
	var revision int64
	if stored := m.seen.KV.Get(string(key)); stored != nil {
		revision = stored.ModRevision
	}
	var names []string
	for _, o := range standbys {
		names = append(names, o.name)
	}
	value := fmt.Appendf(nil, `{"leader":%q,"sync_standby":%q,"quorum":%d}`, m.name, strings.Join(names, ","), quorum)
	m.sendTxn(kv.TxnRequest{
		Compare: []kv.Compare{{Key: key, Target: kv.CompareMod, Number: revision}},
		Success: []kv.Op{{Put: &kv.PutRequest{Key: key, Value: value}}},
	}, func(r witness.Result, ok bool) {
		if ok && r.Err == nil && r.Txn.Succeeded {
			then()
		}
	})
}
