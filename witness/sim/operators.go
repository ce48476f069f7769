package sim

import (
	"slices"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/recovery"
)

// operator models a user who has the roles operator and fencer.
type operator struct {
	name string
	// scope is the cluster for which the committed state gives the user these roles, or scopeAll,
	// or scopeNone.
	scope string
}

const (
	scopeAll  = "*"
	scopeNone = "-"
	approver  = "bob"
)

func (o *operator) mayChange(s *service) bool { return o.scope == scopeAll || o.scope == s.name }

// setUpOperators creates the operators, and returns the commands that create their principals (user
// accounts). The first operator always has the roles for all clusters.
func (w *world) setUpOperators() []entry.Command {
	w.operators = []*operator{{"ann", scopeAll}, {"eve", scopeAll}, {"olga", w.services[0].name}}
	commands := []entry.Command{
		setPrincipal("root", 0, access.Grant{Role: access.RoleAdmin}),
		setPrincipal(approver, 0, access.Grant{Role: access.RoleApprover}),
	}
	for _, o := range w.operators {
		commands = append(commands, setPrincipal(o.name, 0, rolesFor(o.scope)...))
	}
	return commands
}

// setPrincipal returns the command that creates or updates a user with the given roles. base is the
// version of the principal that the command replaces.
func setPrincipal(name string, base uint64, roles ...access.Grant) access.SetPrincipal {
	principal := access.Principal{Name: name, Kind: access.KindUser, Roles: roles}
	return access.SetPrincipal{Principal: principal, BaseVersion: base, By: "root"}
}

// rolesFor returns the roles of an operator with the given scope. An operator with scopeNone is
// only a viewer.
func rolesFor(scope string) []access.Grant {
	switch scope {
	case scopeNone:
		return []access.Grant{{Role: access.RoleViewer}}
	case scopeAll:
		scope = ""
	}
	return []access.Grant{{Role: access.RoleOperator, Cluster: scope}, {Role: access.RoleFencer, Cluster: scope}}
}

// proposeThen proposes a command, and calls committed if it is committed without an error. That may
// happen under another Raft leader.
func (n *witnessNode) proposeThen(cmd entry.Command, committed func(witness.Result)) {
	if n.propose(cmd, nil) {
		n.log[len(n.log)-1].onCommit = committed
	}
}

// changeRights revokes, narrows or restores the roles of an operator.
func (w *world) changeRights() {
	raftLeader := w.findLeader()
	if raftLeader == nil {
		return
	}
	o := pick(w, w.operators[1:]...)
	scope := pick(w, scopeAll, scopeNone, pick(w, w.services...).name)
	w.tracef("root sets the scope of %s to %s", o.name, scope)
	cmd := setPrincipal(o.name, raftLeader.state.Principal(o.name).Version, rolesFor(scope)...)
	raftLeader.proposeThen(cmd, func(witness.Result) { o.scope = scope })
}

// changeFreeze starts a change freeze for one service, or ends the existing freeze.
func (w *world) changeFreeze() {
	raftLeader := w.findLeader()
	if raftLeader == nil {
		return
	}
	cfg := *raftLeader.state.Config
	var frozen *service
	if len(cfg.Freezes) == 0 {
		frozen = pick(w, w.services...)
		always := []string{"2020-01-01..2099-12-31"}
		cfg.Freezes = []recovery.FreezeSpec{{Name: freezeName, During: always, Clusters: []string{frozen.name}}}
	} else {
		cfg.Freezes = nil
	}
	w.tracef("root sets the freezes to %v", cfg.Freezes)
	raftLeader.proposeThen(witness.Configure{Config: cfg, By: "root"}, func(witness.Result) {
		for _, s := range w.services {
			s.frozen = s == frozen
		}
	})
}

// newIntent records what an operator sees and asks for when making a request, for comparison with
// the later effect. The epoch of each service identifies its current primary.
func (w *world) newIntent(raftLeader *witnessNode, o *operator, override []string) *intent {
	in := &intent{operator: o, override: override, epochs: map[*service]uint64{}}
	for _, s := range w.services {
		in.epochs[s] = raftLeader.state.Cluster(s.name).Epoch
	}
	return in
}

// submitRequest proposes a request if the HTTP API would authorize it. Operators also try requests
// outside their scope, and those are only counted.
func (w *world) submitRequest(o *operator, r cluster.Request) {
	raftLeader := w.findLeader()
	if raftLeader == nil {
		return
	}
	r.By = o.name
	r.Principal = o.name
	r.Reason = "simulated"
	if !o.isAuthorized(raftLeader.state, raftLeader.state.RequiredPermissions(&r)) {
		w.report.Forbidden++
		return
	}
	w.tracef("%s requests %s of %s%s %v", o.name, r.Kind, r.Host, r.Cluster, r.Override)
	in := w.newIntent(raftLeader, o, r.Override)
	// The request's timeout runs from its arrival, on the clock that includes the time without a
	// Raft leader.
	cmd := cluster.RequestCmd{Request: r, ArrivedAt: raftLeader.clusterTime().Add(raftLeader.state.Leaderless)}
	cmd.SeenOnArrival = raftLeader.state.PreconditionsOnArrival(&r)
	raftLeader.proposeThen(cmd, func(res witness.Result) { w.intents[res.ID] = in })
}

