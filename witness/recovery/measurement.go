package recovery

import "time"

// StandbyLag is how far one member is behind its primary, by signs that move on when the member stands still.
type StandbyLag struct {
	Member           string        `json:"member"`
	IneligibleReason string        `json:"ineligible_reason,omitempty"` // why it must not be promoted; it has no lag then
	LagBytes         uint64        `json:"lag_bytes"`
	Lag              time.Duration `json:"lag"`                // the span of writes that it lacks, at most
	Measured         bool          `json:"measured,omitempty"` // false: only the members' own reports are known, and Lag and Sync say nothing
	Sync             bool          `json:"sync,omitempty"`     // no commit is confirmed before it has it
}

// TableStats is what one named table held at one moment.
type TableStats struct {
	Name     string `json:"name"`
	Rows     int64  `json:"rows"`
	Checksum string `json:"checksum,omitempty"`
}

// Measurement is what the synthetic client of one witness saw of one move. All of it is by one monotonic clock.
type Measurement struct {
	Witness    string        `json:"witness"`
	Method     string        `json:"method"`     // in one sentence, for the report
	Resolution time.Duration `json:"resolution"` // between two attempts

	RecoveryTime time.Duration `json:"recovery_time"` // from the last write that was confirmed to the first of those that followed without a gap
	Phases       []Phase       `json:"phases,omitempty"`
	// Caveat says why RecoveryTime is only a lower bound for applications. It is empty otherwise.
	Caveat string `json:"caveat,omitempty"`

	Loss *Loss `json:"loss,omitempty"` // nil if the client writes nothing
}

// Phase is one moment of a switchover or failover: failure suspected, decided, fenced, promoted, writable, clients
// resumed, DNS updated or DNS caches expired.
type Phase struct {
	Name string        `json:"name"`
	At   time.Duration `json:"at"` // since the last write that was confirmed; negative before it
}

// Loss is the recovery point: the last transaction that survived against the last that was confirmed.
type Loss struct {
	Confirmed    int64         `json:"confirmed"` // their numbers
	Survived     int64         `json:"survived"`
	Transactions int64         `json:"transactions"`       // confirmed, and gone
	InDoubt      int64         `json:"in_doubt,omitempty"` // whose answer never came: they count as neither
	Time         time.Duration `json:"time"`               // the span of writes that is gone

	// The old primary may have served others after this client last got through: Time is then a lower bound.
	IsLowerBound bool          `json:"at_least,omitempty"`
	UpperBound   time.Duration `json:"at_most,omitempty"` // of such a one: from the write that survived until the old primary was off; 0 = not known

	// Of all clients, and at least: what the old primary wrote after the last confirmation nobody has seen.
	Bytes uint64 `json:"bytes,omitempty"` // of WAL
	XIDs  uint64 `json:"xids,omitempty"`  // transaction ids: each transaction that writes takes one, and so does each savepoint that does
}

// Exceeds reports whether more was lost than an RPO allows. A single lost write has no span.
func (l *Loss) Exceeds(rpo time.Duration) bool {
	return l.Time > rpo || rpo == 0 && l.Transactions > 0
}

// Within reports whether an RPO is proven to be met. A loss between its bounds neither exceeds the
// RPO nor is within it.
func (l *Loss) Within(rpo time.Duration) bool {
	isBounded := !l.IsLowerBound || l.UpperBound > 0 && l.UpperBound <= rpo
	return isBounded && !l.Exceeds(rpo)
}
