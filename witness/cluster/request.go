package cluster

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// Request is an operator's or a client's demand for a power action or a switchover, or a
// confirmation that a host is off. It also records the progress and the result.
type Request struct {
	ID   uint64 `json:"id,omitempty"` // ID is the Raft index of the request.
	Kind string `json:"kind"`
	// Host is the target of every kind but a switchover, which names a Cluster.
	Host    string `json:"host,omitempty"`
	Cluster string `json:"cluster,omitempty"`
	// To is the target member of a switchover, or "" for the best candidate.
	To string `json:"to,omitempty"`
	// By names the author for display. Access control uses Principal and OnBehalfOf.
	By     string `json:"by"`
	Reason string `json:"reason"`
	// Ticket refers to a change or an incident in another system.
	Ticket string `json:"ticket,omitempty"`
	// IdempotencyKey lets a client repeat the request without executing it twice.
	IdempotencyKey string `json:"key,omitempty"`
	// Override lists the IDs of the rules that may fail without refusing the request. See
	// [OverridableRules].
	Override []string `json:"override,omitempty"`
	// Status is set by Apply, as are Rule, Message, Action and the times.
	Status  string          `json:"status,omitempty"`
	Rule    string          `json:"rule,omitempty"` // Rule is the rule that refused the request.
	Message message.Message `json:"msg,omitzero"`
	// Action is the action that the request waits for. Several requests may share one.
	Action    string     `json:"action,omitempty"`
	At        entry.Time `json:"at,omitempty"`
	Wall      int64      `json:"wall,omitempty"`
	EndedAt   entry.Time `json:"ended,omitempty"`
	EndedWall int64      `json:"ended_wall,omitempty"` // EndedWall is EndedAt in Unix milliseconds.

	// Requester is the host or member on whose behalf a client asks.
	Requester string `json:"requester,omitempty"`
	// Timeout is the time after which the request is given up. With 0, only the default Deadline
	// applies.
	Timeout time.Duration `json:"timeout,omitempty"`
	// ApprovalExpiresAt is the end of the wait for approval.
	ApprovalExpiresAt entry.Time `json:"expires,omitempty"`
	Approvals         []Approval `json:"approvals,omitempty"` // One approval is enough.
	// PowerOffAction is the action that confirmed the power-off of a reboot.
	PowerOffAction string `json:"off,omitempty"`

	Principal string `json:"principal,omitempty"` // Principal is the authenticated identity of the author.
	// OnBehalfOf is the user for whom a service account claims to act.
	OnBehalfOf string `json:"for,omitempty"`

	Accounts entry.Accounts `json:"accounts,omitempty"` // Accounts has the same meaning as in entry.Actor.

	// Credential and Preconditions are checked again until the request starts. Apply sets the
	// preconditions, and drops them when the request ends.
	Credential    entry.Credential `json:"credential,omitzero"`
	Preconditions []Precondition   `json:"preconditions,omitempty"`

	// Leaderless is the total time without a Raft leader (entry.Log.Leaderless) when the request
	// was made or last approved.
	Leaderless time.Duration `json:"leaderless,omitempty"`

	// Deadline is the time, on the scale of entry.Log.Elapsed, after which the request must not
	// start. If it is 0, there is no deadline, and Started has no meaning.
	Deadline entry.Time `json:"deadline,omitempty"`
	// Started reports that the request can no longer be canceled. See [StartAction].
	Started bool `json:"begun,omitempty"`
	// SpareOnly restricts the request to a host that runs no primary. See
	// [Registry.NotSpareReason].
	SpareOnly bool `json:"spare,omitempty"`
	// KeyPerPrincipal scopes IdempotencyKey to Principal instead of the cluster.
	KeyPerPrincipal bool `json:"own_key,omitempty"`

	// Execution is the recovery plan execution of which this request is a step. The plan's approval
	// steps were evaluated there.
	Execution uint64 `json:"execution,omitempty"`

	// AllowStorage lets a RequestFenceOff succeed by a storage fence, which leaves the host running.
	AllowStorage bool `json:"allow_storage,omitempty"`

	// Failover is set if the purpose of a power-off is to replace a primary. See
	// [RuleFailoverTarget].
	Failover *FailoverTarget `json:"failover,omitempty"`
}

