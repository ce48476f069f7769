package lease

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"reflect"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/message"
)

// MemberUpdate is a call of a member that changes something. A renewal by itself is no entry.
type MemberUpdate struct {
	Lease   string       `json:"lease"`
	Member  string       `json:"member"`
	Session int64        `json:"session"` // see SessionID
	Report  MemberReport `json:"report"`
	Origin  Origin       `json:"origin,omitzero"`

	// SharedCredential reports that the caller's credential is valid for other members too.
	SharedCredential bool `json:"shared_credential,omitempty"`
	// Uptime is [Call.Uptime]. The witness that receives the call checks it, so it is not in the log.
	Uptime int64 `json:"-"`

	Acquire bool `json:"acquire,omitempty"`

	// As in ReleaseCall:
	Release bool   `json:"release,omitempty"`
	Epoch   uint64 `json:"epoch,omitempty"`
	Unused  bool   `json:"unused,omitempty"`
	Leave   bool   `json:"leave,omitempty"`
}

// PositionBatch are renewals in which nothing else is new, of many leases. Nobody waits for them.
type PositionBatch struct {
	Items []MemberUpdate `json:"items"`
}

func (MemberUpdate) CommandName() string  { return "lease-said" }
func (PositionBatch) CommandName() string { return "lease-positions" }

// Commands returns the commands that lease clusters add to the Raft log.
func (Kind) Commands() []entry.Handler[cluster.Tx] {
	return []entry.Handler[cluster.Tx]{entry.NewHandler(said), entry.NewHandler(positions), entry.NewHandler(setMaintenance)}
}

// SessionID returns the id of a session's lease in the key space. Who reads it there does not learn the session from it.
func SessionID(name string, c *api.LeaseRequest) int64 {
	sum := sha256.Sum256([]byte(name + "\x00" + c.Member + "\x00" + c.Session))
	return int64(binary.BigEndian.Uint64(sum[:])>>2 | 1<<62)
}

// FindCluster returns the lease that a call is about, or a not-found error.
func (m *MemberUpdate) FindCluster(s *cluster.Registry) (*cluster.Cluster, *entry.Error) {
	c := s.Cluster(m.Lease)
	switch {
	case c == nil || c.Spec.Kind != Name:
		return nil, entry.Errorf(entry.CodeNotFound,
			"lease %q does not exist. Configure a cluster with that name and `kind: lease`", m.Lease)
	case c.Spec.Member(m.Member) == nil:
		return nil, entry.Errorf(entry.CodeNotFound,
			"%q is not a configured member of %s. Run `witnessctl cluster show %[2]s` to list the members", m.Member,
			c.Name)
	}
	return c, nil
}

// SessionEndedError is the refusal of a session that is over.
func (m *MemberUpdate) SessionEndedError() *entry.Error {
	return entry.Refusedf(api.RuleLeaseEnded,
		"the session of %s in cluster %s has ended. Stop the service, and release the lease with the old session. "+
			"Then start a new session to acquire the lease again",
		m.Member, m.Lease)
}

func (m *MemberUpdate) holds(c *cluster.Cluster) bool {
	return c.Primary == m.Member && c.PrimaryLease == m.Session
}

// CheckSession says why a call that is no release cannot be taken, or returns nil.
func (m *MemberUpdate) CheckSession(c *cluster.Cluster) *entry.Error {
	switch session := StateOf(c).Replica(m.Member).Session; {
	case m.holds(c) && c.PendingFence != nil, session != m.Session && (!m.Acquire || m.Session == StateOf(c).Replica(m.Member).EndedSession):
		return m.SessionEndedError()
	case session != m.Session && session != 0, c.Primary == m.Member && !m.holds(c):
		return entry.Refusedf(api.RuleLeaseTaken,
			"%s has another session in cluster %s that is still active or not released yet. "+
				"Make sure that only one agent runs as this member, and try again",
			m.Member, c.Name)
	}
	return nil
}

