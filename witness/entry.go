package witness

import (
	"encoding/json"
	"time"

	"quorate/witness/kv"
)

// Time is cluster time: how long the witness cluster has been led, summed over
// all leaders. The leader stamps it on every entry: the clock of the state at
// its election plus its own monotonic time since then. It stands still while
// there is no leader and never follows a wall clock, so a stepped clock can
// neither expire a lease nor fence a machine.
type Time = time.Duration

// Entry is one committed log entry as every witness applies it.
type Entry struct {
	Index uint64 // position in the Raft log
	Term  uint64 // Raft term in which it was proposed
	Stamp Stamp
	Cmd   Command
}

// Stamp is what the leader adds to a command when it proposes it.
type Stamp struct {
	Time Time  `json:"t"` // cluster time
	Wall int64 `json:"w"` // Unix milliseconds; for people, never compared
}

// Command is what an entry asks for. The set is closed: see the kinds table.
type Command interface{ kind() string }

type (
	// Bootstrap names the witness cluster; it is the first entry of a log.
	Bootstrap struct {
		ClusterID uint64 `json:"id"`
		Level     int    `json:"level,omitempty"` // of its founders; see Level
	}
	// Txn changes the key space through the etcd API.
	Txn struct {
		Req kv.TxnRequest `json:"req"`
	}
	// LeaseGrant creates a lease. TTL is in seconds.
	LeaseGrant struct {
		ID    int64  `json:"id"`
		TTL   int64  `json:"ttl"`
		Owner string `json:"owner,omitempty"` // see kv.Lease
	}
	// LeaseRevoke ends a lease at a client's wish.
	LeaseRevoke struct {
		ID int64 `json:"id"`
	}
	// LeaseExpire ends leases whose deadline has passed on the leader. It is
	// void when Term is not the term of its entry: only the leader that
	// watched the deadline may expire a lease. Epochs, in the order of IDs, say
	// which incarnation of each lease was watched (kv.Lease.Epoch); a lease
	// that was ended and granted anew under the same id is another one.
	LeaseExpire struct {
		IDs    []int64  `json:"ids"`
		Term   uint64   `json:"term"`
		Epochs []uint64 `json:"epochs,omitempty"`
	}
	// LeaseCheckpoint records how long leases have left that were not renewed for
	// a while, so that a change of leader does not give them their full time
	// again. What it says is void when Term is not the term of its entry, except
	// that marks may be taken back in any term. See docs/consensus.md.
	LeaseCheckpoint struct {
		Rests []LeaseRest `json:"rests"`
		Term  uint64      `json:"term"`
	}
	// Compact drops key history below Rev.
	Compact struct {
		Rev int64 `json:"rev"`
	}
	// Configure replaces the declared configuration. Base is the version that
	// the author saw; zero means "whatever is there". Confirmed has the names of
	// everything that loses something by it while it runs: see State.Losses.
	Configure struct {
		Config    Config   `json:"config"`
		Base      uint64   `json:"base,omitempty"`
		By        string   `json:"by,omitempty"`
		Confirmed []string `json:"confirmed,omitempty"`

		// Last ends an edit that stands for the long lists of Config: see State.ConfigEntries.
		Last *ConfigPart `json:"last,omitempty"`
	}
	// Observe reports edges that a witness saw.
	Observe struct {
		Witness string        `json:"from"`
		Items   []Observation `json:"items"`
	}
	// RequestCmd asks for something on behalf of a person or a program.
	RequestCmd struct {
		Request Request `json:"request"`
	}
	// PlanCmd is a decision together with the intent to carry it out.
	PlanCmd struct {
		Plan Plan `json:"plan"`
	}
	// Finished reports how an action ended.
	Finished struct {
		Action   string          `json:"action"`
		Executor string          `json:"executor"`
		Outcome  Outcome         `json:"outcome"`
		Grade    Grade           `json:"grade,omitempty"`
		Reason   string          `json:"reason"`
		Evidence json.RawMessage `json:"evidence,omitempty"`
		// Paths says which devices did their part in a power-off, and which did not.
		Paths []Observation `json:"paths,omitempty"`
	}
	// QnetdCmd has what clients of one witness said to the quorum device, in
	// the order of each session. It may be proposed again when its fate is not
	// known: messages are numbered, and none counts twice.
	QnetdCmd struct {
		Owner string    `json:"owner"`
		Boot  uint64    `json:"boot"`
		Ops   []QnetdOp `json:"ops"`
	}
	// QnetdExpire ends sessions, and the ACKs of ended ones, that have surely
	// ended for their clients, too. Only the leader that watched the time may say
	// so: it is void when Term is not the term of its entry.
	QnetdExpire struct {
		Items []QnetdRef `json:"items"`
		Term  uint64     `json:"term"`
	}
	// QnetdAlert marks clusters whose quorum device gives no full vote.
	QnetdAlert struct {
		Items []QnetdVoting `json:"items"`
	}
	// RefreshDNS changes no answer, but lets all witnesses sign their zones anew, with
	// a new serial, before the present signatures end.
	RefreshDNS struct{}
	// Touch records that a node asks for nothing but the current position;
	// the leader proposes one after an election so that its term is visible.
	Touch struct {
		// Leaderless is how long nobody led until then, since the first entry of
		// the log; see State.Elapsed. Only a new leader says so.
		Leaderless Time `json:"leaderless,omitempty"`
		// Blackout: no witness ran all the time, so only a wall clock says how long it was.
		Blackout bool `json:"blackout,omitempty"`
	}
)

