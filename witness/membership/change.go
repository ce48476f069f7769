package membership

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/quorate/quorate/witness/entry"
)

// MaxVoters is how many witnesses may vote: with more of them every decision waits
// for more sites, and hardly more of them may fail.
const MaxVoters = 5

// Witness is one witness of the present membership.
type Witness struct {
	Name  string `json:"name"`
	Voter bool   `json:"voter"`
	Alive bool   `json:"alive"` // it has just answered
	Peer  string `json:"peer,omitempty"`
}

// The changes of membership.
const (
	OpAdd     = "add"     // take a new witness in, with a vote as soon as it has the log
	OpRemove  = "remove"  // take one out for good
	OpPromote = "promote" // give the vote to one that has none
	OpDemote  = "demote"  // take the vote and keep the copy of the log
	OpReplace = "replace" // add With, then remove Name
	OpUpdate  = "update"  // look for Name at another address; vote and log stay
)

// Change asks for another membership.
type Change struct {
	Op          string   `json:"op"`
	Name        string   `json:"name"`
	Replacement string   `json:"with,omitempty"` // replace: the new witness
	Peer        string   `json:"peer,omitempty"` // host:port of the new witness
	By          string   `json:"by,omitempty"`
	Reason      string   `json:"reason,omitempty"`
	Override    []string `json:"override,omitempty"` // ids of rules
}

// QuorumStatus says what a membership can lose.
type QuorumStatus struct {
	Voters           int `json:"voters"`
	Alive            int `json:"alive" doc:"number of voting witnesses that respond"`
	Majority         int `json:"majority" doc:"number of voting witnesses needed for a quorum"`
	FailureTolerance int `json:"spare" doc:"number of further voting witnesses that can fail; negative if there is no quorum"`
}

// ChangeEvaluation is what a change of membership would lead to.
type ChangeEvaluation struct {
	Before      QuorumStatus `json:"before"`
	After       QuorumStatus `json:"after"`
	Steps       []string     `json:"steps" doc:"steps of the change, in order"`
	Warnings    []string     `json:"warnings,omitempty"`
	Rule        string       `json:"rule,omitempty" doc:"ID of the rule that forbids the change"`
	Reason      string       `json:"reason,omitempty" doc:"why the rule forbids the change"`
	Overridable bool         `json:"overridable,omitempty" doc:"true if the rule can be overridden by its ID"`
}

// QuorumOf counts the votes of a membership.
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

// EvaluateMembershipChange says what a change would do to the quorum, and which rule forbids
// it. A rule whose breach would stop or split the cluster cannot be overridden.
// An error means that the change makes no sense: it names nobody, or is done.
func (s *Roster) EvaluateMembershipChange(members []Witness, leader string, c Change) (ChangeEvaluation, error) {
	v := ChangeEvaluation{Before: QuorumOf(members), Steps: []string{}}
	j := &memberJudge{state: s, members: slices.Clone(members), v: &v, change: c}
	var err error
	switch c.Op {
	case OpAdd:
		if err = j.add(c.Name, c.Peer); err == nil {
			err = j.promote(c.Name)
		}
	case OpPromote:
		err = j.promote(c.Name)
	case OpRemove, OpDemote:
		err = j.leave(c.Name, leader)
	case OpReplace:
		err = j.replace(leader)
	case OpUpdate:
		err = j.update(c.Name, c.Peer)
	default:
		err = entry.Errorf(entry.CodeInvalid, "unknown witness operation %q", c.Op)
	}
	v.After = QuorumOf(j.members)
	if v.After.Voters%2 == 0 && v.After.Voters > 0 && v.After.Voters != v.Before.Voters {
		v.Warnings = append(v.Warnings, fmt.Sprintf("%d voting witnesses tolerate no more failures than %d. "+
			"Add or remove one witness to get an odd number", v.After.Voters, v.After.Voters-1))
	}
	return v, err
}

// Err returns the refusal of a verdict as an error, or nil.
func (v *ChangeEvaluation) Err() error {
	if v.Rule == "" {
		return nil
	}
	return entry.Refusedf(v.Rule, "%s", v.Reason)
}

type memberJudge struct {
	state   *Roster
	members []Witness
	v       *ChangeEvaluation
	change  Change
}

