package membership

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/witness/entry"
)

// MaxVoters is the limit on the number of voting witnesses. With more voters, every decision waits
// for more sites, and the fault tolerance hardly improves.
const MaxVoters = 5

// Witness is one witness in the current Raft membership.
type Witness struct {
	Name  string `json:"name"`
	Voter bool   `json:"voter"`
	Alive bool   `json:"alive"` // Alive means that the witness has just responded.
	Peer  string `json:"peer,omitempty"`
}

// These are the operations that change the membership.
const (
	OpAdd     = "add"     // OpAdd adds a witness, and gives it a vote once it has copied the Raft log.
	OpRemove  = "remove"  // OpRemove removes a witness permanently.
	OpPromote = "promote" // OpPromote gives a vote to a non-voting witness.
	OpDemote  = "demote"  // OpDemote takes away the vote. The witness keeps its copy of the Raft log.
	OpReplace = "replace" // OpReplace adds Change.Replacement and removes Change.Name.
	OpUpdate  = "update"  // OpUpdate changes the peer address. The witness keeps its vote and its Raft log.
)

// Change is a request to change the membership of the witness cluster.
type Change struct {
	Op          string   `json:"op"`
	Name        string   `json:"name"`
	Replacement string   `json:"with,omitempty"` // Replacement is the name of the new witness, for OpReplace.
	Peer        string   `json:"peer,omitempty"` // Peer is the host:port of the new or moved witness.
	By          string   `json:"by,omitempty"`
	Reason      string   `json:"reason,omitempty"`
	Override    []string `json:"override,omitempty"` // Override lists the IDs of the rules to override.
}

// QuorumStatus describes the votes of a membership, and how many more failures it tolerates.
type QuorumStatus struct {
	Voters           int `json:"voters"`
	Alive            int `json:"alive" doc:"number of voting witnesses that respond"`
	Majority         int `json:"majority" doc:"number of voting witnesses needed for a quorum"`
	FailureTolerance int `json:"spare" doc:"number of voting witnesses that can still fail without a loss of quorum. The value is negative if there is no quorum"`
}

// ChangeEvaluation is the predicted result of a membership change.
type ChangeEvaluation struct {
	Before      QuorumStatus `json:"before"`
	After       QuorumStatus `json:"after"`
	Steps       []string     `json:"steps" doc:"steps of the change, in order"`
	Warnings    []string     `json:"warnings,omitempty"`
	Rule        string       `json:"rule,omitempty" doc:"ID of the rule that forbids the change"`
	Reason      string       `json:"reason,omitempty" doc:"why the rule forbids the change"`
	Overridable bool         `json:"overridable,omitempty" doc:"true if you can force the change by repeating the request with the rule's ID in the 'override' field"`
}

// QuorumOf counts the voters and the live voters in members, and derives the majority and the
// failure tolerance.
func QuorumOf(members []Witness) QuorumStatus {
	var s QuorumStatus
	for _, m := range members {
		if m.Voter {
			s.Voters++
			if m.Alive {
				s.Alive++
			}
		}
	}
	s.Majority = s.Voters/2 + 1
	s.FailureTolerance = s.Alive - s.Majority
	return s
}

// EvaluateMembershipChange simulates a change without applying it. The result has the steps, the
// quorum before and after, and the first rule that forbids the change, if any. A rule whose
// violation would stop or split the witness cluster cannot be overridden. leader is the name of the
// current Raft leader.
//
// An error means that the request is invalid, for example because it names an unknown witness or
// has already been carried out. Use [ChangeEvaluation.Err] to check for a rule violation.
func (s *Roster) EvaluateMembershipChange(members []Witness, leader string, change Change) (ChangeEvaluation, error) {
	result := ChangeEvaluation{Before: QuorumOf(members), Steps: []string{}}
	evaluator := &changeEvaluator{state: s, members: slices.Clone(members), result: &result, change: change}
	var err error
	switch change.Op {
	case OpAdd:
		if err = evaluator.evaluateAdd(change.Name, change.Peer); err == nil {
			err = evaluator.evaluatePromote(change.Name)
		}
	case OpPromote:
		err = evaluator.evaluatePromote(change.Name)
	case OpRemove, OpDemote:
		err = evaluator.evaluateRemoveOrDemote(change.Name, leader)
	case OpReplace:
		err = evaluator.evaluateReplace(leader)
	case OpUpdate:
		err = evaluator.evaluateUpdate(change.Name, change.Peer)
	default:
		err = entry.Errorf(entry.CodeInvalid, "unknown witness operation %q", change.Op)
	}
	result.After = QuorumOf(evaluator.members)
	if result.After.Voters%2 == 0 && result.After.Voters > 0 && result.After.Voters != result.Before.Voters {
		result.Warnings = append(result.Warnings, fmt.Sprintf("%d voting witnesses give the same fault tolerance as "+
			"%d. Add or remove one witness to get an odd number", result.After.Voters, result.After.Voters-1))
	}
	return result, err
}

