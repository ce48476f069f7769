package sim

import (
	"fmt"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/kv"
)

// patroniMember models a Patroni 3.0.2 process and its PostgreSQL. The embedded actor is Patroni.
// The field writing belongs to PostgreSQL, which keeps accepting writes while Patroni hangs.
type patroniMember struct {
	actor
	replication
	w               *world
	name            string
	host            *machine
	lease           int64
	writing         bool
	renewedAt       time.Duration // When the last successful renewal of its lease was sent.
	endpoint        int           // The index of the witness that it calls.
	callSeq         int           // The number of the current call. Responses to other calls are ignored.
	seen            *witness.State
	loops           int
	walPosition     int64
	reportedPrimary bool
	memberKeyStale  bool // Its member key must be written again.
	watchdogArmed   bool // It believes that it is primary, and has opened its watchdog.
	tagIndex        int  // The index of its tags in failoverTags.

	// demoting is true from the start of a switchover until PostgreSQL may be promoted again.
	demoting bool
	// deleting is true while it waits for the deletion of its leader key, which blocks its loop.
	deleting bool
	// hasReleased is true from a release until the next promotion.
	hasReleased bool
	// readBeforeRenewal is the state that the current loop has read before its renewal, or nil if
	// the loop reads afterwards.
	readBeforeRenewal *witness.State
}

func newMember(h *machine, name string) *patroniMember {
	m := &patroniMember{w: h.w, name: name, host: h}
	m.down = true
	return m
}

func (m *patroniMember) cluster() *patroniCluster { return m.host.cluster }

// start starts a new Patroni process, which remembers nothing of the previous one. It does nothing
// if Patroni is running or the host is off.
func (m *patroniMember) start() {
	if !m.down || !m.host.on {
		return
	}
	m.down = false
	m.demoting = false
	m.deleting = false
	m.failsafeList = nil
	m.failsafeUntil = 0
	m.lease = 0
	m.seen = nil
	m.memberKeyStale = true
	m.reportedPrimary = false
	m.endpoint = m.w.rng.IntN(len(m.w.witnesses))
	m.w.schedule(m.w.randomDuration(0, loopWait), &m.actor, m.runHALoop)
}

// stop ends Patroni and PostgreSQL because their host has lost power.
func (m *patroniMember) stop() {
	m.kill()
	m.source = nil
	m.demote("its host is off")
}

// demote stops PostgreSQL and disarms the watchdog.
func (m *patroniMember) demote(reason string) {
	m.watchdogArmed = false
	m.setWriting(false, reason)
}

// setWriting sets whether PostgreSQL accepts writes, and checks for split-brain if that changes.
func (m *patroniMember) setWriting(on bool, reason string) {
	if m.writing == on {
		return
	}
	m.writing = on
	if m.w.opt.Trace != nil {
		m.w.tracef("%s writes: %v (%s)", m.name, on, reason)
	}
	switch {
	// With site failures, a former primary may keep running, so only its ability to acknowledge
	// commits is checked.
	case m.cluster().sites == nil:
		m.w.checkWriters(m.cluster())
	case on:
		m.w.checkPromotion(m)
	}
}

// runHALoop runs one iteration of Patroni's HA loop, and schedules the next. An iteration renews
// the lease, updates the member key, and then acts on the leader key, which names the primary.
func (m *patroniMember) runHALoop() {
	m.loops++
	m.w.schedule(m.w.randomDuration(loopWait-500*time.Millisecond, loopWait), &m.actor, m.runHALoop)
	if m.writing {
		m.walPosition += 1000
	}
	if m.deleting {
		return
	}
	// Patroni reads the keys before it renews its lease. After a release, the order matters.
	m.readBeforeRenewal = nil
	if m.hasReleased {
		m.readBeforeRenewal = m.w.state
	}
	m.renewLease()
}