func (j *memberJudge) find(name string) *Witness {
	for i := range j.members {
		if j.members[i].Name == name {
			return &j.members[i]
		}
	}
	return nil
}

// refuse notes the first rule that forbids the change, unless it is overridden.
func (j *memberJudge) refuse(rule string, overridable bool, format string, args ...any) {
	if overridable && slices.Contains(j.change.Override, rule) {
		j.v.Warnings = append(j.v.Warnings, rule+" was overridden, although it would forbid this change: "+fmt.Sprintf(format, args...))
		return
	}
	if j.v.Rule == "" {
		j.v.Rule, j.v.Reason, j.v.Overridable = rule, fmt.Sprintf(format, args...), overridable
	}
}

// step records one step and checks the membership after it: each of them has to
// be decided by a majority of its own.
func (j *memberJudge) step(before QuorumStatus, transient bool, format string, args ...any) {
	j.v.Steps = append(j.v.Steps, fmt.Sprintf(format, args...))
	now := QuorumOf(j.members)
	switch {
	case now.Voters == 0:
		j.refuse("witness.quorum", false, "the witness cluster would have no voting witness left")
	case now.FailureTolerance < 0:
		j.refuse("witness.quorum", false, "the witness cluster would lose its quorum. Only %d of %d voting witnesses would be up, and a quorum needs %d. "+
			"Start or replace the other witnesses first", now.Alive, now.Voters, now.Majority)
	case now.Voters > MaxVoters && now.Voters > before.Voters && !transient:
		j.refuse("witness.count", true, "there would be %d voting witnesses. More than %d slow down every decision and add little fault tolerance", now.Voters, MaxVoters)
	case now.FailureTolerance == 0 && before.FailureTolerance > 0 && !transient:
		j.refuse("witness.spare", true, "after this change, the failure of one more witness would cause a loss of quorum. "+
			"Currently %d of %d voting witnesses can fail. Add a witness first, or use `witnessctl witness replace`", before.FailureTolerance, before.Voters)
	}
}

func (j *memberJudge) add(name, peer string) error {
	old := j.find(name)
	switch {
	case name == "" || peer == "":
		return entry.Errorf(entry.CodeInvalid, "a new witness needs a name and a peer address")
	case old != nil && old.Voter:
		return entry.Errorf(entry.CodeConflict, "witness %q is already a voting witness. If it has lost its disk, remove it and join it under a new name", name)
	}
	for _, m := range j.members {
		if m.Peer == peer && m.Name != name {
			return entry.Errorf(entry.CodeConflict, "address %s belongs to witness %q. Remove that witness first", peer, m.Name)
		}
	}
	if at := j.state.WitnessRemovalIndex(name); at != 0 {
		j.refuse("witness.name", false, "the name %q cannot be reused, because a witness with that name was removed. "+
			"The removal is Raft log entry %d. Choose a name that was never used", name, at)
	}
	if old == nil {
		j.members = append(j.members, Witness{Name: name, Peer: peer})
		j.v.Steps = append(j.v.Steps, fmt.Sprintf("add %s at %s as a non-voting witness and copy the Raft log to it", name, peer))
	}
	return nil
}

// update changes no vote, so no rule about votes can forbid it.
func (j *memberJudge) update(name, peer string) error {
	m := j.find(name)
	switch {
	case m == nil:
		return entry.Errorf(entry.CodeNotFound, "there is no witness named %q", name)
	case peer == "":
		return entry.Errorf(entry.CodeInvalid, "the new peer address (host:port) of %s is required", name)
	}
	for _, o := range j.members {
		if o.Peer == peer && o.Name != name {
			return entry.Errorf(entry.CodeConflict, "address %s belongs to witness %q", peer, o.Name)
		}
	}
	j.v.Steps = append(j.v.Steps, fmt.Sprintf("check that %s responds at %s, and use that address instead of %s", name, peer, m.Peer))
	m.Peer, m.Alive = peer, true
	return nil
}