// The kinds of request, and their states.
const (
	RequestFenceOff   = "fence-off"
	RequestFenceOn    = "fence-on"
	RequestUnblock    = "fence-unblock"
	RequestConfirmOff = "confirm-off"
	RequestSwitchover = "switchover"
	RequestReboot     = "reboot"

	StatusPending          = "pending"
	StatusAwaitingApproval = "approval" // The request waits for a second user.
	StatusRunning          = "running"
	StatusDone             = "done"
	StatusRefused          = "refused"
	StatusFailed           = "failed"
)

// RequestCmd is the Raft log command that submits a request for an operator or a client.
type RequestCmd struct {
	Request Request `json:"request"`
	// ArrivedAt is when the request reached a witness, by that witness's clock and on the scale of
	// entry.Log.Elapsed. The request's timeout runs from then. With 0, the request gets no
	// deadline.
	ArrivedAt entry.Time `json:"arrived,omitempty"`
	// SeenOnArrival is the result of [Registry.PreconditionsOnArrival] at that witness.
	SeenOnArrival []Precondition `json:"seen,omitempty"`
}

// CommandName returns the name of the command in the Raft log.
func (RequestCmd) CommandName() string { return "request" }

// Requester returns the author and a description of the command for the audit log.
func (c RequestCmd) Requester() (by string, what message.Message) {
	return c.Request.By, message.New("command.request",
		"kind", c.Request.Kind, "host", c.Request.Host, "cluster", c.Request.Cluster)
}

// applyRequest validates, authorizes and stores a request, which then waits for the Raft leader's
// decision. It sets tx.ID to the ID of the request, or to that of an earlier request with the same
// idempotency key.
func (tx Tx) applyRequest(cmd RequestCmd) {
	request := cmd.Request
	if err := request.validate(tx.State); err != nil {
		tx.Err = err
		return
	}
	permissions := tx.State.RequiredPermissions(&request)
	tx.Err = tx.State.AccessChecker.Reauthorize(request.Principal, request.Credential, permissions...)
	if tx.Err != nil {
		return
	}
	if old := tx.State.FindByIdempotencyKey(&request); old != nil {
		tx.ID = old.ID // A repeated request gets the ID of the original.
		if !request.isRepeatOf(old) {
			tx.Err = entry.Errorf(entry.CodeConflict,
				"the idempotency key %q was already used for request %d (%s of %s%s). "+
					"Use a new key for a different request",
				request.IdempotencyKey, old.ID, message.ActionName(old.Kind), old.Host, old.Cluster)
		}
		return
	}
	// The author cannot supply approvals, which would exempt the request from the quota below.
	request.Approvals = nil
	if tx.Err = tx.State.checkApprovalQuota(&request); tx.Err != nil {
		return
	}
	if request.KeyPerPrincipal {
		if tx.Err = tx.reserveIdempotencyKey(request.Principal); tx.Err != nil {
			return
		}
	}
	tx.resetManagedFields(&request)
	request.Preconditions = tx.State.initialPreconditions(&request, cmd.SeenOnArrival)
	var transitTime time.Duration
	if cmd.ArrivedAt > 0 {
		transitTime = max(tx.State.Elapsed().Sub(cmd.ArrivedAt), 0)
		request.Deadline = tx.State.Elapsed().Add(-transitTime).Add(tx.State.StartTimeout(&request))
	}
	if tx.Attribution != nil {
		request.Ticket = tx.Attribution.Ticket
	}
	tx.ID = request.ID
	tx.State.requests = tx.State.requests.Set(request.ID, &request)
	tx.State.openRequests = tx.State.openRequests.Set(request.ID, struct{}{})
	tx.pruneRequests()
	tx.recordPowerRequest(&request)
	tx.Emit(entry.Event{
		Kind: "requested-" + request.Kind, Cluster: request.Cluster, Host: request.Host, Request: request.ID,
		Message: message.New("request.created",
			"by", request.By, "kind", FencingKind(request.Kind, request.AllowStorage),
			"target", request.Host+request.Cluster, "reason", request.Reason),
	})
	switch {
	// The request was stuck in a connection or in a stopped process, and its author got a response
	// long ago.
	case transitTime > entry.MaxLeaderlessDelay:
		tx.endRequest(request.ID, StatusRefused, "request.late",
			message.New("request.arrived-late", "delay_seconds", transitTime))
	case request.Kind == RequestConfirmOff && tx.State.needsApproval(&request):
		// No user is asked to approve a confirmation that is known to be wrong.
		if !tx.refuseContradicted(&request) {
			tx.awaitApproval(request.ID)
		}
	}
}