func said(tx cluster.Tx, m MemberUpdate) {
	c, err := m.FindCluster(tx.State)
	if tx.Err = err; err != nil {
		return
	}
	if refusal := m.CheckOrigin(tx.State, c, tx.State.Now); refusal != nil {
		recordRefusal(tx, &m, refusal)
		tx.Err = refusal
		return
	}
	if m.Release {
		release(tx, c, &m)
		return
	}
	if m.refutesReboot(c) {
		refuteReboot(tx, &m)
	}
	if m.ReinstatesLease(tx.State, c, tx.State.Now) {
		resume(tx, c.Name)
		c = tx.State.Cluster(c.Name)
	}
	if refusal := m.CheckSession(c); refusal != nil {
		if m.ContradictsOff(tx.State, c, tx.State.Now) {
			recordCallOfFencedHost(tx, c, &m)
		}
		tx.Err = refusal
		return
	}
	own := StateOf(c).Replica(m.Member)
	if _, known := tx.State.KV.Lease(m.Session); known && own.Session == 0 { // its member was declared anew since
		tx.Err = m.SessionEndedError()
		return
	}
	on := c.Spec.Member(m.Member).Host
	if own.Session == 0 && tx.State.PendingPowerOff(on) != nil { // it would void the proof, for which other leases may wait
		tx.Err = entry.Refusedf("lease.fencing", "cannot start a session, because %s is being powered off. Try again when the power-off has finished", on)
		return
	}
	// The holder has a budget of its own: a standby that flaps must not cost it its lease.
	takes := m.Acquire && c.Primary == "" && tx.State.CheckPromotion(c, m.Member) == nil
	if takes || own.Session == 0 || own.Report.Ready != m.Report.Ready || own.Report.Primary != m.Report.Primary {
		if err := tx.ChargeDNSChange(c.Name, takes || m.holds(c)); err != nil {
			tx.Err = entry.Refusedf(err.Rule, "%s", err.Msg)
			return
		}
	}
	if own.Session == 0 {
		if tx.StartSession(c, m.Member, m.Session, int64(TTL(c.Spec)/time.Second)); tx.Err != nil {
			return
		}
		bindSession(tx, &m)
	} else if m.needsRebinding(tx.State, c) {
		bindSession(tx, &m)
	}
	tx.RecordHostRunning(on, m.Session)
	report(tx, &m)
	if c = tx.State.Cluster(m.Lease); m.Acquire && c.Primary == "" && tx.State.CheckPromotion(c, m.Member) == nil {
		grant(tx, c, &m)
	}
}

// positions takes those that have not been overtaken by anything new.
func positions(tx cluster.Tx, all PositionBatch) {
	for _, m := range all.Items {
		if c, err := m.FindCluster(tx.State); err == nil && !c.LacksLivePrimary() && m.CheckSession(c) == nil && !m.Acquire {
			if known := StateOf(c).Replica(m.Member).Report; same(known, m.Report) && !(known.Position.Covers(m.Report.Position) && len(known.Position) > 0) {
				report(tx, &m)
			}
		}
	}
}

// same says whether two reports differ by the numbers of their position at most.
func same(a, b MemberReport) bool {
	histories := maps.EqualFunc(a.Position, b.Position, func(_, _ uint64) bool { return true })
	a.Position, b.Position = nil, nil
	return histories && reflect.DeepEqual(a, b)
}

// report keeps what a member says in its session.
func report(tx cluster.Tx, m *MemberUpdate) {
	c := tx.CopyCluster(m.Lease)
	r, now := edit(c), m.Report
	own := r.note(m.Member)
	was, holds := own.Report, m.holds(c)
	if now.Seq < was.Seq {
		return
	}
	own.Report, own.ReportedAt = now, tx.State.Now
	// The release ended the member's old session, so this report is from after it.
	if !now.Primary && now.Ready {
		tx.RecordFormerPrimaryStopped(c, c.Spec.Member(m.Member).Host, message.New("cluster.former-primary-demoted"))
	}
	if !now.Primary && !now.MayBePrimary {
		c.ForgetFenced(m.Member)
	}
	follows := !holds && now.Follows != 0 && now.Follows == r.Latest.Epoch
	if follows && own.LastFollowedEpoch < now.Follows {
		own.LastFollowedEpoch, own.HighWaterMark = now.Follows, nil
		own.Lag.retarget(r.Replica(r.Latest.Member).HighWaterMark, tx.State.Now)
	}
	// Only under a living holder may it leave a history, and enter one only if the report is surely not late: else that may be
	// the copy that it had before it was made anew.
	goesOn := now.Position.Covers(own.HighWaterMark) && (len(now.Position) == len(own.HighWaterMark) || now.After == c.Epoch)
	emptied := now.Position.Sum() < own.HighWaterMark.Sum() && (now.Position.Sum() == 0 || holds && !now.Primary)
	if len(now.Position) > 0 && (!c.LacksLivePrimary() && (holds || follows) && !emptied || own.LastFollowedEpoch > 0 && goesOn) {
		own.reach(now.Position)
	}
	if !holds {
		trackReplica(c, own, follows, tx.State.Now)
	}
	switch {
	case holds:
		holderSays(tx, c, was)
	case c.Primary == "" && m.Member == r.Latest.Member && own.LastFollowedEpoch >= r.Latest.Epoch && now.Ready && now.After == c.Epoch && now.Position.Covers(own.HighWaterMark):
		r.Latest.FinalPosition, r.Latest.Graceful = now.Position, r.Latest.Graceful || m.Release
	}
	if now.LostWrites != "" && now.LostWrites != was.LostWrites {
		tx.Emit(entry.Event{
			Kind: "data-lost", Severity: entry.SeverityAlert, Cluster: c.Name, Host: c.Spec.Member(m.Member).Host,
			Epoch:   c.Epoch,
			Message: message.New("lease.data-lost", "member", m.Member, "cluster", c.Name, "loss", now.LostWrites),
		})
	}
	show(c)
	tx.Put(c, now.Ready != was.Ready || r.Latest.Mode != StateOf(tx.State.Cluster(c.Name)).Latest.Mode)
}

