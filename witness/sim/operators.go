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

// operator is a person with the roles operator and fencer.
type operator struct {
	name string
	// scope is the cluster for which the committed principal has these roles, everything or nothing.
	scope string
}

const (
	scopeAll  = "*"
	scopeNone = "-"
	approver  = "bob"
)

func (o *operator) mayChange(s *service) bool { return o.scope == scopeAll || o.scope == s.name }

// declareOperators returns the commands that create the principals. The first operator always has
// the roles for everything.
func (w *world) declareOperators() []entry.Command {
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

func setPrincipal(name string, base uint64, roles ...access.Grant) access.SetPrincipal {
	principal := access.Principal{Name: name, Kind: access.KindUser, Roles: roles}
	return access.SetPrincipal{Principal: principal, BaseVersion: base, By: "root"}
}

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
func (n *node) proposeThen(cmd entry.Command, committed func(witness.Result)) {
	if n.propose(cmd, nil) {
		n.log[len(n.log)-1].committed = committed
	}
}

// changeRights revokes, narrows or restores the roles of an operator.
func (w *world) changeRights() {
	l := w.leader()
	if l == nil {
		return
	}
	o, scope := pick(w, w.operators[1:]...), pick(w, scopeAll, scopeNone, pick(w, w.services...).name)
	w.trace("root sets the scope of %s to %s", o.name, scope)
	cmd := setPrincipal(o.name, l.st.Principal(o.name).Version, rolesFor(scope)...)
	l.proposeThen(cmd, func(witness.Result) { o.scope = scope })
}

// changeFreeze freezes one service, or ends the freeze.
func (w *world) changeFreeze() {
	l := w.leader()
	if l == nil {
		return
	}
	cfg := *l.st.Config
	var frozen *service
	if len(cfg.Freezes) == 0 {
		frozen = pick(w, w.services...)
		always := []string{"2020-01-01..2099-12-31"}
		cfg.Freezes = []recovery.FreezeSpec{{Name: freezeName, During: always, Clusters: []string{frozen.name}}}
	} else {
		cfg.Freezes = nil
	}
	w.trace("root sets the freezes to %v", cfg.Freezes)
	l.proposeThen(witness.Configure{Config: cfg, By: "root"}, func(witness.Result) {
		for _, s := range w.services {
			s.frozen = s == frozen
		}
	})
}

// intend returns what an operator knows when making a request at a witness.
func (w *world) intend(l *node, o *operator, override []string) *intent {
	in := &intent{operator: o, override: override, epochs: map[*service]uint64{}}
	for _, s := range w.services {
		in.epochs[s] = l.st.Cluster(s.name).Epoch
	}
	return in
}

// submit makes a request if the HTTP API would authorize it. Operators try whatever they like.
func (w *world) submit(o *operator, r cluster.Request) {
	l := w.leader()
	if l == nil {
		return
	}
	r.By, r.Principal, r.Reason = o.name, o.name, "simulated"
	if !o.isAuthorized(l.st, l.st.RequiredPermissions(&r)) {
		w.report.Forbidden++
		return
	}
	w.trace("%s requests %s of %s%s %v", o.name, r.Kind, r.Host, r.Cluster, r.Override)
	in := w.intend(l, o, r.Override)
	cmd := cluster.RequestCmd{Request: r, ArrivedAt: l.clock().Add(l.st.Leaderless)}
	l.proposeThen(cmd, func(res witness.Result) { w.intents[res.ID] = in })
}

func (w *world) requestPower() {
	r := cluster.Request{Host: w.hostOfWriter().name}
	r.Kind = pick(w, cluster.RequestFenceOff, cluster.RequestReboot, cluster.RequestFenceOn)
	if r.Kind != cluster.RequestFenceOn && w.chance(2) {
		r.Override = []string{"fence.primary"}
	}
	w.submit(pick(w, w.operators...), r)
}

func (w *world) requestSwitchover() {
	r := cluster.Request{Kind: cluster.RequestSwitchover, Cluster: pick(w, w.services...).name}
	w.submit(pick(w, w.operators...), r)
}

// confirmOff confirms that some host is off, whether it is or not. A true confirmation becomes
// stale if the host boots while the confirmation waits for its approval.
//
// A false confirmation about a primary is made only while the witnesses can know better, because
// its lease is alive. fakePowerOff covers a primary whose lease has ended.
func (w *world) confirmOff() {
	h, l := pick(w, w.hostOfWriter(), w.someHost()), w.leader()
	if l == nil || l.applied < len(l.log) {
		return
	}
	for _, a := range h.agents {
		c := l.st.Cluster(a.service.name)
		if a.acceptsWrites() && (c.LacksLivePrimary() || c.PrimaryHost != h.name) {
			return
		}
	}
	w.submit(pick(w, w.operators...), cluster.Request{Kind: cluster.RequestConfirmOff, Host: h.name})
}

// approveWaiting approves everything that waits, however old it is.
func (w *world) approveWaiting() {
	l := w.leader()
	if l == nil {
		return
	}
	for id, r := range l.st.Requests() {
		if r.Status == cluster.StatusAwaitingApproval {
			w.trace("%s approves request %d", approver, id)
			l.propose(cluster.Approve{Request: id, By: approver, Principal: approver, Reason: "simulated"}, nil)
		}
	}
	for _, e := range l.st.OpenExecutions() {
		for _, gate := range e.PendingApprovalSteps() {
			w.trace("%s approves execution %d", approver, e.ID)
			who := entry.Attribution{By: approver, Principal: approver, Reason: "simulated"}
			l.propose(recovery.SubmitApproval{
				Execution: e.ID,
				Step:      gate,
				Approval:  recovery.Approval{Who: who, Hash: e.Hash},
				Roles:     []string{access.RoleApprover},
			}, nil)
		}
	}
}

func (w *world) startPlan() {
	name := pick(w, w.services...).name
	wish := pick(w,
		recovery.StartRequest{Plan: name},
		recovery.StartRequest{Plan: name, Mode: recovery.ModeFailover},
		recovery.StartRequest{Plan: "rescue-" + name, Mode: recovery.ModeFailover},
		recovery.StartRequest{Plan: "move-" + name},
		recovery.StartRequest{Plan: "repair-" + name},
	)
	if len(w.prev.Config.Freezes) > 0 && w.chance(4) {
		wish.Override = []string{"freeze." + freezeName}
	}
	w.execute(pick(w, w.operators...), wish)
}

// startTwoPlans moves two services to one site at about the same time.
func (w *world) startTwoPlans() {
	site := pick(w, homeSite, remoteSite)
	for i, s := range w.services[:2] {
		w.after(w.between(0, time.Second), nil, func() {
			w.execute(w.operators[i], recovery.StartRequest{Plan: s.name, To: site})
		})
	}
}

// execute composes an execution and starts it if the HTTP API would.
func (w *world) execute(o *operator, wish recovery.StartRequest) {
	l := w.leader()
	if l == nil {
		return
	}
	wish.Who = entry.Attribution{By: o.name, Principal: o.name, Reason: "simulated"}
	e, refusal := l.view().Recovery(w.wallClock()).BuildExecution(wish)
	if refusal != nil {
		w.trace("%s cannot start plan %s: %s", o.name, wish.Plan, refusal)
		return
	}
	if !o.isAuthorized(l.st, l.st.State.ExecutionPermissions(e)) {
		w.report.Forbidden++
		return
	}
	in := w.intend(l, o, wish.Override)
	cmd := recovery.StartCommand{Execution: *e, ComposedAt: l.clock().Add(l.st.Leaderless)}
	l.proposeThen(cmd, func(res witness.Result) {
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