func (j *memberJudge) promote(name string) error {
	m, before := j.find(name), QuorumOf(j.members)
	switch {
	case m == nil:
		return entry.Errorf(entry.CodeNotFound, "there is no witness named %q", name)
	case m.Voter:
		return entry.Errorf(entry.CodeConflict, "witness %q is already a voting witness", name)
	}
	if why := j.leansOn(name); why != "" && j.change.Op != OpReplace {
		if j.change.Op == OpAdd && !slices.Contains(j.change.Override, ruleNewcomer) {
			j.v.Warnings = append(j.v.Warnings, name+" is added as a non-voting witness for now. "+why)
			return nil
		}
		j.refuse(ruleNewcomer, true, "%s", why)
	}
	m.Voter, m.Alive = true, true // it is given the vote only after it has shown that it has the log
	j.step(before, j.change.Op == OpReplace, "make %s a voting witness when it has copied the Raft log", name)
	return nil
}

const ruleNewcomer = "witness.new-voter"

// leansOn says why the voters that run would be no majority without a further one, or "".
// The second of all witnesses cannot be had in another way.
func (j *memberJudge) leansOn(name string) string {
	s := QuorumOf(j.members)
	down := slices.IndexFunc(j.members, func(m Witness) bool { return m.Voter && !m.Alive })
	if down < 0 || s.Alive > (s.Voters+1)/2 {
		return ""
	}
	return fmt.Sprintf("%s is down, so the quorum would depend on the new witness %s if it had a vote. "+
		"Start %[1]s first, or remove it with `witnessctl witness remove %[1]s`", j.members[down].Name, name)
}

func (j *memberJudge) leave(name, leader string) error {
	m, before := j.find(name), QuorumOf(j.members)
	awaited := func(e Enroll) bool { return e.Name == name }
	entrant := func(e PendingWitness) bool { return e.Name == name && name != "" }
	switch {
	case m == nil && j.change.Op == OpRemove && slices.ContainsFunc(j.state.PendingEnrollments(), awaited):
		j.v.Steps = append(j.v.Steps, "cancel the pending join of "+name+" and retire its name permanently")
		return nil
	case m == nil && j.change.Op == OpRemove && slices.ContainsFunc(j.state.PendingWitnesses(nil, j.state.Wall), entrant):
		j.v.Steps = append(j.v.Steps, "revoke the permission of "+name+" to join and retire its name permanently")
		return nil
	case m == nil:
		return entry.Errorf(entry.CodeNotFound, "there is no witness named %q", name)
	}
	if j.change.Op == OpDemote && !m.Voter {
		return entry.Errorf(entry.CodeConflict, "witness %q is already a non-voting witness", name)
	}
	if name == leader && before.Voters > 1 {
		j.v.Steps = append(j.v.Steps, "transfer the Raft leadership from "+name+" to another witness")
	}
	if j.change.Op == OpDemote {
		m.Voter = false
		j.step(before, false, "make %s a non-voting witness that keeps a copy of the Raft log", name)
		return nil
	}
	voter := m.Voter
	j.members = slices.DeleteFunc(j.members, func(s Witness) bool { return s.Name == name })
	if !voter {
		j.v.Steps = append(j.v.Steps, "remove the non-voting witness "+name+" and retire its name permanently")
		return nil
	}
	j.step(before, j.change.Op == OpReplace, "remove %s and retire its name permanently", name)
	return nil
}

// replace may be repeated: what is done already is no step any more. The new
// witness comes first, unless it has the address of the old one. An old one that is down goes
// before the new one votes, so that those that run never depend on the new one.
func (j *memberJudge) replace(leader string) error {
	c := j.change
	if c.Name == c.Replacement {
		return entry.Errorf(entry.CodeInvalid, "the new witness needs a name that was never used. "+
			"With the same name, the old witness could return and cast a second Raft vote")
	}
	in, out := j.find(c.Replacement), j.find(c.Name)
	joined := in != nil && in.Voter
	if out == nil && !joined && j.state.WitnessRemovalIndex(c.Name) == 0 {
		return entry.Errorf(entry.CodeNotFound, "there is no witness named %q", c.Name)
	}
	if out != nil && (joined || c.Peer == out.Peer) {
		if err := j.leave(c.Name, leader); err != nil {
			return err
		}
		out = nil
	}
	if !joined {
		if err := j.add(c.Replacement, c.Peer); err != nil {
			return err
		}
		if out != nil && !out.Alive {
			return cmp.Or(j.leave(c.Name, leader), j.promote(c.Replacement))
		}
		if err := j.promote(c.Replacement); err != nil {
			return err
		}
	}
	if out == nil {
		return nil
	}
	return j.leave(c.Name, leader)
}
