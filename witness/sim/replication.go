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

// This file models the parts of Patroni that the evidence depends on, for Options.Sites:
// synchronous replication, failsafe_mode and the watchdog.

// watchdogTimeout is the ttl less Patroni's default safety_margin.
const watchdogTimeout = ttl - 5*time.Second

// replication is the state of a member's PostgreSQL, and what Patroni keeps in memory about it.
type replication struct {
	wal       []int     // IDs of the rows that it has, in ascending order
	source    *member   // primary_conninfo; PostgreSQL streams even while Patroni hangs
	waitsFor  []*member // synchronous_standby_names
	required  int       // how many of those must confirm a commit
	promotion int       // number of its latest promotion

	failsafeList  []*member     // the /failsafe key as this Patroni last knew it
	failsafeUntil time.Duration // it stays out of the leader race until then; a restart forgets this
	failsafeFrom  *member       // the sender of the last failsafe call
	fedAt         time.Duration
}

func (m *member) heardFailsafe() bool { return m.w.now < m.failsafeUntil }

// memberKey returns the value of the member's key.
func (m *member) memberKey() []byte {
	role, tags := "replica", ""
	if m.writing {
		role = "primary"
	}
	if m.cluster().sites.watchdog {
		tags = `"quorate_watchdog":{"mode":"required"}`
	}
	return fmt.Appendf(nil, `{"role":%q,"state":"running","version":"4.1.0","xlog_location":%d,"tags":{%s}}`, role, len(m.wal), tags)
}

// readKeys parses the keys that Patroni's decisions depend on.
func (c *database) readKeys(st *witness.State) *eligibility.Cluster {
	var keys eligibility.Cluster
	for _, name := range []string{"sync", "failsafe"} {
		if key := st.KV.Get(c.prefix + name); key != nil {
			keys.SetKey(name, key.Value)
		}
	}
	return &keys
}

// followLeader points PostgreSQL at the member that has the leader key.
func (m *member) followLeader(name string) {
	for _, other := range m.cluster().members {
		if other.name == name {
			m.source = other
		}
	}
}

// raceForKey follows is_healthiest_node in Patroni's ha.py.
func (m *member) raceForKey(st *witness.State) {
	if m.heardFailsafe() {
		m.source = m.failsafeFrom // Patroni treats the sender as the leader.
		return
	}
	if !m.writing && !m.isHealthiest(m.cluster().readKeys(st)) {
		m.source = nil
		return
	}
	sent := m.w.now
	key := []byte(m.cluster().prefix + "leader")
	m.txn(kv.TxnRequest{
		Compare: []kv.Compare{{Key: key, Target: kv.CompareCreate}},
		Success: []kv.Op{{Put: &kv.PutRequest{Key: key, Value: []byte(m.name), Lease: m.lease}}},
	}, func(r witness.Result, ok bool) {
		switch {
		case !ok || r.Err != nil:
			m.dcsDown()
		case r.Txn.Succeeded:
			m.lead(sent)
		default:
			m.demote("it lost the race")
			m.source = nil
		}
	})
}

func (m *member) isHealthiest(keys *eligibility.Cluster) bool {
	if len(keys.Failsafe) > 0 && !keys.Failsafe[m.name] {
		return false
	}
	named := func(o *member) bool {
		return keys.Sync.Leader == "" || keys.Sync.Leader == o.name || slices.Contains(keys.Sync.Standbys, o.name)
	}
	votes := 0
	for _, other := range m.cluster().members {
		answers := other.runs() && m.reaches(other)
		if other == m || !answers || !named(other) {
			continue
		}
		if other.writing {
			return false
		}
		if other.name != keys.Sync.Leader {
			// Positions of different timelines do not compare in this model, so a diverged former primary
			// that cannot race does not hold the others back.
			mayRace := len(keys.Failsafe) == 0 || keys.Failsafe[other.name]
			isAhead := len(other.wal) > len(m.wal)
			if isAhead && (mayRace || slices.Equal(other.wal[:len(m.wal)], m.wal)) {
				return false
			}
			votes++
		}
	}
	return named(m) && (votes >= keys.Sync.Quorum || m.name == keys.Sync.Leader)
}

// leadSite is what a member does after it has acquired or renewed the leader key.
func (m *member) leadSite() {
	m.armed = true
	m.feedWatchdog()
	switch {
	case m.writing:
		m.updateFailsafe(m.updateSync)
	case m.cluster().sites.synchronous():
		m.writeSync(nil, 0, m.promote)
	default:
		m.promote()
	}
}

func (m *member) promote() {
	m.w.after(m.w.between(100*time.Millisecond, time.Second), &m.actor, func() {
		if !m.armed || m.writing {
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

func (m *member) feedWatchdog() {
	if !m.cluster().sites.watchdog || m.w.opt.Bugs.NoWatchdog {
		return
	}
	m.fedAt = m.w.now
	fedAt, life := m.fedAt, m.life
	m.w.after(watchdogTimeout, nil, func() {
		if m.life == life && m.fedAt == fedAt && m.armed {
			m.host.powerOff("watchdog")
			m.w.after(3*time.Second, nil, func() { m.host.powerOn("watchdog") })
		}
	})
}

// updateFailsafe lists all members that report in the /failsafe key, and then calls next.
func (m *member) updateFailsafe(next func()) {
	c := m.cluster()
	if !c.sites.failsafe {
		next()
		return
	}
	stored := c.readKeys(m.seen).Failsafe
	m.failsafeList = slices.DeleteFunc(slices.Clone(c.members), func(o *member) bool { return !stored[o.name] })
	reporting := slices.DeleteFunc(slices.Clone(c.members), func(o *member) bool {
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
	m.txn(kv.PutTxn(kv.PutRequest{Key: []byte(c.prefix + "failsafe"), Value: value}), func(r witness.Result, ok bool) {
		if ok && r.Err == nil {
			m.failsafeList = reporting
		}
	})
}

// staysByFailsafe calls every member in the /failsafe key, and reports whether all have accepted.
func (m *member) staysByFailsafe() bool {
	if !m.writing || !slices.Contains(m.failsafeList, m) {
		return false
	}
	accepted := true
	for _, other := range m.failsafeList {
		switch {
		case other == m:
		case other.runs() && m.reaches(other) && !other.writing:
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
// standby leaves the key before it leaves the setting, and enters the setting before the key.
func (m *member) updateSync() {
	setup := m.cluster().sites
	if !setup.synchronous() {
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
	behind := func(o *member) bool { return !slices.Equal(o.wal, m.wal) }
	switch {
	case !slices.Equal(picked, m.waitsFor) && m.w.opt.Bugs.IgnoreSyncKey:
		apply()
	case !slices.Equal(picked, m.waitsFor):
		m.writeSync(nil, 0, apply)
	case len(listed) == 0 && len(picked) > 0 && !slices.ContainsFunc(picked, behind):
		m.writeSync(picked, len(picked)-1, func() {})
	}
}

// writeSync replaces the /sync key if it is unchanged, and calls then only if that succeeds.
func (m *member) writeSync(standbys []*member, quorum int, then func()) {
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
	m.txn(kv.TxnRequest{
		Compare: []kv.Compare{{Key: key, Target: kv.CompareMod, Number: revision}},
		Success: []kv.Op{{Put: &kv.PutRequest{Key: key, Value: value}}},
	}, func(r witness.Result, ok bool) {
		if ok && r.Err == nil && r.Txn.Succeeded {
			then()
		}
	})
}