// holderSays follows the report of a holder, in a copied cluster with an edited record.
func holderSays(tx cluster.Tx, c *cluster.Cluster, was MemberReport) {
	r := StateOf(c)
	own := r.Replica(c.Primary)
	now, mode := own.Report, r.Latest.Mode
	if len(now.Position) > 0 {
		r.Latest.Epoch, own.LastFollowedEpoch = c.Epoch, c.Epoch
	}
	if now.Mode != "" || now.Primary && !r.Latest.ModeReported { // a promise does not end by silence
		r.Latest.Mode, r.Latest.ModeReported = now.Mode, now.Mode != ""
	}
	if r.Latest.Mode != mode && r.Latest.Mode != "" {
		tx.Emit(entry.Event{
			Kind:     "lease-" + string(now.Mode),
			Severity: textutil.Either(now.Mode == api.ModeAlone, entry.SeverityWarn, entry.SeverityInfo), Cluster: c.Name,
			Host: c.PrimaryHost, Epoch: c.Epoch,
			Message: message.New("lease.replication-mode",
				"member", c.Primary, "synchronous", now.Mode != api.ModeAlone),
		})
	}
	r.Latest.Promoted = r.Latest.Promoted || now.Primary
	if now.Primary && now.Ready && !now.Maintenance {
		r.ResumedAt = 0 // The primary has survived the maintenance, so any later failure is a real one.
	}
	trackUnreplicated(tx, c)
	markStaleReplicas(c, tx.State.Now)
	if now.Primary && guardRank(now.SelfFencing) < guardRank(r.SelfFencing) {
		r.SelfFencing = now.SelfFencing
	}
	r.SelfFencingTimeout = max(r.SelfFencingTimeout, now.SelfFencingTimeout)
	if now.Primary && !was.Primary {
		tx.RecordWritable(c)
	}
	if ignored(c, tx.State.Now) {
		tx.AddPhase(c, "abandoned", message.New("lease.switchover-abandoned", "member", c.Primary))
		tx.EndTransition(c, cluster.TransitionFailed, "")
	}
}

// trackUnreplicated follows the primary's [Report.Unreplicated], in an edited record. Only a report
// with a position withdraws it, so that a primary that crashes cannot make its replicas look complete.
func trackUnreplicated(tx cluster.Tx, c *cluster.Cluster) {
	r := StateOf(c)
	primary := r.Replica(c.Primary)
	reason := primary.Report.Unreplicated
	isWithdrawn := r.Latest.Unreplicated != "" && isHealthyPrimary(&primary.Report)
	if reason == "" && !isWithdrawn {
		return
	}
	if r.Latest.Unreplicated == "" {
		tx.Emit(entry.Event{
			Kind: "replication-broken", Severity: entry.SeverityAlert, Cluster: c.Name, Host: c.PrimaryHost,
			Epoch:   c.Epoch,
			Message: message.New("lease.replication-broken", "member", c.Primary, "reason", reason),
		})
	}
	r.Latest.Unreplicated = reason
	// Positions may have started again from zero, so the highest ones so far no longer compare.
	for i := range r.Replicas {
		if replica := &r.Replicas[i]; replica != primary {
			replica.HighWaterMark = nil
		}
	}
	if len(primary.Report.Position) > 0 {
		primary.HighWaterMark = primary.Report.Position
	}
}

// ignored says whether a holder goes on long after it was asked to move.
func ignored(c *cluster.Cluster, now entry.Time) bool {
	m := move(c)
	return m != nil && !c.LacksLivePrimary() && now.Sub(m.Since) > 6*TTL(c.Spec)
}

