package httpapi

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/apiconv"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

// leaseInput is a call from a member of a lease cluster. The member holds a session, which it must
// renew, and the member that holds the lease is the primary.
type leaseInput[B interface{ MemberName() string }] struct {
	Lease string `path:"lease" maxLength:"63" doc:"name of a lease cluster (kind: lease)"`
	Body  B
}

func (in *leaseInput[B]) accessTarget(*witness.State) access.Target {
	return access.Target{Cluster: in.Lease, Member: in.Body.MemberName()}
}

// newMemberUpdate converts a member's call to a state machine command. It adds what this witness
// knows about the sender: its address, and whether its credential is valid for every member.
func (a *API) newMemberUpdate(ctx context.Context, name string, call *api.LeaseRequest) lease.MemberUpdate {
	s, sender := a.backend.State(), callerOf(ctx)
	update := lease.MemberUpdate{
		Lease:   name,
		Member:  call.Member,
		Session: lease.SessionID(name, call),
		Report:  apiconv.StoredReport(call.Report),
	}
	update.Origin = lease.Origin{Machine: call.MachineID, Boot: call.BootID}
	update.Uptime = call.Uptime.Std().Milliseconds()
	var local []string
	for _, text := range call.Addresses {
		if address := host.CanonicalAddress(text); address != "" {
			local = append(local, address)
		}
	}
	update.SetAddress(&s.Registry, host.CanonicalAddress(sender.address), local)
	anyMember := access.Target{Cluster: name, Member: access.AnyMember}
	who := sender.identity
	update.SharedCredential = !who.AuthDisabled && s.Authorize(who, access.PermissionKeys, anyMember).Allowed
	return update
}

// acquireLease starts or renews a member's session, and acquires the lease if it is available.
func (a *API) acquireLease(ctx context.Context, in *leaseInput[api.LeaseRequest]) (api.LeaseBody, error) {
	m := a.newMemberUpdate(ctx, in.Lease, &in.Body)
	m.Acquire = true
	return a.respondToMember(ctx, m)
}

// renewLease renews a member's session and records its report, without trying to acquire the lease.
func (a *API) renewLease(ctx context.Context, in *leaseInput[api.LeaseRequest]) (api.LeaseBody, error) {
	return a.respondToMember(ctx, a.newMemberUpdate(ctx, in.Lease, &in.Body))
}

// releaseLease gives up the lease of one epoch (one term as primary), ends the member's session, or
// both.
func (a *API) releaseLease(ctx context.Context, in *leaseInput[api.ReleaseRequest]) (api.LeaseBody, error) {
	m, b := a.newMemberUpdate(ctx, in.Lease, &in.Body.LeaseRequest), &in.Body
	// The epoch keeps a delayed request from releasing a lease that the member has acquired again.
	if b.Epoch == 0 && !b.EndSession {
		return api.LeaseBody{}, errorf(entry.CodeInvalid, "the release request needs the field `epoch` or "+
			"the field `leave`. To release the lease, send the `epoch` that you received with it. "+
			"To also report that the member has stopped, send `leave: true`")
	}
	m.Release = true
	m.Epoch = b.Epoch
	// Unused states that the service accepted no write in the released epoch.
	m.Unused = b.Unused
	m.Leave = b.EndSession
	return a.respondToMember(ctx, m)
}

// respondToMember processes a member's call, and wraps the result in a response body.
func (a *API) respondToMember(ctx context.Context, m lease.MemberUpdate) (api.LeaseBody, error) {
	answer, err := a.processMemberUpdate(ctx, &m)
	return api.LeaseBody{LeaseResponse: answer}, err
}

// processMemberUpdate handles one acquire, renew or release call, and returns what the member must
// do next.
//
// It first rejects calls from the wrong machine, so that they cannot keep a session alive. It then
// renews the session before it writes anything, so that a slow disk cannot make the session expire.
// Only a call that changes something is written to the Raft log, either at once or in a later
// batch.
func (a *API) processMemberUpdate(ctx context.Context, update *lease.MemberUpdate) (api.LeaseResponse, error) {
	if err := lease.ValidateReport(&update.Report); err != nil {
		return api.LeaseResponse{}, err
	}
	if err := a.checkOrigin(ctx, update); err != nil {
		return api.LeaseResponse{}, err
	}
	if err := a.recordCall(update); err != nil {
		return api.LeaseResponse{}, err
	}
	ttls, err := a.backend.Renew(ctx, update.Session)
	if err != nil {
		return api.LeaseResponse{}, err
	}
	return a.finishRenewal(ctx, a.assessRenewal(update, ttls[0]))
}

