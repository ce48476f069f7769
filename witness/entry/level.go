package entry

import "fmt"

// Level is the highest feature level that this version knows. It rises by one in
// each release that brings a new kind of entry, a new field of an entry or of the
// configuration, or another way to apply one.
//
// Versions next to each other run together: the state has a level of its own, and
// nothing above it gets into the log. The leader raises it, by an entry, when all
// witnesses know the next one. What an older witness would not understand, or
// would apply in another way, is therefore never asked of it.
//
//	1  version 0.1.0
//	2  identity, access, audit, durations
const Level = 2

// RoomLevel is the feature level from which on clusters have room and budgets of their own, and leases have owners.
const RoomLevel = 2

// DurationLevel is the feature level from which on time without a leader counts
// into what reports say.
const DurationLevel = 2

// PowerLevel is the feature level from which on readings are compared with life.
const PowerLevel = 2

// PatroniLevel is the feature level from which on Patroni's own rules decide what names
// answer, and a race that nobody wins is an event.
const PatroniLevel = 2

// ConfirmLevel is the feature level from which on a confirmation waits for the leader's
// plan, as other orders do: the host may be on again when a majority comes back.
const ConfirmLevel = 2

// OrderLevel is the feature level from which on orders have a deadline, can be taken back, and have keys of their principal's own.
const OrderLevel = 2

// EvidenceLevel is the feature level from which a primary can be replaced without a confirmed power-off.
const EvidenceLevel = 2

// MustKnow stops a witness that was replaced by an older version.
func MustKnow(level int) {
	if level > Level {
		panic(fmt.Sprintf("witness: the log uses feature level %d, this version knows %d: start the newer version of Quorate again", level, Level))
	}
}

// Bootstrap names the witness cluster; it is the first entry of a log.
type Bootstrap struct {
	ClusterID uint64 `json:"id"`
	Level     int    `json:"level,omitempty"` // of its founders; see Level
}

func (Bootstrap) CommandName() string { return "bootstrap" }

// LevelCmd raises the feature level of the state. Only a leader proposes it,
// after every witness has said that it knows that level.
type LevelCmd struct {
	Level int `json:"level"`
}

func (LevelCmd) CommandName() string { return "level" }

func (tx *Tx) raiseLevel(c LevelCmd) {
	if c.Level <= tx.State.Level {
		return
	}
	MustKnow(c.Level)
	before := tx.State.Level
	tx.State.Level = c.Level
	if before < ChainLevel && c.Level >= ChainLevel {
		tx.StartChain()
		tx.State.DNSIndex = tx.Entry.Index // it changes what names answer: see package view
	}
	tx.Event(Event{Kind: "level", Text: fmt.Sprintf("all witnesses know feature level %d, which is in use from here on; none of them can go back to a version before it", c.Level)})
}

func (tx *Tx) bootstrap(c Bootstrap) {
	if tx.State.ClusterID != 0 {
		return
	}
	MustKnow(c.Level)
	tx.State.ClusterID, tx.State.Level = c.ClusterID, c.Level
	if c.Level >= ChainLevel {
		tx.StartChain()
	}
	tx.Event(Event{Kind: "bootstrap", Text: fmt.Sprintf("witness cluster %016x is born", c.ClusterID)})
}

// Commands are those about the log itself.
var Commands = []Row[*Tx]{
	On(0, (*Tx).bootstrap),
	On(0, (*Tx).raiseLevel),
	On(0, (*Tx).touch),
	On(0, (*Tx).skipped),
}
