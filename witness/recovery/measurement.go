package recovery

import "time"

// StandbyLag describes how far one member is behind its primary. It is based on values that keep
// growing if the member stalls.
type StandbyLag struct {
	Member string `json:"member"`
	// IneligibleReason explains why the member must not be promoted, or is "". The lag of an
	// ineligible member is meaningless.
	IneligibleReason string `json:"ineligible_reason,omitempty"`
	LagBytes         uint64 `json:"lag_bytes"`
	// Lag is an upper bound for the period of writes that the member lacks.
	Lag time.Duration `json:"lag"`
	// Measured is false if only the members' own reports are known. Lag and Sync are meaningless
	// then.
	Measured bool `json:"measured,omitempty"`
	// Sync reports that no commit is acknowledged before this member has received it.
	Sync bool `json:"sync,omitempty"`
}

// TableStats is the row count and the checksum of a table at one moment.
type TableStats struct {
	Name     string `json:"name"`
	Rows     int64  `json:"rows"`
	Checksum string `json:"checksum,omitempty"`
}

// Measurement is what the synthetic client of one witness observed during one change of primary.
// All times come from one monotonic clock.
type Measurement struct {
	Witness string `json:"witness"`
	// Transition is the ID of the change in the history of the cluster, or 0 if it has no entry.
	Transition uint64 `json:"transition,omitempty"`
	// Method describes the measurement in one sentence, for the report.
	Method     string        `json:"method"`
	Resolution time.Duration `json:"resolution"` // Resolution is the time between two attempts of the client.

	// RecoveryTime is the time from the last acknowledged write before the outage to the first
	// write of an uninterrupted series after it.
	RecoveryTime time.Duration `json:"recovery_time"`
	Phases       []Phase       `json:"phases,omitempty"`
	// Caveat explains why RecoveryTime is only a lower bound for applications. It is empty
	// otherwise.
	Caveat string `json:"caveat,omitempty"`

	Loss *Loss `json:"loss,omitempty"` // Loss is nil if the client does not write.
}

// Phase is one moment of a switchover or failover: failure suspected, decided, fenced, promoted,
// writable, clients resumed, DNS updated or DNS caches expired.
type Phase struct {
	Name string `json:"name"`
	// At is relative to the last acknowledged write, and negative before that write.
	At time.Duration `json:"at"`
}

// Loss describes the recovery point. It compares the synthetic client's last surviving transaction
// with its last acknowledged one.
type Loss struct {
	// Confirmed and Survived are the sequence numbers of those two transactions.
	Confirmed int64 `json:"confirmed"`
	Survived  int64 `json:"survived"`
	// Transactions counts the transactions that were acknowledged and then lost.
	Transactions int64 `json:"transactions"`
	// InDoubt counts the transactions without a response. They count as neither acknowledged nor
	// lost.
	InDoubt int64         `json:"in_doubt,omitempty"`
	Time    time.Duration `json:"time"` // Time is the period of writes that was lost.

	// IsLowerBound reports that Time is only a lower bound, because the old primary may have served
	// other clients after this client's last successful write.
	IsLowerBound bool `json:"at_least,omitempty"`
	// UpperBound accompanies a lower bound. It is the time from the last surviving write until the
	// old primary was off, or 0 if that is unknown.
	UpperBound time.Duration `json:"at_most,omitempty"`

	// Bytes and XIDs cover the writes of all clients. They are lower bounds, because nothing that
	// the old primary wrote after its last acknowledgment was observed.
	Bytes uint64 `json:"bytes,omitempty"` // Bytes is the amount of lost WAL.
	// XIDs counts the lost transaction IDs. Each transaction or savepoint that writes uses one.
	XIDs uint64 `json:"xids,omitempty"`
}

// Exceeds reports whether more was lost than an RPO allows. A single lost write has a Time of 0, so
// an RPO of 0 is compared with the number of transactions.
func (l *Loss) Exceeds(rpo time.Duration) bool {
	return l.Time > rpo || rpo == 0 && l.Transactions > 0
}

// Within reports whether an RPO is proven to be met. A loss between its bounds neither exceeds the
// RPO nor is within it.
func (l *Loss) Within(rpo time.Duration) bool {
	isBounded := !l.IsLowerBound || l.UpperBound > 0 && l.UpperBound <= rpo
	return isBounded && !l.Exceeds(rpo)
}