// recordCall records the uptime and the sign of life of a call from the right machine. It refuses a
// call with an outdated uptime.
func (a *API) recordCall(update *lease.MemberUpdate) error {
	if err := a.checkUptime(update); err != nil {
		return err
	}
	a.reportSignOfLife(update)
	return nil
}

// renewal is a member's call whose session has been renewed, with the work that remains to be done.
type renewal struct {
	update *lease.MemberUpdate
	ttl    int64      // ttl is in seconds. It is 0 if the session does not exist.
	now    entry.Time // now is the time of the assessment.
	// urgency says whether the call must be written to the Raft log, which can be true of a refused call.
	urgency lease.Urgency
	refusal *entry.Error
}

// isNewSession reports whether the session did not exist at the renewal. This call, or a duplicate
// of it at another witness, may start the session afterward.
func (r renewal) isNewSession() bool { return r.ttl == 0 && !r.update.Release }

// needsLeader reports whether [API.finishRenewal] may have to wait for the Raft leader.
func (r renewal) needsLeader() bool { return r.urgency == lease.UrgencyImmediate || r.isNewSession() }

// assessRenewal compares a call with the current state, after its session has been renewed for ttl
// seconds. It changes nothing.
func (a *API) assessRenewal(update *lease.MemberUpdate, ttl int64) renewal {
	s := a.backend.State()
	now := a.clusterTime(s)
	r := renewal{update: update, ttl: ttl, now: now}
	var c *cluster.Cluster
	if c, r.refusal = update.FindCluster(&s.Registry); r.refusal == nil {
		r.refusal = update.CheckOrigin(&s.Registry, c, now) // The state may have been stale before the renewal.
	}
	// The expired lease of a primary that has kept running in failsafe mode can be reinstated. Such
	// a call, like a release, skips the check that its session is still valid.
	if r.refusal == nil && !update.Release && !update.ReinstatesLease(&s.Registry, c, now) {
		r.refusal = update.CheckSession(c)
		if r.refusal != nil && update.ContradictsOff(&s.Registry, c, now) {
			// The call shows that a host which is considered off is running, so the Raft log must
			// record it. Apply refuses it too. If the entry is lost, the next call repeats it.
			r.urgency = lease.UrgencyImmediate
		}
	}
	if r.refusal == nil {
		r.urgency = update.Urgency(&s.Registry, c, now)
	}
	return r
}

// finishRenewal writes the call to the Raft log if necessary, and returns the response or the refusal.
func (a *API) finishRenewal(ctx context.Context, r renewal) (_ api.LeaseResponse, err error) {
	update, ttls := r.update, []int64{r.ttl}
	switch r.urgency {
	case lease.UrgencyBatched:
		a.positions.add(a.backend, *update)
	case lease.UrgencyImmediate:
		_, err = a.propose(ctx, *update)
	}
	if r.refusal != nil {
		return api.LeaseResponse{}, r.refusal
	}
	if err == nil && r.isNewSession() {
		ttls, err = a.backend.Renew(ctx, update.Session)
	}
	if err != nil {
		return api.LeaseResponse{}, err
	}
	s := a.backend.State()
	c, refusal := update.FindCluster(&s.Registry)
	if refusal != nil {
		return api.LeaseResponse{}, refusal
	}
	if r.isNewSession() {
		a.reportSignOfLife(update)
	}
	out := update.Response(&s.Registry, c, max(r.now, s.Now), ttls[0])
	if out.TTL == 0 && !update.Release {
		return api.LeaseResponse{}, update.SessionEndedError()
	}
	if out.Failsafe != nil {
		lease.AddFailsafeKeys(&out, a.failsafeSecret())
	}
	return out, nil
}