// resetManagedFields initializes the fields of a new request that the state machine manages. It
// discards whatever the author wrote into them, so that a request cannot bring its own approvals.
func (tx Tx) resetManagedFields(request *Request) {
	request.ID = tx.Entry.Index
	request.Status = StatusPending
	request.Message = message.None
	request.Rule = ""
	request.Action = ""
	request.At = tx.State.Now
	request.Wall = tx.State.Wall
	request.EndedAt = 0
	request.EndedWall = 0
	request.ApprovalExpiresAt = 0
	request.Approvals = nil
	request.PowerOffAction = ""
	request.Leaderless = tx.State.Leaderless
	request.Ticket = ""
	request.Deadline = 0
	request.Started = false
}

// maxTimeout is the largest Timeout that a request may have.
const maxTimeout = 24 * time.Hour

// validate returns one error that lists all problems of the request, or nil. The problems are
// sorted, because one loop iterates over a map and Apply must be deterministic.
func (r *Request) validate(s *Registry) *entry.Error {
	var problems []string
	if strings.TrimSpace(r.By) == "" {
		problems = append(problems, "the name of the requester is required (--by)")
	}
	if strings.TrimSpace(r.Reason) == "" {
		problems = append(problems, "a reason is required (--reason)")
	}
	for name, v := range map[string]string{"by": r.By, "reason": r.Reason, "key": r.IdempotencyKey} {
		if len(v) > 500 {
			problems = append(problems, "the field "+name+" is longer than 500 characters")
		}
	}
	if r.Timeout < 0 || r.Timeout > maxTimeout {
		problems = append(problems, fmt.Sprintf("timeout must be between 0s and %s", maxTimeout))
	}
	if len(r.Requester) > 200 {
		problems = append(problems, "the field `requester` is longer than 200 characters")
	}
	if r.Host != "" && r.Cluster != "" {
		problems = append(problems, "a request must name a host or a cluster, not both")
	}
	if r.AllowStorage && r.Kind != RequestFenceOff {
		problems = append(problems, "the field `allow_storage` is allowed only if `op` is `off`")
	}
	problems = append(problems, s.OverrideErrors(r)...)
	missing := false
	switch r.Kind {
	case RequestFenceOff, RequestFenceOn, RequestConfirmOff, RequestReboot, RequestUnblock:
		if s.HostSpec(r.Host) == nil {
			missing = true
			problems = append(problems,
				fmt.Sprintf("host %q does not exist. Run `witnessctl fence status` to list the hosts", r.Host))
		}
	case RequestSwitchover:
		if s.Cluster(r.Cluster) == nil {
			missing = true
			problems = append(problems,
				fmt.Sprintf("cluster %q does not exist. Run `witnessctl cluster list` to list the clusters", r.Cluster))
		}
	default:
		problems = append(problems, fmt.Sprintf("unknown request kind %q", r.Kind))
	}
	if len(problems) == 0 {
		return nil
	}
	slices.Sort(problems)
	code := entry.CodeInvalid
	if missing && len(problems) == 1 {
		code = entry.CodeNotFound
	}
	return entry.Errorf(code, "%s", strings.Join(problems, "; "))
}