// requestPower lets a random operator request a power-off, a reboot or a power-on, usually for the
// host of a primary.
func (w *world) requestPower() {
	r := cluster.Request{Host: w.pickLikelyPrimaryHost().name}
	r.Kind = pick(w, cluster.RequestFenceOff, cluster.RequestReboot, cluster.RequestFenceOn)
	if r.Kind != cluster.RequestFenceOn && w.oneIn(2) {
		r.Override = []string{"fence.primary"}
	}
	w.submitRequest(pick(w, w.operators...), r)
}

func (w *world) requestSwitchover() {
	r := cluster.Request{Kind: cluster.RequestSwitchover, Cluster: pick(w, w.services...).name}
	w.submitRequest(pick(w, w.operators...), r)
}

// confirmOff confirms that some host is off, whether it is or not. A true confirmation becomes
// stale if the host boots while the confirmation waits for its approval.
//
// A false confirmation about a primary is made only while the witnesses can know better, because
// its lease is alive. fakePowerOff covers a primary whose lease has ended.
func (w *world) confirmOff() {
	h := pick(w, w.pickLikelyPrimaryHost(), w.pickHost())
	raftLeader := w.findLeader()
	if raftLeader == nil || raftLeader.applied < len(raftLeader.log) {
		return
	}
	for _, a := range h.agents {
		c := raftLeader.state.Cluster(a.service.name)
		if a.acceptsWrites() && (c.LacksLivePrimary() || c.PrimaryHost != h.name) {
			return
		}
	}
	w.submitRequest(pick(w, w.operators...), cluster.Request{Kind: cluster.RequestConfirmOff, Host: h.name})
}

// approveWaiting approves every request and every plan step that is waiting for approval, however
// old it is.
func (w *world) approveWaiting() {
	raftLeader := w.findLeader()
	if raftLeader == nil {
		return
	}
	for id, r := range raftLeader.state.Requests() {
		if r.Status == cluster.StatusAwaitingApproval {
			w.tracef("%s approves request %d", approver, id)
			raftLeader.propose(cluster.Approve{Request: id, By: approver, Principal: approver, Reason: "simulated"},
				nil)
		}
	}
	for _, e := range raftLeader.state.OpenExecutions() {
		for _, step := range e.PendingApprovalSteps() {
			w.tracef("%s approves execution %d", approver, e.ID)
			who := entry.Attribution{By: approver, Principal: approver, Reason: "simulated"}
			raftLeader.propose(recovery.SubmitApproval{
				Execution: e.ID,
				Step:      step,
				Approval:  recovery.Approval{Who: who, Hash: e.Hash},
				Roles:     []string{access.RoleApprover},
			}, nil)
		}
	}
}

// startPlan lets a random operator start a random recovery plan, which sometimes overrides a
// freeze.
func (w *world) startPlan() {
	name := pick(w, w.services...).name
	request := pick(w,
		recovery.StartRequest{Plan: name},
		recovery.StartRequest{Plan: name, Mode: recovery.ModeFailover},
		recovery.StartRequest{Plan: "rescue-" + name, Mode: recovery.ModeFailover},
		recovery.StartRequest{Plan: "move-" + name},
		recovery.StartRequest{Plan: "repair-" + name},
	)
	if len(w.state.Config.Freezes) > 0 && w.oneIn(4) {
		request.Override = []string{"freeze." + freezeName}
	}
	w.startExecution(pick(w, w.operators...), request)
}

// startTwoPlans moves two services to one site at about the same time.
func (w *world) startTwoPlans() {
	site := pick(w, homeSite, remoteSite)
	for i, s := range w.services[:2] {
		w.schedule(w.randomDuration(0, time.Second), nil, func() {
			w.startExecution(w.operators[i], recovery.StartRequest{Plan: s.name, To: site})
		})
	}
}

// startExecution builds an execution of a recovery plan, and starts it if the HTTP API would.
func (w *world) startExecution(o *operator, request recovery.StartRequest) {
	raftLeader := w.findLeader()
	if raftLeader == nil {
		return
	}
	request.Who = entry.Attribution{By: o.name, Principal: o.name, Reason: "simulated"}
	e, refusal := raftLeader.buildView().Recovery(w.wallClock()).BuildExecution(request)
	if refusal != nil {
		w.tracef("%s cannot start plan %s: %s", o.name, request.Plan, refusal)
		return
	}
	if !o.isAuthorized(raftLeader.state, raftLeader.state.State.ExecutionPermissions(e)) {
		w.report.Forbidden++
		return
	}
	in := w.newIntent(raftLeader, o, request.Override)
	cmd := recovery.StartCommand{Execution: *e, BuiltAt: raftLeader.clusterTime().Add(raftLeader.state.Leaderless)}
	raftLeader.proposeThen(cmd, func(res witness.Result) {
		w.report.Executions++
		w.intents[res.ID] = in
	})
}

// isAuthorized checks the permissions that the HTTP API checks before it proposes anything.
func (o *operator) isAuthorized(s *witness.State, needs []entry.RequiredPermission) bool {
	who := access.Caller{Name: o.name, Kind: access.KindUser}
	return !slices.ContainsFunc(needs, func(need entry.RequiredPermission) bool {
		return !s.Authorize(who, access.Permission(need.Permission), access.TargetOf(need)).Allowed
	})
}
