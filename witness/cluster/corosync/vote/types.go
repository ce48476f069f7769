package vote

import (
	"fmt"
	"slices"
)

// Vote is the quorum device's answer to a client. The values are those of the qnetd protocol.
type Vote uint8

// These are the possible votes. None is never sent.
const (
	None         Vote = 0
	ACK          Vote = 1 // The client casts the quorum device's votes.
	NACK         Vote = 2 // The client does not cast them.
	AskLater     Vote = 3 // There is no decision yet, and the client asks again.
	WaitForReply Vote = 4 // There is no decision yet, and a VOTE_INFO message will bring it.
	NoChange     Vote = 5 // The previous vote remains valid.
)

// String returns the name that corosync-qnetd-tool prints.
func (v Vote) String() string {
	switch v {
	case ACK:
		return "ACK"
	case NACK:
		return "NACK"
	case AskLater:
		return "Ask later"
	case WaitForReply:
		return "Wait for reply"
	case NoChange:
		return "No change"
	}
	return "Undefined"
}

// Algorithm is a decision algorithm. The values are those of the qnetd protocol.
type Algorithm uint16

// These are the algorithms of corosync-qnetd(8). Test is not supported, because it can make two
// partitions quorate.
const (
	Test       Algorithm = 0
	FFSplit    Algorithm = 1
	TwoNodeLMS Algorithm = 2
	LMS        Algorithm = 3
)

// String returns the name that corosync-qnetd-tool prints.
func (a Algorithm) String() string {
	switch a {
	case Test:
		return "Test"
	case FFSplit:
		return "Fifty-Fifty split"
	case TwoNodeLMS:
		return "2 Node LMS"
	case LMS:
		return "LMS"
	}
	return fmt.Sprintf("Unknown (%d)", uint16(a))
}

// Heuristics is the result of a node's own health checks.
type Heuristics uint8

// These are the heuristics results. Undefined means that the node runs no checks, or has not
// reported a result.
const (
	Undefined Heuristics = 0
	Pass      Heuristics = 1
	Fail      Heuristics = 2
)

// String returns the name that corosync-qnetd-tool prints.
func (h Heuristics) String() string { return [...]string{"Undefined", "Pass", "Fail"}[min(h, 2)] }

// score returns the points that a connected node adds to its partition. A node counts one point,
// plus one if its heuristics pass, or minus one if they fail.
func (h Heuristics) score() int {
	switch h {
	case Pass:
		return 2
	case Fail:
		return 0
	}
	return 1
}

// TieBreaker names the node that decides between equal halves.
type TieBreaker struct {
	Mode uint8  `json:"mode"`           // Mode is TieLowest, TieHighest or TieNode.
	Node uint32 `json:"node,omitempty"` // Node is 0 unless Mode is TieNode.
}

// These are the values of TieBreaker.Mode.
const (
	TieLowest  = 1
	TieHighest = 2
	TieNode    = 3
)

// String returns the description that corosync-qnetd-tool prints.
func (t TieBreaker) String() string {
	switch t.Mode {
	case TieHighest:
		return "Node with highest node ID"
	case TieNode:
		return fmt.Sprintf("Node with node ID %d", t.Node)
	}
	return "Node with lowest node ID"
}

// preferredNode returns the node ID that wins a tie. With TieNode, that is the configured node,
// even if it is not in ids. Otherwise it is the lowest or highest of ids, or 0 if ids is empty.
func (t TieBreaker) preferredNode(ids []uint32) uint32 {
	switch {
	case t.Mode == TieNode:
		return t.Node
	case len(ids) == 0:
		return 0
	case t.Mode == TieHighest:
		return slices.Max(ids)
	}
	return slices.Min(ids)
}

// Ring identifies a corosync membership.
//
// Node is the representative that formed the membership. Two partitions can reach the same Seq, so
// both fields are needed to identify a ring.
type Ring struct {
	Node uint32 `json:"node"`
	Seq  uint64 `json:"seq"`
}

// String returns the ring as corosync prints it, such as 1.5d.
func (r Ring) String() string { return fmt.Sprintf("%d.%x", r.Node, r.Seq) }

// Client is a connected node with the values that it last reported.
type Client struct {
	ID uint32
	// ConfigNodes lists the nodes in corosync.conf. It is empty until the client reports them.
	ConfigNodes []uint32
	// Members lists the nodes in the client's membership. It is empty until the client reports
	// them.
	Members []uint32
	// Ring is the ring of the last membership report, or that of the INIT before the first report.
	Ring       Ring
	Heuristics Heuristics
	KeepActive bool // KeepActive requests keep_active_partition. Only ffsplit uses it.
	// LastVote is the last ACK or NACK that was not transient, or None for a newcomer. Only lms and
	// 2nodelms use it.
	LastVote Vote
	// LostContact is set if the node lost contact with the quorum device when the cluster split.
	// Upstream corosync-qnetd has no such input.
	LostContact bool
}