// grant begins an epoch. From here on the data is the new holder's: it may write before its next report comes.
func grant(tx cluster.Tx, c *cluster.Cluster, m *MemberUpdate) {
	accepted := accepts(c, m.Member)
	tx.Promote(c, m.Member, m.Session)
	c = tx.CopyCluster(c.Name)
	r := edit(c)
	own := r.note(m.Member)
	if accepted { // what others had is lost, also if this epoch stays unused
		r.Latest = LatestWrites{Epoch: min(r.Latest.Epoch, 1) * c.Epoch, Member: m.Member, Mode: r.Latest.Mode}
	}
	r.Previous, r.Latest = r.Latest, LatestWrites{Member: m.Member, Mode: textutil.Either(r.Latest.Mode == "", "", api.ModeAlone)}
	if r.Previous.Member == m.Member {
		r.Latest.Unreplicated = r.Previous.Unreplicated
	}
	own.Lag = Lag{}
	if r.Previous.Epoch > 0 || len(own.Report.Position) > 0 {
		r.Latest.Epoch, own.LastFollowedEpoch, own.HighWaterMark = c.Epoch, c.Epoch, own.Report.Position
	}
	for i := range r.Replicas {
		// A server without its agent goes on following the one that it did.
		if o := &r.Replicas[i]; o.Session != 0 || r.Previous.Member == m.Member && o.LastSessionEpoch > 0 && o.LastSessionEpoch >= r.Previous.Epoch {
			o.LastSessionEpoch = c.Epoch
		}
	}
	r.PromotionPosition, r.SelfFencing, r.SelfFencingTimeout, r.Switchover = own.Report.Position, own.Report.SelfFencing, own.Report.SelfFencingTimeout, nil
	r.PrimaryOrigin = own.Origin
	r.RebootClaim = ""
	c.PrimaryAddress = own.Origin.Address
	show(c)
	tx.Put(c, true)
}

// release is never refused: the caller has to be able to repeat it until it knows that it holds nothing.
func release(tx cluster.Tx, c *cluster.Cluster, m *MemberUpdate) {
	holds := m.holds(c) && (m.Epoch == c.Epoch || m.Epoch == 0 && m.Leave)
	if holds {
		unused := m.acceptedNoWrite(c)
		m.Report.After, m.Report.Primary = c.Epoch, false
		if seq := StateOf(c).Replica(m.Member).Report.Seq; m.Report.Seq < seq { // this is its last word all the same
			m.Report.Seq, m.Report.Mode = seq, ""
		}
		noteReleaseAfterReboot(tx, m)
		report(tx, m) // its last promise
		failed := m.Report.Failure != ""
		if failed {
			recordFailure(tx, m)
		}
		tx.StepDown(tx.State.Cluster(c.Name), cmp.Or(m.Report.Failure, m.Report.Reason), failed)
		if c = tx.CopyCluster(c.Name); unused {
			r := edit(c)
			r.Latest = r.Previous
			tx.Put(c, true)
		}
		report(tx, m) // and all that it wrote
	}
	if m.Leave && !m.holds(tx.State.Cluster(c.Name)) && StateOf(c).Replica(m.Member).Session == m.Session {
		tx.EndSession(m.Session)
	}
}

// KeyChanged follows the sessions, which end with their keys, and the key by which a plan asks for a switchover.
func (Kind) KeyChanged(tx cluster.Tx, name, rest string, ev *kv.Event) {
	c := tx.CopyCluster(name)
	r, run := edit(c), c.CurrentTransition()
	member, isMember := strings.CutPrefix(rest, "members/")
	switch spec := c.Spec.Member(member); {
	case rest == "failover" && ev.Type == kv.Put && run != nil && tx.State.Request(run.Request) != nil:
		r.Switchover = &Switchover{Request: run.Request, To: run.To, Since: tx.State.Now, AcceptLoss: tx.State.Request(run.Request).Overrides(cluster.RuleBehind)}
	case !isMember || spec == nil:
		return
	case ev.Type == kv.Put:
		if !r.hasHadSession() {
			r.FirstMemberAt = tx.State.Now
		}
		own := r.note(member)
		own.Session, own.Report = ev.KV.Lease, MemberReport{LostWrites: own.Report.LostWrites}
		if !c.LacksLivePrimary() {
			own.LastSessionEpoch = c.Epoch
		}
	default:
		own := r.note(member)
		own.Session, own.EndedSession = 0, own.Session
	}
	show(c)
	tx.Put(c, true)
}