// Err returns an error if a rule forbids the change, and nil otherwise.
func (v *ChangeEvaluation) Err() error {
	if v.Rule == "" {
		return nil
	}
	return entry.Refusedf(v.Rule, "%s", v.Reason)
}

// changeEvaluator simulates a change step by step on its own copy of the members. Its methods
// record steps, warnings and rule violations in result, and return an error only for an invalid
// request.
type changeEvaluator struct {
	state   *Roster
	members []Witness
	result  *ChangeEvaluation
	change  Change
}

// findWitness returns a pointer into the simulated members, or nil if no witness has that name.
func (j *changeEvaluator) findWitness(name string) *Witness {
	for i := range j.members {
		if j.members[i].Name == name {
			return &j.members[i]
		}
	}
	return nil
}

// recordViolation records that a rule forbids the change. Only the first violation is kept. If the
// rule is overridable and the request overrides it, the violation becomes a warning.
func (j *changeEvaluator) recordViolation(rule string, overridable bool, format string, args ...any) {
	if overridable && slices.Contains(j.change.Override, rule) {
		j.result.Warnings = append(j.result.Warnings,
			"safety rule "+rule+" was overridden, but the risk remains. The rule reported: "+
				fmt.Sprintf(format, args...))
		return
	}
	if j.result.Rule == "" {
		j.result.Rule = rule
		j.result.Reason = fmt.Sprintf(format, args...)
		j.result.Overridable = overridable
	}
}

// addCheckedStep records a step that the caller has already applied to the simulated members, and
// checks the resulting quorum. Raft commits each step separately, so a majority of the voters must
// be up after every step. Otherwise the witness cluster would stop in the middle of the change.
//
// Two overridable rules also forbid growing beyond MaxVoters, and giving up the last spare voter.
// They do not apply to a transient step, which is part of a replacement.
func (j *changeEvaluator) addCheckedStep(before QuorumStatus, transient bool, format string, args ...any) {
	j.result.Steps = append(j.result.Steps, fmt.Sprintf(format, args...))
	after := QuorumOf(j.members)
	switch {
	case after.Voters == 0:
		j.recordViolation("witness.quorum", false, "the witness cluster would have no voting witness left")
	case after.FailureTolerance < 0:
		j.recordViolation("witness.quorum", false, "the witness cluster would lose its quorum. "+
			"Only %d of %d voting witnesses would be up, and a quorum needs %d. "+
			"Start or replace the other witnesses first", after.Alive, after.Voters, after.Majority)
	case after.Voters > MaxVoters && after.Voters > before.Voters && !transient:
		j.recordViolation("witness.count", true,
			"there would be %d voting witnesses. Having more than %d slows down every Raft commit and adds little "+
				"fault tolerance",
			after.Voters, MaxVoters)
	case after.FailureTolerance == 0 && before.FailureTolerance > 0 && !transient:
		j.recordViolation("witness.spare", true,
			"after this change, a single witness failure would cause a loss of quorum. At present, %d of the %d "+
				"voting witnesses can fail safely. Add a witness first, or use `witnessctl witness replace`",
			before.FailureTolerance, before.Voters)
	}
}

