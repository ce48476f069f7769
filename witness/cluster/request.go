package cluster

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// Request is what a person or a program asked for.
type Request struct {
	ID             uint64          `json:"id,omitempty"` // index of its entry
	Kind           string          `json:"kind"`
	Host           string          `json:"host,omitempty"` // of all kinds but a switchover, which names Cluster
	Cluster        string          `json:"cluster,omitempty"`
	To             string          `json:"to,omitempty"` // of a switchover; "" = the best member
	By             string          `json:"by"`           // for people; Principal and For decide
	Reason         string          `json:"reason"`
	Ticket         string          `json:"ticket,omitempty"`   // of the change or incident elsewhere
	IdempotencyKey string          `json:"key,omitempty"`      // idempotency key
	Override       []string        `json:"override,omitempty"` // ids of rules whose no does not count; see Overridable
	Status         string          `json:"status,omitempty"`   // set by Apply, like Rule, Msg, Action and the times
	Rule           string          `json:"rule,omitempty"`     // that refused it
	Message        message.Message `json:"msg,omitzero"`
	Action         string          `json:"action,omitempty"` // that it waits for; several requests may share one
	At             entry.Time      `json:"at,omitempty"`
	Wall           int64           `json:"wall,omitempty"`
	EndedAt        entry.Time      `json:"ended,omitempty"`
	EndedWall      int64           `json:"ended_wall,omitempty"` // Unix milliseconds at Ended

	Requester         string        `json:"requester,omitempty"` // host or member on whose behalf a program asks
	Timeout           time.Duration `json:"timeout,omitempty"`   // after which it is given up; 0 = see Deadline
	ApprovalExpiresAt entry.Time    `json:"expires,omitempty"`   // of the wait for a second person
	Approvals         []Approval    `json:"approvals,omitempty"` // one is enough
	PowerOffAction    string        `json:"off,omitempty"`       // of a reboot: the action that proved the host off

	Principal  string `json:"principal,omitempty"` // whose identity was checked
	OnBehalfOf string `json:"for,omitempty"`       // the person for whom a program says that it asks

	Accounts entry.Accounts `json:"accounts,omitempty"` // see entry.Actor

	// Credential and Preconditions are checked again until the request starts. Apply sets the
	// preconditions, and drops them when the request ends.
	Credential    entry.Credential `json:"credential,omitzero"`
	Preconditions []Precondition   `json:"preconditions,omitempty"`

	Leaderless time.Duration `json:"leaderless,omitempty"` // State.Leaderless when it was given, or last agreed to

	Deadline        entry.Time `json:"deadline,omitempty"` // State.Elapsed after which it is not begun; 0 = it has none, and Begun says nothing
	Started         bool       `json:"begun,omitempty"`    // see Begin
	SpareOnly       bool       `json:"spare,omitempty"`    // it is only for a host that holds nothing: see NotSpareReason
	KeyPerPrincipal bool       `json:"own_key,omitempty"`  // Key is one of Principal, and not of the cluster

	Execution uint64 `json:"execution,omitempty"` // of the plan whose step it is; its gates were judged there

	// Failover is set if the purpose of a power-off is to replace a primary. See [RuleFailoverTarget].
	Failover *FailoverTarget `json:"failover,omitempty"`
}

// The kinds of request, and their states.
const (
	RequestFenceOff   = "fence-off"
	RequestFenceOn    = "fence-on"
	RequestConfirmOff = "confirm-off"
	RequestSwitchover = "switchover"
	RequestReboot     = "reboot"

	StatusPending          = "pending"
	StatusAwaitingApproval = "approval" // it waits for a second person
	StatusRunning          = "running"
	StatusDone             = "done"
	StatusRefused          = "refused"
	StatusFailed           = "failed"
)

// RequestCmd asks for something on behalf of a person or a program.
type RequestCmd struct {
	Request Request `json:"request"`
	// ArrivedAt is State.Elapsed when it came to a witness, by the clock of that one: from then on its time runs. 0 gives it no deadline.
	ArrivedAt entry.Time `json:"arrived,omitempty"`
}

func (RequestCmd) CommandName() string { return "request" }

func (c RequestCmd) Requester() (by string, what message.Message) {
	return c.Request.By, message.New("command.request",
		"kind", c.Request.Kind, "host", c.Request.Host, "cluster", c.Request.Cluster)
}