// renewLease renews the member's lease, or requests a new one if it has none. On success, the loop
// continues with updateMemberKey.
func (m *patroniMember) renewLease() {
	sent := m.w.now
	if m.lease == 0 {
		m.w.leaseID++
		id := 100 + m.w.leaseID
		m.propose(cluster.LeaseGrant{ID: id, TTL: int64(ttl / time.Second), Owner: m.cluster().name},
			func(r witness.Result, ok bool) {
				if !ok || r.Err != nil {
					m.handleDCSFailure()
					return
				}
				m.lease = id
				m.memberKeyStale = true
				m.updateMemberKey(sent)
			})
		return
	}
	id := m.lease
	m.callLeader(func(raftLeader *witnessNode, reply func(rpcResponse)) {
		raftLeader.renewLease(id, func(ttl int64) { reply(rpcResponse{ttl: ttl, state: raftLeader.state}) })
	}, func(a rpcResponse, ok bool) {
		switch {
		case !ok:
			m.handleDCSFailure()
		case a.ttl == 0:
			m.lease = 0
			m.renewLease()
		default:
			m.updateMemberKey(sent)
		}
	})
}

// updateMemberKey writes the member's key if it is outdated, and in every sixth loop. The loop then
// continues with actOnLeaderKey. sent is the time at which the lease renewal was sent.
func (m *patroniMember) updateMemberKey(sent time.Duration) {
	if !m.memberKeyStale && m.reportedPrimary == m.writing && m.loops%6 != 0 {
		m.actOnLeaderKey(sent)
		return
	}
	role := "replica"
	if m.writing {
		role = "master"
	}
	value := fmt.Sprintf(`{"role":%q,"state":"running","xlog_location":%d}`, role, m.walPosition)
	if t := failoverTags[m.tagIndex].tags; t != "" {
		value = fmt.Sprintf(`{"role":%q,"state":"running","version":"4.0.7","xlog_location":%d,"tags":{%s}}`, role,
			m.walPosition, t)
	}
	// A cluster that is spread over sites reports its replicated rows and its watchdog instead.
	if m.cluster().sites != nil {
		value = string(m.memberKey())
	}
	writing := m.writing
	put := kv.PutRequest{Key: []byte(m.cluster().prefix + "members/" + m.name), Value: []byte(value), Lease: m.lease}
	m.sendTxn(kv.PutTxn(put), func(r witness.Result, ok bool) {
		if !ok || r.Err != nil {
			m.handleDCSFailure()
			return
		}
		m.memberKeyStale = false
		m.reportedPrimary = writing
		m.actOnLeaderKey(sent)
	})
}

// actOnLeaderKey reads the leader key, which names the primary. Depending on the key, the member
// tries to acquire it, follows another primary, steps down for a switchover, or acts as the
// primary. sent is the time at which the lease renewal was sent.
func (m *patroniMember) actOnLeaderKey(sent time.Duration) {
	if m.demoting {
		return
	}
	// The view is refreshed even if this loop uses the state that it has read earlier.
	state := m.refreshView()
	if m.readBeforeRenewal != nil {
		state = m.readBeforeRenewal
	}
	if state == nil {
		m.handleDCSFailure()
		return
	}
	key := m.cluster().prefix + "leader"
	leader := state.KV.Get(key)
	switch {
	case leader == nil && m.cluster().sites != nil:
		m.raceIfHealthiest(state)
	case leader == nil:
		m.demote("the leader key is gone")
		m.raceForLeaderKey(state)
	case string(leader.Value) != m.name:
		m.demote("another member is the leader")
		m.followLeader(string(leader.Value))
	case leader.Lease != m.lease:
		// Patroni 3.0.2 attaches the key to its new lease with a put that has no comparison.
		put := kv.PutRequest{Key: []byte(key), Value: []byte(m.name), Lease: m.lease}
		m.sendTxn(kv.PutTxn(put), func(r witness.Result, ok bool) {
			switch {
			case !ok:
				m.handleDCSFailure()
			case r.Err != nil && m.cluster().sites != nil: // Patroni repeats a refused put until it times out.
				m.handleDCSFailure()
			case r.Err != nil:
				m.demote("its leader key was refused")
			default:
				m.actAsPrimary(sent)
			}
		})
	case m.shouldSwitchOver(state):
		m.releaseLeaderKey(leader.ModRevision)
	default:
		m.actAsPrimary(sent)
	}
}