// evaluateAdd simulates adding a non-voting witness. If the witness is already a non-voting member,
// it adds no step. The name of a removed witness is forbidden, because that witness could return
// and cast a second Raft vote.
func (j *changeEvaluator) evaluateAdd(name, peer string) error {
	old := j.findWitness(name)
	switch {
	case name == "" || peer == "":
		return entry.Errorf(entry.CodeInvalid, "a new witness needs a name and a peer address")
	case old != nil && old.Voter:
		return entry.Errorf(entry.CodeConflict,
			"witness %q is already a voting witness. If it has lost its disk, "+
				"remove it and add it again under a new name",
			name)
	}
	for _, m := range j.members {
		if m.Peer == peer && m.Name != name {
			return entry.Errorf(entry.CodeConflict, "address %s belongs to witness %q. Remove that witness first",
				peer, m.Name)
		}
	}
	if at := j.state.WitnessRemovalIndex(name); at != 0 {
		j.recordViolation("witness.name", false,
			"the name %q cannot be reused. A witness with that name was removed (Raft log entry %d). Choose "+
				"a name that was never used", name, at)
	}
	if old == nil {
		j.members = append(j.members, Witness{Name: name, Peer: peer})
		j.result.Steps = append(j.result.Steps,
			fmt.Sprintf("add %s at %s as a non-voting witness and copy the Raft log to it", name, peer))
	}
	return nil
}

// evaluateUpdate simulates moving a witness to another peer address, at which it is assumed to
// respond. This changes no vote, so no quorum rule can forbid it.
func (j *changeEvaluator) evaluateUpdate(name, peer string) error {
	witness := j.findWitness(name)
	switch {
	case witness == nil:
		return entry.Errorf(entry.CodeNotFound, "there is no witness named %q", name)
	case peer == "":
		return entry.Errorf(entry.CodeInvalid, "the new peer address (host:port) of %s is required", name)
	}
	for _, other := range j.members {
		if other.Peer == peer && other.Name != name {
			return entry.Errorf(entry.CodeConflict, "address %s belongs to witness %q", peer, other.Name)
		}
	}
	j.result.Steps = append(j.result.Steps,
		fmt.Sprintf("check that %s responds at %s, and use that address instead of %s",
			name, peer, witness.Peer))
	witness.Peer = peer
	witness.Alive = true
	return nil
}

// evaluatePromote simulates giving a vote to a non-voting witness. If the quorum would then depend
// on that witness, OpPromote is refused, and OpAdd leaves the witness without a vote, unless the
// request overrides the rule. OpReplace is exempt from this rule.
func (j *changeEvaluator) evaluatePromote(name string) error {
	witness, before := j.findWitness(name), QuorumOf(j.members)
	switch {
	case witness == nil:
		return entry.Errorf(entry.CodeNotFound, "there is no witness named %q", name)
	case witness.Voter:
		return entry.Errorf(entry.CodeConflict, "witness %q is already a voting witness", name)
	}
	if risk := j.checkQuorumWithoutNewVoter(name); risk != nil && j.change.Op != OpReplace {
		if j.change.Op == OpAdd && !slices.Contains(j.change.Override, ruleNewVoter) {
			j.result.Warnings = append(j.result.Warnings,
				name+" is added as a non-voting witness for now. "+risk.Error())
			return nil
		}
		j.recordViolation(ruleNewVoter, true, "%s", risk.Error())
	}
	witness.Voter = true
	witness.Alive = true // A witness gets its vote only after it has shown that it has the Raft log.
	j.addCheckedStep(before, j.change.Op == OpReplace, "make %s a voting witness when it has copied the Raft log", name)
	return nil
}

const ruleNewVoter = "witness.new-voter"

// checkQuorumWithoutNewVoter returns an error if a voter is down, and the live voters alone would
// not be a majority after name gets a vote. The quorum would then depend on the new witness.
//
// It returns nil whenever all voters are up, because a single witness could otherwise never get a
// second voter.
func (j *changeEvaluator) checkQuorumWithoutNewVoter(name string) error {
	quorum := QuorumOf(j.members)
	down := slices.IndexFunc(j.members, func(m Witness) bool { return m.Voter && !m.Alive })
	if down < 0 || quorum.Alive > (quorum.Voters+1)/2 {
		return nil
	}
	return fmt.Errorf("witness %s is down. If %s became a voter now and then failed, the witnesses would lose their "+
		"quorum. Start %[1]s first, or remove it with `witnessctl witness remove %[1]s`", j.members[down].Name, name)
}