// failsafeSecret returns the secret from which the keys of the failsafe protocol are derived. That
// protocol keeps a primary running while no witness is reachable. The result is nil while this
// witness has no data key, because a renewal must not fail for that reason.
func (a *API) failsafeSecret() []byte {
	if a.opts.DeriveKey == nil {
		return nil
	}
	secret, _ := a.opts.DeriveKey(lease.FailsafeKeyPurpose)
	return secret
}

// checkUptime refuses a call from a resumed snapshot of the member's machine, which reports a lower
// uptime than the previous call of the same session. It checks only calls that report an uptime and
// appear to come from the machine and the boot that started the session. See [uptimeTracker].
func (a *API) checkUptime(m *lease.MemberUpdate) *entry.Error {
	s := a.backend.State()
	c, notFound := m.FindCluster(&s.Registry)
	if m.Uptime == 0 || notFound != nil || !m.IsFromSessionOrigin(&s.Registry, c) {
		return nil
	}
	return a.uptimes.checkAndRecord(m)
}

// reportSignOfLife reports a call as a sign of life of its member's host. It needs no quorum.
func (a *API) reportSignOfLife(m *lease.MemberUpdate) {
	s := a.backend.State()
	c, notFound := m.FindCluster(&s.Registry)
	if a.opts.OnRenewal == nil || notFound != nil {
		return
	}
	if m.IsSignOfLife(&s.Registry, c) {
		a.opts.OnRenewal(c.Spec.Member(m.Member).Host, cluster.RenewalTimeout(c.Settings))
	}
}

// clusterTime returns the current time on the clock of the state machine, which excludes the
// periods without a Raft leader.
func (a *API) clusterTime(s *witness.State) entry.Time {
	return a.backend.ElapsedAt(time.Now()).Add(-s.Leaderless)
}

// checkOrigin refuses a call from the wrong machine before the call can renew the session. A call
// that passes on the local state costs no round trip. A refusal is first confirmed on a
// linearizable state, and is proposed if the Raft log needs to record it.
func (a *API) checkOrigin(ctx context.Context, m *lease.MemberUpdate) error {
	if refusal, _ := a.findOriginRefusal(a.backend.State(), m); refusal == nil {
		return nil
	}
	s, err := a.readState(ctx, true)
	if err != nil {
		return err
	}
	refusal, needsEntry := a.findOriginRefusal(s, m)
	if refusal == nil {
		return nil
	}
	if needsEntry {
		_, err := a.propose(ctx, *m)
		return err
	}
	return refusal
}

// findOriginRefusal returns a refusal if the call comes from the wrong machine according to s, and
// whether the Raft log must record that.
func (a *API) findOriginRefusal(s *witness.State, m *lease.MemberUpdate) (refusal *entry.Error, needsEntry bool) {
	c, notFound := m.FindCluster(&s.Registry)
	if notFound != nil {
		return nil, false
	}
	now := a.clusterTime(s)
	refusal = m.CheckOrigin(&s.Registry, c, now)
	return refusal, refusal != nil && m.RefusalNeedsLogEntry(c, refusal, now)
}

// positionBatcher combines member updates for which no client waits, such as new replication
// positions, into few Raft log entries. A lost update is harmless, because the next renewal repeats
// it.
type positionBatcher struct {
	mu      sync.Mutex
	pending map[int64]lease.MemberUpdate // pending has the latest update of each session.
}

const (
	positionBatchInterval = 500 * time.Millisecond
	maxPositionBatchSize  = 200 // This is the number of updates in one entry.
)

// add queues an update, which replaces an earlier one of the same session. The first update of a
// batch schedules the flush. A queued update never acquires the lease.
func (p *positionBatcher) add(b Backend, m lease.MemberUpdate) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.pending == nil {
		p.pending = map[int64]lease.MemberUpdate{}
		panics.AfterFunc(positionBatchInterval, func() { p.flush(b) })
	}
	m.Acquire = false
	p.pending[m.Session] = m
}

// flush proposes all queued updates. After an error, it drops the remaining ones.
func (p *positionBatcher) flush(b Backend) {
	p.mu.Lock()
	all := slices.Collect(maps.Values(p.pending))
	p.pending = nil
	p.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), proposeTimeout)
	defer cancel()
	for items := range slices.Chunk(all, maxPositionBatchSize) {
		if _, err := b.Propose(ctx, lease.PositionBatch{Items: items}); err != nil {
			return
		}
	}
}
