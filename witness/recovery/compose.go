package recovery

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
)

// StartRequest is what somebody asks to have executed. The fields are those of [Execution].
type StartRequest struct {
	Plan           string
	Spec           *PlanSpec // instead of a declared one; nobody checks it
	Mode           string    // default ModePlanned
	To             string
	Drill          string
	FailbackOf     uint64 // takes the place of Plan and To
	Who            entry.Attribution
	OnBehalfOf     string
	Override       []string
	IdempotencyKey string

	Credential entry.Credential
}

// BuildExecution returns the execution for a wish: the plan as it is now, with its aims, and its gates as they are judged now. If
// one of them refuses, it returns the execution and an error that has all refusals; after other errors no execution.
func (v View) BuildExecution(w StartRequest) (*Execution, *entry.Error) {
	b := v.State
	e := &Execution{
		Plan: w.Plan, Mode: cmp.Or(w.Mode, ModePlanned), Drill: w.Drill, FailbackOf: w.FailbackOf, To: w.To, IdempotencyKey: w.IdempotencyKey, Who: w.Who, OnBehalfOf: w.OnBehalfOf, Override: w.Override,
		ConfigVersion: b.clusters.ConfigVersion, State: Pending, Credential: w.Credential,
	}
	plan, err := v.aim(e, w)
	if err = cmp.Or(err, e.validate()); err != nil {
		return nil, err
	}
	if errs := b.overrideErrors(e); len(errs) > 0 {
		return nil, entry.Errorf(entry.CodeInvalid, "%s", strings.Join(errs, "; "))
	}
	if len(plan.Steps) == 0 { // no need to hold back the clients of a cluster that is there
		there := func(a ClusterTarget) bool {
			c := b.clusters.Cluster(a.Cluster)
			return a.To != "" && a.To == b.holder(e, c)
		}
		first := e.Targets[0]
		if e.Targets = slices.DeleteFunc(e.Targets, there); len(e.Targets) == 0 {
			return nil, entry.Refusedf("switchover.target", "no switchover is needed, because %s is already the primary of %s", first.To, first.Cluster)
		}
		plan.Steps = GenerateSteps(b.config, e.Clusters())
	}
	b.freeze(e, b.entrance(e), plan.Steps)
	if len(e.Steps) == 0 || e.Mode == ModeFailover && !slices.ContainsFunc(e.Steps, func(s *Step) bool { return s.IsDisruptive() && s.Kind != StepSwitchover }) {
		return nil, entry.Errorf(entry.CodeInvalid, "plan %s has no steps for %s mode. Run `witnessctl plan show %[1]s --generated` for example steps", e.Plan, e.Mode)
	}
	e.Preconditions = v.gates(e)
	var texts, rules []string
	for _, f := range refusals(e.Preconditions) {
		texts, rules = append(texts, f.Text), append(rules, f.Rule)
	}
	if len(texts) > 0 {
		return e, entry.Refusedf(rules[0], "%s", strings.Join(texts, "; "))
	}
	return e, nil
}