// evaluateRemoveOrDemote simulates demoting a witness for OpDemote, and removing it for any other
// operation. A leader first transfers its leadership. OpRemove also accepts a witness that is not a
// member yet but could still join, and revokes that possibility.
func (j *changeEvaluator) evaluateRemoveOrDemote(name, leader string) error {
	witness := j.findWitness(name)
	before := QuorumOf(j.members)
	if witness == nil {
		return j.evaluateNonMemberRemoval(name)
	}
	if j.change.Op == OpDemote && !witness.Voter {
		return entry.Errorf(entry.CodeConflict, "witness %q is already a non-voting witness", name)
	}
	if name == leader && before.Voters > 1 {
		j.result.Steps = append(j.result.Steps, "transfer the Raft leadership from "+name+" to another witness")
	}
	if j.change.Op == OpDemote {
		witness.Voter = false
		j.addCheckedStep(before, false, "make %s a non-voting witness that keeps a copy of the Raft log", name)
		return nil
	}
	voter := witness.Voter
	j.members = slices.DeleteFunc(j.members, func(s Witness) bool { return s.Name == name })
	if !voter {
		j.result.Steps = append(j.result.Steps,
			"remove the non-voting witness "+name+" and retire its name permanently")
		return nil
	}
	j.addCheckedStep(before, j.change.Op == OpReplace, "remove %s and retire its name permanently", name)
	return nil
}

// evaluateNonMemberRemoval handles a name that is not in the membership. OpRemove cancels a join in
// progress, or revokes an invitation or a certificate for that name. In all other cases, the method
// returns a not-found error.
func (j *changeEvaluator) evaluateNonMemberRemoval(name string) error {
	if j.change.Op == OpRemove {
		isJoining := func(e Enroll) bool { return e.Name == name }
		if slices.ContainsFunc(j.state.PendingEnrollments(), isJoining) {
			j.result.Steps = append(j.result.Steps,
				"cancel the pending join of "+name+", and permanently retire its name")
			return nil
		}
		mayJoin := func(e PendingWitness) bool { return e.Name == name && name != "" }
		if slices.ContainsFunc(j.state.PendingWitnesses(nil, j.state.Wall), mayJoin) {
			j.result.Steps = append(j.result.Steps,
				"revoke the permission of "+name+" to join, and permanently retire its name")
			return nil
		}
	}
	return entry.Errorf(entry.CodeNotFound, "there is no witness named %q", name)
}

// evaluateReplace simulates replacing one witness with another. It skips the steps that are already
// done, so an interrupted replacement can be repeated.
//
// The new witness is added first, unless it has the address of the old one. If the old witness is
// down, it is removed before the new one gets its vote, so that the live voters never depend on the
// new witness.
func (j *changeEvaluator) evaluateReplace(leader string) error {
	change := j.change
	if change.Name == change.Replacement {
		return entry.Errorf(entry.CodeInvalid, "the new witness cannot have the same name as the old one. If the old "+
			"witness returned, both could vote under that name. Choose a name that was never used")
	}
	newWitness := j.findWitness(change.Replacement)
	oldWitness := j.findWitness(change.Name)
	joined := newWitness != nil && newWitness.Voter
	if oldWitness == nil && !joined && j.state.WitnessRemovalIndex(change.Name) == 0 {
		return entry.Errorf(entry.CodeNotFound, "there is no witness named %q", change.Name)
	}
	if oldWitness != nil && (joined || change.Peer == oldWitness.Peer) {
		if err := j.evaluateRemoveOrDemote(change.Name, leader); err != nil {
			return err
		}
		oldWitness = nil
	}
	if !joined {
		if err := j.evaluateAdd(change.Replacement, change.Peer); err != nil {
			return err
		}
		if oldWitness != nil && !oldWitness.Alive {
			// Both steps are simulated, even if the first one fails.
			removeErr := j.evaluateRemoveOrDemote(change.Name, leader)
			promoteErr := j.evaluatePromote(change.Replacement)
			if removeErr != nil {
				return removeErr
			}
			return promoteErr
		}
		if err := j.evaluatePromote(change.Replacement); err != nil {
			return err
		}
	}
	if oldWitness == nil {
		return nil
	}
	return j.evaluateRemoveOrDemote(change.Name, leader)
}