func (Bootstrap) kind() string       { return "bootstrap" }
func (Txn) kind() string             { return "txn" }
func (LeaseGrant) kind() string      { return "lease-grant" }
func (LeaseRevoke) kind() string     { return "lease-revoke" }
func (LeaseExpire) kind() string     { return "lease-expire" }
func (LeaseCheckpoint) kind() string { return "lease-checkpoint" }
func (Compact) kind() string         { return "compact" }
func (Configure) kind() string       { return "configure" }
func (Observe) kind() string         { return "observe" }
func (RequestCmd) kind() string      { return "request" }
func (PlanCmd) kind() string         { return "plan" }
func (Finished) kind() string        { return "finished" }
func (RefreshDNS) kind() string      { return "refresh-dns" }
func (Touch) kind() string           { return "touch" }
func (QnetdCmd) kind() string        { return "qnetd" }
func (QnetdExpire) kind() string     { return "qnetd-expire" }
func (QnetdAlert) kind() string      { return "qnetd-alert" }

// kinds decodes each kind of command.
var kinds = map[string]func([]byte) (Command, error){
	"bootstrap":        decodeAs[Bootstrap],
	"level":            decodeAs[LevelCmd],
	"attributed":       decodeAs[Attributed],
	"txn":              decodeAs[Txn],
	"lease-grant":      decodeAs[LeaseGrant],
	"lease-revoke":     decodeAs[LeaseRevoke],
	"lease-expire":     decodeAs[LeaseExpire],
	"lease-checkpoint": decodeAs[LeaseCheckpoint],
	"compact":          decodeAs[Compact],
	"configure":        decodeAs[Configure],
	"config-part":      decodeAs[ConfigPart],
	"observe":          decodeAs[Observe],
	"request":          decodeAs[RequestCmd],
	"plan":             decodeAs[PlanCmd],
	"finished":         decodeAs[Finished],
	"approve":          decodeAs[Approve],
	"node-key":         decodeAs[NodeKey],
	"member":           decodeAs[MemberCmd],
	"reborn":           decodeAs[Reborn],
	"data-key":         decodeAs[DataKey],
	"seal-key":         decodeAs[SealKey],
	"reseal":           decodeAs[Reseal],
	"sign-key":         decodeAs[SignKey],
	"audit-checkpoint": decodeAs[Checkpoint],
	"audit-note":       decodeAs[AuditNote],
	"machine-settings": decodeAs[MachineSettings],
	"machine-version":  decodeAs[MachineVersion],
	"forwarded":        decodeAs[Forwarded],
	"authority":        decodeAs[Authority],
	"invite":           decodeAs[Invite],
	"enrol":            decodeAs[Enrol],
	"enrolled":         decodeAs[Enrolled],
	"certificate":      decodeAs[Certificate],
	"refresh-dns":      decodeAs[RefreshDNS],
	"pool-verdict":     decodeAs[PoolVerdict],
	"pool-order":       decodeAs[PoolOrder],
	"prepare-cluster":  decodeAs[PrepareCluster],
	"write-records":    decodeAs[WriteRecords],
	"foreign-plan":     decodeAs[ForeignPlan],
	"foreign-done":     decodeAs[ForeignDone],
	"add-zone-key":     decodeAs[AddZoneKey],
	"move-zone-key":    decodeAs[MoveZoneKey],
	"touch":            decodeAs[Touch],
	"attendance":       decodeAs[Attendance],
	"writes-seen":      decodeAs[WritesSeen],
	"qnetd":            decodeAs[QnetdCmd],
	"qnetd-expire":     decodeAs[QnetdExpire],
	"qnetd-alert":      decodeAs[QnetdAlert],
	"set-principal":    decodeAs[SetPrincipal],
	"drop-principal":   decodeAs[DropPrincipal],
	"add-token":        decodeAs[AddToken],
	"drop-token":       decodeAs[DropToken],
	"set-glass":        decodeAs[SetGlass],
	"use-glass":        decodeAs[UseGlass],
	"review-access":    decodeAs[ReviewAccess],
	"close-cluster":    decodeAs[CloseCluster],
	"access-report":    decodeAs[AccessReport],
}

func decodeAs[C Command](raw []byte) (Command, error) {
	var c C
	err := json.Unmarshal(raw, &c)
	return c, err
}

// Kind returns the name under which a command stands in the log.
func Kind(c Command) string { return c.kind() }

// Result is what applying an entry answers to whoever proposed it. It travels
// from the leader to a forwarding follower, so it is plain data.
type Result struct {
	Index    uint64        `json:"index"`
	Revision int64         `json:"rev,omitempty"` // key space revision after it
	Txn      *kv.TxnResult `json:"txn,omitempty"`
	ID       uint64        `json:"id,omitempty"`    // of the request or plan that it made
	Qnetd    []QnetdReply  `json:"qnetd,omitempty"` // for each message of a QnetdCmd
	Err      *Error        `json:"err,omitempty"`
}