// aim finds the plan, and fixes what is wanted of each cluster.
func (v View) aim(e *Execution, w StartRequest) (PlanSpec, *entry.Error) {
	b, back := v.State, v.State.Execution(w.FailbackOf)
	plan := cmp.Or(w.Spec, b.config.RecoveryConfig().Plan(w.Plan), &PlanSpec{Name: w.Plan, Clusters: []string{w.Plan}})
	switch {
	case w.FailbackOf != 0 && back == nil:
		return *plan, entry.Errorf(entry.CodeNotFound, "execution %d does not exist or is no longer stored", w.FailbackOf)
	case back != nil:
		plan, e.To = &PlanSpec{Name: back.Plan}, ""
		for _, a := range back.Targets {
			if a.From != "" {
				plan.Clusters = append(plan.Clusters, a.Cluster)
			}
		}
	}
	e.Plan = cmp.Or(plan.Name, w.Plan)
	var faults []string
	for _, name := range plan.Clusters {
		c := b.clusters.Cluster(name)
		if c == nil {
			return *plan, entry.Errorf(entry.CodeNotFound, "no plan or cluster is named %q. Run `witnessctl plan list` to see the available plans", name)
		}
		aim := ClusterTarget{Cluster: name, Objectives: b.config.Objectives(c.Spec), Destination: e.To, Epoch: c.Epoch}
		if c.Traits().SinglePrimary {
			aim.From = cmp.Or(c.Primary, c.LastPrimary)
		}
		if back != nil {
			aim.Destination = back.Target(name).From
		}
		e.Targets = append(e.Targets, aim)
		if len(plan.Steps) == 0 || slices.ContainsFunc(plan.Steps, func(s StepSpec) bool { return s.Cluster == name && s.To == "" && s.ChangesPrimary() }) {
			if e.Target(name).To = v.target(e, c, ""); aim.Destination != "" && len(MembersAt(b.config, c.Spec, aim.Destination)) == 0 {
				faults = append(faults, fmt.Sprintf("target %q is not a member of %s or a site with such a member. "+
					"Choose one of these members or their sites: %s", aim.Destination, name, b.places(c.Spec)))
			}
		}
	}
	switch {
	case len(faults) > 0:
		return *plan, entry.Errorf(entry.CodeInvalid, "%s", strings.Join(faults, "; "))
	case len(e.Targets) == 0 && back != nil:
		return *plan, entry.Errorf(entry.CodeInvalid, "cannot fail back execution %d, because it did not change any primary", w.FailbackOf)
	}
	return *plan, nil
}

// places lists the members of a cluster with their sites.
func (b *State) places(spec *cluster.ClusterSpec) string {
	var all []string
	for _, m := range spec.Members {
		site := b.LocateMember(spec, m.Name).Site
		all = append(all, m.Name+textutil.Either(site == "", "", " at "+site))
	}
	return textutil.JoinFirst(all, 9)
}

// entrance returns the gates before everything else: for a way back those of the way there, and one if the execution overrides a rule
// and the policy of a cluster wants that seen by two. Their ids cannot be declared.
func (b *State) entrance(e *Execution) (gates []StepSpec) {
	for _, s := range cmp.Or(b.Execution(e.FailbackOf), &Execution{}).Steps {
		if gate := s.StepSpec; s.Kind == StepApprove && s.ID != overrideGate {
			gate.ID, gate.Needs, gate.Message, gate.OnFailure = fmt.Sprintf("(back-%d)", len(gates)+1), nil, fmt.Sprint("failback of execution ", e.FailbackOf), ""
			gates = append(gates, gate)
		}
	}
	own := slices.DeleteFunc(slices.Clone(e.Override), func(rule string) bool {
		return rule == cluster.RuleBehind || slices.Contains(cluster.OverridableRules, rule)
	})
	for _, a := range e.Targets { // orders ask for the second person themselves
		if policy, wait := b.config.ApprovalPolicy(b.config.Cluster(a.Cluster)); policy != cluster.ApprovalNone && len(own) > 0 {
			return append(gates, StepSpec{ID: overrideGate, Kind: StepApprove, Timeout: entry.Duration(wait), Message: "this execution overrides " + strings.Join(own, ", ")})
		}
	}
	return gates
}

const overrideGate = "(override)"

// freeze gives the execution its steps and its hash.
func (b *State) freeze(e *Execution, gates, steps []StepSpec) {
	for i, s := range written(append(gates, steps...), e.Mode) {
		if n := len(gates); len(s.Needs) == 0 && n > 0 && i >= n {
			s.Needs = []string{gates[n-1].ID}
		}
		isClientStep := s.Kind == StepCheck || s.Kind == StepVerify
		needsEndpoint := isClientStep && s.Endpoint == "" && !s.asksAgent()
		if own := b.config.RecoveryConfig().EndpointsOf(s.Cluster, clientDrivers...); needsEndpoint && len(own) > 0 {
			s.Endpoint = own[0].Name
		}
		if s.is(StepDNS, DNSLowerTTL) {
			s.Duration = entry.Duration(b.config.TTLDifference(b.config.Cluster(s.Cluster)))
			s.Timeout += s.Duration
		}
		for _, name := range textutil.Either(s.Kind == StepFence, clustersOn(b.config, e.Clusters(), s.Host), []string{s.Cluster}) {
			if s.IsDisruptive() && s.Kind != StepSwitchover { // its order may wait for a second person
				if policy, wait := b.config.ApprovalPolicy(b.config.Cluster(name)); policy != cluster.ApprovalNone {
					s.Timeout += entry.Duration(wait)
					break
				}
			}
		}
		e.Steps = append(e.Steps, &Step{StepSpec: s, State: Pending})
	}
	aims := slices.Clone(e.Targets)
	for i := range aims {
		aims[i].To = "" // under writes the best standby is another one each moment, and the step that moves chooses anew
	}
	raw, _ := json.Marshal([]any{e.Plan, e.Mode, e.Override, aims, e.Steps}) // texts and numbers
	e.Hash = fmt.Sprintf("%x", sha256.Sum256(raw))
}