// refreshView updates and returns the member's view of the keys. The view is the state that its
// witness has applied, if that witness is reachable, but never a state older than one that the
// member has already seen. The result is nil if the member has seen no state yet.
func (m *patroniMember) refreshView() *witness.State {
	n := m.w.witnesses[m.endpoint]
	isReachable := n.isRunning() && m.w.net.isConnected(n.place(), m.host.place)
	if isReachable && (m.seen == nil || n.state.Index >= m.seen.Index) {
		m.seen = n.state
	}
	return m.seen
}

// actAsPrimary runs after the member has acquired or renewed the leader key. It arms the watchdog,
// and promotes PostgreSQL if necessary. sent is the time at which the acquisition or the renewal
// was sent.
func (m *patroniMember) actAsPrimary(sent time.Duration) {
	if m.cluster().sites != nil {
		m.actAsSitePrimary()
		return
	}
	m.renewedAt = sent
	m.watchdogArmed = true
	m.hasReleased = false
	m.scheduleWatchdogReset()
	if m.writing {
		return
	}
	m.w.schedule(m.w.randomDuration(100*time.Millisecond, time.Second), &m.actor, func() {
		m.setWriting(true, "promoted")
		m.sendTxn(kv.DeleteTxn(kv.DeleteRequest{Key: []byte(m.cluster().prefix + "failover")}), nil)
	})
}

// raceForLeaderKey tries to create the leader key of a cluster that has no primary, if the member's
// tags allow it.
func (m *patroniMember) raceForLeaderKey(state *witness.State) {
	if !failoverTags[m.tagIndex].may {
		return
	}
	if want := m.cluster().switchoverCandidate(state); want != "" && want != m.name && m.loops%3 != 0 {
		return // A switchover names another member, which gets the first chance.
	}
	sent := m.w.now
	key := []byte(m.cluster().prefix + "leader")
	req := kv.TxnRequest{
		Compare: []kv.Compare{{Key: key, Target: kv.CompareCreate}},
		Success: []kv.Op{{Put: &kv.PutRequest{Key: key, Value: []byte(m.name), Lease: m.lease}}},
	}
	m.sendTxn(req, func(r witness.Result, ok bool) {
		if ok && r.Err == nil && r.Txn.Succeeded {
			m.actAsPrimary(sent)
		}
	})
}

// switchoverCandidate returns the member that Patroni's failover key names as the next primary, or
// "" if there is none.
func (c *patroniCluster) switchoverCandidate(state *witness.State) string {
	f := state.KV.Get(c.prefix + "failover")
	if f == nil {
		return ""
	}
	for _, m := range c.members {
		if string(f.Value) == fmt.Sprintf(`{"leader":%q,"member":%q}`, c.switchoverLeader(m, string(f.Value)), m.name) {
			return m.name
		}
	}
	return ""
}

// switchoverLeader returns the primary that the value of a failover key names, if that value has m
// as its candidate. Otherwise it returns "".
func (c *patroniCluster) switchoverLeader(m *patroniMember, value string) string {
	for _, o := range c.members {
		if o != m && value == fmt.Sprintf(`{"leader":%q,"member":%q}`, o.name, m.name) {
			return o.name
		}
	}
	return ""
}

// shouldSwitchOver reports whether the member is the primary and a switchover names another member.
func (m *patroniMember) shouldSwitchOver(state *witness.State) bool {
	want := m.cluster().switchoverCandidate(state)
	return m.writing && want != "" && want != m.name
}

// handleDCSFailure models Patroni's reaction when its distributed configuration store (DCS), the
// witnesses, has not responded within retry_timeout. A primary demotes itself unless failsafe_mode
// keeps it running.
func (m *patroniMember) handleDCSFailure() {
	if !m.staysByFailsafe() {
		m.demote("no witness answers")
	}
}