// Ballot is the input of an algorithm.
type Ballot struct {
	Algorithm  Algorithm
	TieBreaker TieBreaker
	Clients    []Client // Clients holds the connected nodes in order of connection.
	Selected   []uint32 // Selected is the previous selection. Only ffsplit uses it.
}

// Result is the output of an algorithm.
type Result struct {
	// Votes holds the desired vote for each element of Ballot.Clients. It is ACK or NACK,
	// WaitForReply if the memberships do not agree yet, or None if the client has not reported
	// enough.
	Votes []Vote
	// Transient marks each NACK that must not be stored as the client's LastVote.
	Transient []bool
	// Selected holds the nodes of the winning partition in ascending order. It is nil if no
	// partition wins, or if no decision is possible yet.
	Selected []uint32
	// Stable is set if no client is waiting for another one.
	Stable bool
	Steps  []Step
}

// Step is one reason for a result, as shown to operators.
type Step struct {
	Rule   string `json:"rule"`
	Passed bool   `json:"yes"`
	Text   string `json:"text"`
}

func (r *Result) addStep(rule string, passed bool, format string, args ...any) {
	r.Steps = append(r.Steps, Step{Rule: rule, Passed: passed, Text: fmt.Sprintf(format, args...)})
}

// Decide runs the ballot's algorithm. For an unsupported algorithm, all votes are None.
//
// Decide runs inside the state machine, on every witness and at every replay of the log. If a new
// version returned different votes for the same ballot, the states of the witnesses would diverge.
func Decide(b *Ballot) Result {
	r := Result{Votes: make([]Vote, len(b.Clients)), Transient: make([]bool, len(b.Clients))}
	switch b.Algorithm {
	case FFSplit:
		b.decideFFSplit(&r)
	case LMS:
		b.decideLMS(&r)
	case TwoNodeLMS:
		b.decideTwoNodeLMS(&r)
	default:
		r.addStep("vote.algorithm", false, "the qdevice algorithm `%s` is not supported. In corosync.conf, "+
			"set `algorithm` to `ffsplit` or `lms`", b.Algorithm)
	}
	return r
}

// IsSupported reports whether clients may use the algorithm.
func (a Algorithm) IsSupported() bool { return a == FFSplit || a == LMS || a == TwoNodeLMS }

// These reply error codes of the qnetd protocol reject an algorithm or a node list.
const (
	CodeUnsupportedAlgorithm  = 12
	CodeInvalidConfigList     = 18
	CodeInvalidMembershipList = 19
)

// CheckConfig returns the protocol error code for the list of configured nodes that the node id has
// sent, or 0 if the list is valid.
func (a Algorithm) CheckConfig(id uint32, list []uint32) uint16 {
	switch {
	case a == FFSplit && !slices.Contains(list, id):
		return CodeInvalidConfigList
	case a == TwoNodeLMS && len(list) != 2:
		return CodeUnsupportedAlgorithm
	}
	return 0
}

// CheckMembers returns the protocol error code for the membership list that the node id has sent,
// or 0 if the list is valid.
func (a Algorithm) CheckMembers(id uint32, list []uint32) uint16 {
	if a == FFSplit && !slices.Contains(list, id) {
		return CodeInvalidMembershipList
	}
	return 0
}

// ruleContact decides a tie before the tie breaker does: the partition that stayed in contact with
// the quorum device wins. The winner fences the losers, and a site that was just cut off may be cut
// off again.
const ruleContact = "vote.contact"

// lostContactIn returns the IDs of the clients in the given ring that lost contact with the quorum
// device.
func (b *Ballot) lostContactIn(ring Ring) (ids []uint32) {
	for i := range b.Clients {
		if c := &b.Clients[i]; c.Ring == ring && c.LostContact {
			ids = append(ids, c.ID)
		}
	}
	return sortedUnique(ids)
}

// explainLostContact returns the reason why the partition of the given nodes loses a tie.
func explainLostContact(ids []uint32) string {
	subject := "node "
	if len(ids) > 1 {
		subject = "nodes "
	}
	return subject + formatNodeIDs(ids) + " lost contact with the witnesses when the cluster split. " +
		"A tie goes to the partition in which fewer nodes lost contact"
}

// clientIndex returns the index in b.Clients of the node with the given ID, or -1.
func (b *Ballot) clientIndex(id uint32) int {
	return slices.IndexFunc(b.Clients, func(c Client) bool { return c.ID == id })
}

func isSubset(small, big []uint32) bool {
	for _, id := range small {
		if !slices.Contains(big, id) {
			return false
		}
	}
	return true
}

func sortedUnique(ids []uint32) []uint32 {
	out := slices.Clone(ids)
	slices.Sort(out)
	return slices.Compact(out)
}