// request records an operator's request, which then waits for the leader's decision.
func (tx Tx) request(c RequestCmd) {
	r := c.Request
	if err := r.validate(tx.State); err != nil {
		tx.Err = err
		return
	}
	if tx.Err = tx.State.AccessChecker.Reauthorize(r.Principal, r.Credential, tx.State.RequiredPermissions(&r)...); tx.Err != nil {
		return
	}
	if old := tx.State.FindByIdempotencyKey(&r); old != nil {
		tx.ID = old.ID // the same wish again
		if !r.repeats(old) {
			tx.Err = entry.Errorf(entry.CodeConflict,
				"the idempotency key %q belongs to request %d (%s of %s%s). Use a new key for a different request",
				r.IdempotencyKey, old.ID, message.ActionName(old.Kind), old.Host, old.Cluster)
		}
		return
	}
	r.Approvals = nil
	if tx.Err = tx.State.checkRoomToWait(&r); tx.Err != nil {
		return
	}
	if r.KeyPerPrincipal {
		if tx.Err = tx.roomForKey(r.Principal); tx.Err != nil {
			return
		}
	}
	// Whatever the author wrote into the fields that are ours, such as approvals, is dropped.
	r.ID, r.Status, r.Message, r.Rule, r.Action = tx.Entry.Index, StatusPending, message.None, "", ""
	r.At, r.Wall, r.EndedAt, r.ApprovalExpiresAt, r.Approvals, r.PowerOffAction, r.Leaderless = tx.State.Now, tx.State.Wall, 0, 0, nil, "", tx.State.Leaderless
	r.EndedWall = 0
	r.Ticket, r.Deadline, r.Started = "", 0, false
	r.Preconditions = tx.State.preconditions(&r)
	var underWay time.Duration
	if c.ArrivedAt > 0 {
		underWay = max(tx.State.Elapsed().Sub(c.ArrivedAt), 0)
		r.Deadline = tx.State.Elapsed().Add(-underWay).Add(tx.State.StartTimeout(&r))
	}
	if tx.Attribution != nil {
		r.Ticket = tx.Attribution.Ticket
	}
	tx.ID = r.ID
	tx.State.requests = tx.State.requests.Set(r.ID, &r)
	tx.State.openRequests = tx.State.openRequests.Set(r.ID, struct{}{})
	tx.pruneRequests()
	tx.recordPowerRequest(&r)
	tx.Emit(entry.Event{
		Kind: "requested-" + r.Kind, Cluster: r.Cluster, Host: r.Host, Request: r.ID,
		Message: message.New("request.created",
			"by", r.By, "kind", r.Kind, "target", r.Host+r.Cluster, "reason", r.Reason),
	})
	switch {
	case underWay > entry.MaxLeaderlessDelay: // it hung in a connection or in a stopped process, and its author was answered long ago
		tx.endRequest(r.ID, StatusRefused, "request.late", message.New("request.arrived-late", "delay_seconds", underWay))
	case r.Kind == RequestConfirmOff && tx.State.wantsApproval(&r):
		if !tx.refuseContradicted(&r) { // Nobody is asked to approve what is known to be wrong.
			tx.awaitApproval(r.ID)
		}
	}
}

// maxTimeout is how long a request may say that it is of interest.
const maxTimeout = 24 * time.Hour

// validate returns all faults at once, sorted: one of the loops runs over a map.
func (r *Request) validate(s *Registry) *entry.Error {
	var faults []string
	if strings.TrimSpace(r.By) == "" {
		faults = append(faults, "the name of the requester is required (--by)")
	}
	if strings.TrimSpace(r.Reason) == "" {
		faults = append(faults, "a reason is required (--reason)")
	}
	for name, v := range map[string]string{"by": r.By, "reason": r.Reason, "key": r.IdempotencyKey} {
		if len(v) > 500 {
			faults = append(faults, "the field "+name+" is longer than 500 characters")
		}
	}
	if r.Timeout < 0 || r.Timeout > maxTimeout {
		faults = append(faults, fmt.Sprintf("timeout must be between 0s and %s", maxTimeout))
	}
	if len(r.Requester) > 200 {
		faults = append(faults, "the field requester is longer than 200 characters")
	}
	if r.Host != "" && r.Cluster != "" {
		faults = append(faults, "a request must name a host or a cluster, not both")
	}
	faults = append(faults, s.OverrideErrors(r)...)
	missing := false
	switch r.Kind {
	case RequestFenceOff, RequestFenceOn, RequestConfirmOff, RequestReboot:
		if s.HostSpec(r.Host) == nil {
			missing = true
			faults = append(faults,
				fmt.Sprintf("host %q does not exist. Run `witnessctl fence status` to list the hosts", r.Host))
		}
	case RequestSwitchover:
		if s.Cluster(r.Cluster) == nil {
			missing = true
			faults = append(faults,
				fmt.Sprintf("cluster %q does not exist. Run `witnessctl cluster list` to list the clusters", r.Cluster))
		}
	default:
		faults = append(faults, fmt.Sprintf("unknown request kind %q", r.Kind))
	}
	if len(faults) == 0 {
		return nil
	}
	slices.Sort(faults)
	code := entry.CodeInvalid
	if missing && len(faults) == 1 {
		code = entry.CodeNotFound
	}
	return entry.Errorf(code, "%s", strings.Join(faults, "; "))
}