// gates judges all that can be known before the start, so that a plan is refused before its first cluster has moved and not at its last.
func (v View) gates(e *Execution) (out []health.Finding) {
	b, w, touched := v.State, v.world(e), map[string]bool{}
	for _, a := range e.Targets {
		if other := b.OpenExecutionFor(a.Cluster); other.busy() {
			out = append(out, no("execution.busy", "execution %d of plan %s is already running for %s. Wait for it to finish, or run "+
				"`witnessctl execution abort %[1]d --reason TEXT`", other.ID, other.Plan, a.Cluster))
		}
	}
	for _, s := range e.Steps {
		if s.Kind == StepApprove {
			out = append(out, b.openable(&s.StepSpec, e)...)
		}
		if !s.IsDisruptive() {
			continue
		}
		target, found := "", []health.Finding(nil)
		for _, name := range textutil.Either(s.ChangesPrimary(), []string{s.Cluster}, clustersOn(b.config, e.Clusters(), s.Host)) {
			c := b.clusters.Cluster(name)
			if s.ChangesPrimary() {
				target = v.target(e, c, s.To)
			}
			if !touched[name] { // what a later step meets cannot be seen yet
				found = append(found, v.ready(e, s, target)...)
			}
			touched[name] = true
		}
		for _, f := range append(found, w.pass(&s.StepSpec, target)...) {
			if !slices.Contains(out, f) {
				out = append(out, f)
			}
		}
	}
	return out
}

// ready returns why the order of a step would be refused now.
func (v View) ready(e *Execution, s *Step, target string) []health.Finding {
	if s.ChangesPrimary() {
		return v.possible(e, v.State.clusters.Cluster(s.Cluster), &s.StepSpec, target)
	}
	return v.refusal(e.fence(&s.StepSpec, s.Host))
}

// validate checks what a person says of an execution.
func (e *Execution) validate() *entry.Error {
	var faults []string
	fault := func(is bool, text string) {
		if is {
			faults = append(faults, text)
		}
	}
	fault(strings.TrimSpace(e.Who.By) == "", "the requester's name (--by) is required")
	fault(strings.TrimSpace(e.Who.Reason) == "", "a reason (--reason) is required")
	fault(max(len(e.Who.By), len(e.Who.Reason), len(e.Who.Ticket), len(e.IdempotencyKey), len(e.To), len(e.Plan), len(strings.Join(e.Override, ""))) > textutil.MaxNoteBytes,
		fmt.Sprintf("each text field must be at most %d characters long", textutil.MaxNoteBytes))
	fault(len(e.Override) > 19, "an execution can override at most 19 rules")
	fault(!slices.Contains([]string{ModePlanned, ModeFailover, ModeDrill, ModeAfterFailover}, e.Mode), fmt.Sprintf("unknown mode %q. Use planned or failover", textutil.TruncateName(e.Mode)))
	if len(faults) > 0 {
		return entry.Errorf(entry.CodeInvalid, "%s", strings.Join(faults, "; "))
	}
	return nil
}

// Clusters returns those that it covers.
func (e *Execution) Clusters() (names []string) {
	for _, a := range e.Targets {
		names = append(names, a.Cluster)
	}
	return names
}