// scheduleWatchdogReset resets the host if its Patroni is still primary and has not renewed its
// lease by watchdogTime after the TTL. Only clusters that fail over on lease expiry have this
// watchdog, because their safety depends on it.
func (m *patroniMember) scheduleWatchdogReset() {
	if m.cluster().onUnconfirmedFencing != cluster.UnconfirmedLeaseExpiry {
		return
	}
	at := m.renewedAt
	incarnation := m.incarnation
	m.w.schedule(at+ttl+watchdogTime-m.w.now, nil, func() {
		isSuperseded := m.incarnation != incarnation || m.renewedAt != at
		if isSuperseded || !m.host.on || !m.watchdogArmed {
			return
		}
		m.host.powerOff("watchdog")
		m.w.schedule(3*time.Second, nil, func() { m.host.powerOn("watchdog") })
	})
}

// rpcResponse is the response of a witness to a call of Patroni.
type rpcResponse struct {
	ttl   int64
	res   witness.Result
	state *witness.State
}

// sendTxn sends an etcd transaction to the witnesses. The callback then is the same as for propose.
func (m *patroniMember) sendTxn(req kv.TxnRequest, then func(witness.Result, bool)) {
	m.propose(cluster.Txn{Req: req}, then)
}

// propose asks the witnesses to commit a command. If then is not nil, it receives the result, and
// false if no witness has responded.
func (m *patroniMember) propose(cmd entry.Command, then func(witness.Result, bool)) {
	m.callLeader(func(raftLeader *witnessNode, reply func(rpcResponse)) {
		raftLeader.propose(cmd, func(r witness.Result) { reply(rpcResponse{res: r, state: raftLeader.state}) })
	}, func(a rpcResponse, ok bool) {
		if then != nil {
			then(a.res, ok)
		}
	})
}

// callLeader runs do on the Raft leader. It calls a witness, which forwards the call once to the
// leader that it knows. After a third of retry_timeout, the member tries the next witness, as
// Patroni does with every kind of call.
func (m *patroniMember) callLeader(do func(*witnessNode, func(rpcResponse)), then func(rpcResponse, bool)) {
	m.callWithRetries(3, func(n *witnessNode, _ func() bool, respond func(rpcResponse)) {
		n.runAtLeader(func(raftLeader *witnessNode, back func(func())) {
			do(raftLeader, func(a rpcResponse) { back(func() { respond(a) }) })
		})
	}, then)
}

// handler serves a request on the witness that has received it. isOpen reports whether that witness
// still sees the client's connection as open.
type handler func(n *witnessNode, isOpen func() bool, respond func(rpcResponse))

// callWithRetries sends a request to at most tries witnesses, one after another. It calls then with
// the response to the current attempt and true, or with false if all attempts have timed out.
func (m *patroniMember) callWithRetries(tries int, serve handler, then func(rpcResponse, bool)) {
	m.callSeq++
	call := m.callSeq
	if tries == 0 {
		then(rpcResponse{}, false)
		return
	}
	w := m.w
	n := w.witnesses[m.endpoint]
	respond := func(a rpcResponse) {
		w.send(n.place(), m.host.place, &m.actor, func() {
			if m.callSeq != call {
				return
			}
			m.callSeq++
			if m.seen == nil || a.state.Index > m.seen.Index {
				m.seen = a.state // Patroni waits until its watch has delivered its own write.
			}
			then(a, true)
		})
	}
	// An overloaded witness rejects the request. It remembers that for as long as the resulting
	// missed renewal could count against the host.
	w.send(m.host.place, n.place(), &n.actor, func() {
		if m.host.rejected {
			m.host.rejectedUntil = w.now +
				cluster.RenewalTimeout(cluster.Settings{RenewInterval: int64(loopWait / time.Second)})
			return
		}
		// TCP delivers a late request together with the end of its connection. If the client gives
		// up only after the request has arrived, a cut may hide that from the witness.
		arrivedOpen := m.callSeq == call
		isOpen := func() bool { return arrivedOpen && (m.callSeq == call || w.net.cut[m.host.place][n.place()]) }
		serve(n, isOpen, respond)
	})
	w.schedule(retryTimeout/3, &m.actor, func() {
		if m.callSeq == call {
			m.endpoint = (m.endpoint + 1) % len(w.witnesses)
			m.callWithRetries(tries-1, serve, then)
		}
	})
}