// refuseContradicted refuses a confirmation that the state contradicts or that a cluster's policy
// does not accept, and reports whether it did. The operator may have looked at the wrong machine.
func (tx Tx) refuseContradicted(r *Request) bool {
	if h := tx.State.Host(r.Host); h.SignOfLifeIndex > r.ID {
		tx.endRequest(r.ID, StatusRefused, RuleHostRunning, message.New("confirm.found-running", "host", r.Host, "sign", h.SignOfLife))
		return true
	}
	for c, member := range tx.State.MembersOnHost(r.Host) {
		if err := cmp.Or(checkConfirmation(c, member, r.Host), tx.State.checkActualHostOff(c, r.Host)); err != nil {
			tx.endRequest(r.ID, StatusRefused, err.Rule, err.Cause())
			return true
		}
	}
	return false
}

func checkConfirmation(c *Cluster, member, name string) *entry.Error {
	if msg := c.kind.Connection(c, member).SignOfLife; msg != message.None {
		return entry.Refuse("confirm.live-session", msg)
	}
	if c.Primary != member {
		return nil
	}
	if c.ProtectsLeaderKey() && c.PendingFence == nil {
		return entry.Refuse("confirm.live-lease", message.New("confirm.live-lease", "host", name, "member", c.Primary, "cluster", c.Name))
	}
	if accepted, f := ruleUnlock(c.Spec, host.EvidenceOperator); c.PendingFence != nil && !accepted {
		return entry.Refuse(f.Rule, message.New("confirm.not-accepted", "cause", gradeNotAccepted(c.Spec, host.EvidenceOperator)))
	}
	return nil
}

// confirmOff records an operator's confirmation that a host is off, unless the state contradicts it.
func (tx Tx) confirmOff(r *Request) {
	if tx.refuseContradicted(r) {
		refused := tx.State.Request(r.ID)
		tx.Err = entry.Refuse(refused.Rule, refused.Message)
		return
	}
	for c := range tx.State.MembersOnHost(r.Host) {
		if g := c.PendingFence; g != nil && g.Host == r.Host && g.Action != "" {
			tx.closeAction(tx.State.Action(g.Action), ActionResult{
				Action: g.Action, Outcome: OutcomeUnknown, EvidenceKind: host.EvidenceUnknown,
			}, message.New("confirm.superseded-fencing", "by", r.By))
		}
	}
	how := Release{Evidence: host.EvidenceOperator, By: r.By, Reason: message.Text(r.Reason)}
	tx.Emit(entry.Event{
		Kind: "confirmed-off", Severity: entry.SeverityAlert, Host: r.Host,
		Message: message.New("confirm.confirmed", "by", r.By, "host", r.Host, "reason", r.Reason),
	})
	tx.provenOff(r.Host, how)
	tx.endRequest(r.ID, StatusDone, "", message.New("confirm.recorded", "host", r.Host, "by", r.By))
}

// IsOpen says whether a request is not over.
func (r *Request) IsOpen() bool {
	return r.Status == StatusPending || r.Status == StatusAwaitingApproval || r.Status == StatusRunning
}

// editRequest changes a copy; a request that is forgotten already is no fault.
func (tx Tx) editRequest(id uint64, edit func(*Request)) {
	old := tx.State.Request(id)
	if old == nil {
		return
	}
	r := *old
	edit(&r)
	tx.State.requests = tx.State.requests.Set(id, &r)
}

// endRequest closes a request and says how it ended.
// Only the first end counts: several things in one entry may come to it.
func (tx Tx) endRequest(id uint64, status, rule string, msg message.Message) {
	if _, ok := tx.State.openRequests.Get(id); !ok {
		return
	}
	tx.editRequest(id, func(r *Request) {
		r.Status, r.Rule, r.Message, r.EndedAt = status, rule, msg, tx.State.Now
		r.EndedWall = tx.State.Wall
		r.Preconditions = nil
	})
	tx.State.openRequests = tx.State.openRequests.Delete(id)
	r := tx.State.Request(id)
	level := entry.SeverityInfo
	if status != StatusDone {
		level = entry.SeverityWarn
	}
	tx.Emit(entry.Event{
		Kind: "request-" + status, Severity: level, Cluster: r.Cluster, Host: r.Host, Rule: rule, Request: id,
		Action:  r.Action,
		Message: message.New("request.ended", "kind", r.Kind, "status", status, "result", msg),
	})
}