// refuseContradicted refuses a confirmation that the state contradicts or that a cluster's policy
// does not accept, and reports whether it did. The operator may have looked at the wrong machine.
func (tx Tx) refuseContradicted(request *Request) bool {
	// The ID of a request is its Raft index, so this is a sign of life from after the confirmation
	// was submitted.
	if h := tx.State.Host(request.Host); h.SignOfLifeIndex > request.ID {
		tx.endRequest(request.ID, StatusRefused, RuleHostRunning,
			message.New("confirm.found-running", "host", request.Host, "sign", h.SignOfLife))
		return true
	}
	for c, member := range tx.State.MembersOnHost(request.Host) {
		err := checkConfirmation(c, member, request.Host)
		if err == nil {
			// The confirmation is of no use if the failed primary actually ran on another host that
			// is not off.
			err = tx.State.checkActualHostOff(c, request.Host)
		}
		if err != nil {
			tx.endRequest(request.ID, StatusRefused, err.Rule, err.Cause())
			return true
		}
	}
	return false
}

// checkConfirmation refuses an operator's confirmation that the named host is off if its member is
// still connected, is a primary with a valid lease, or is a failed primary whose cluster does not
// accept such confirmations.
func checkConfirmation(c *Cluster, member, name string) *entry.Error {
	if msg := c.kind.Connection(c, member).SignOfLife; msg != message.None {
		return entry.Refuse("confirm.live-session", msg)
	}
	if c.Primary != member {
		return nil
	}
	if c.ProtectsLeaderKey() && c.PendingFence == nil {
		return entry.Refuse("confirm.live-lease",
			message.New("confirm.live-lease", "host", name, "member", c.Primary, "cluster", c.Name))
	}
	if accepted, f := checkEvidenceAccepted(c.Spec, host.EvidenceOperator); c.PendingFence != nil && !accepted {
		return entry.Refuse(f.Rule,
			message.New("confirm.not-accepted", "cause", evidenceNotAcceptedMessage(c.Spec, host.EvidenceOperator)))
	}
	return nil
}

// recordConfirmOff records an operator's confirmation that a host is off, unless the state
// contradicts it. It ends any power-off that a failover is waiting for, and marks the host as
// fenced.
func (tx Tx) recordConfirmOff(request *Request) {
	if tx.refuseContradicted(request) {
		refused := tx.State.Request(request.ID)
		tx.Err = entry.Refuse(refused.Rule, refused.Message)
		return
	}
	for c := range tx.State.MembersOnHost(request.Host) {
		if pending := c.PendingFence; pending != nil && pending.Host == request.Host && pending.Action != "" {
			tx.closeAction(tx.State.Action(pending.Action), ActionResult{
				Action: pending.Action, Outcome: OutcomeUnknown, EvidenceKind: host.EvidenceUnknown,
			}, message.New("confirm.superseded-fencing", "by", request.By))
		}
	}
	release := Release{Evidence: host.EvidenceOperator, By: request.By, Reason: message.Text(request.Reason)}
	tx.Emit(entry.Event{
		Kind: "confirmed-off", Severity: entry.SeverityAlert, Host: request.Host,
		Message: message.New("confirm.confirmed", "by", request.By, "host", request.Host, "reason", request.Reason),
	})
	tx.markFenced(request.Host, release)
	tx.endRequest(request.ID, StatusDone, "", message.New("confirm.recorded", "host", request.Host, "by", request.By))
}

// IsOpen reports whether the request has not ended yet.
func (r *Request) IsOpen() bool {
	return r.Status == StatusPending || r.Status == StatusAwaitingApproval || r.Status == StatusRunning
}

// editRequest replaces a request with an edited copy. It does nothing if the request is no longer
// stored.
func (tx Tx) editRequest(id uint64, edit func(*Request)) {
	old := tx.State.Request(id)
	if old == nil {
		return
	}
	r := *old
	edit(&r)
	tx.State.requests = tx.State.requests.Set(id, &r)
}

// endRequest closes a request with its final status, and emits an event. It does nothing if the
// request has already ended, because several causes within one entry may try to end it.
func (tx Tx) endRequest(id uint64, status, rule string, msg message.Message) {
	if _, ok := tx.State.openRequests.Get(id); !ok {
		return
	}
	tx.editRequest(id, func(r *Request) {
		r.Status = status
		r.Rule = rule
		r.Message = msg
		r.EndedAt = tx.State.Now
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
		Action: r.Action,
		Message: message.New("request.ended",
			"kind", FencingKind(r.Kind, r.AllowStorage), "status", status, "result", msg),
	})
}
