package consensus

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Somebody restores a machine from a snapshot, or puts an old data directory back. The
// witness has then forgotten entries that it acknowledged, and for whom it voted: with a
// witness that was away it would make a majority that has lost what was confirmed. Three
// signs tell it, before it can give a vote:
//
//   - the others know how often it was started, and which entry it had: they say so in
//     the handshake that opens every connection, also those that ask for its vote;
//   - the generation of the virtual machine is another one, see rollback_generation.go;
//   - nothing else does. What all three witnesses have forgotten, nobody knows.
//
// Such a witness asks the others (rollback_ask.go), and then votes and stands only with
// a log that reaches as far as theirs did (rollback_vote.go).

// bootRecordFile holds what a witness remembers of its own starts.
const bootRecordFile = "memory.json"

// bootRecord is the content of memoryFile.
type bootRecord struct {
	StartCount   uint64   `json:"starts"` // how often this directory was started
	VMGeneration string   `json:"generation,omitempty"`
	VoteFloor    position `json:"floor,omitzero"` // see voteGate
	// CommitIndex is how far the log was known to be confirmed at the last orderly end.
	CommitIndex uint64 `json:"confirmed,omitempty"`
	// Rollback is there from the moment in which this witness knows that it went back until
	// it is written down in the log.
	Rollback *rollback `json:"rollback,omitempty"`
	// UnreportedRollbacks are earlier ones with a loss that the log does not know of yet.
	UnreportedRollbacks []*rollback `json:"untold,omitempty"`

	// DivergenceReason says why the state of this witness is known to be wrong. It never serves again.
	DivergenceReason string `json:"diverged,omitempty"`

	machineRecord
	crashRecord

	path string
	run  string // of this process
}

// rollback says how far a witness went back.
type rollback struct {
	ExpectedIndex       uint64 `json:"had,omitempty"`     // the last entry that it had, as far as others know
	FoundIndex          uint64 `json:"has"`               // the last entry that it was found with
	Evidence            string `json:"sign"`              // by which it was noticed, in words
	GenerationOnly      bool   `json:"doubt,omitempty"`   // the generation is the only sign
	Moved               bool   `json:"moved,omitempty"`   // an operator has confirmed a move to this machine
	TooFewReliablePeers bool   `json:"blind,omitempty"`   // too few of those that it asked were sure of their own memory
	Resolved            bool   `json:"settled,omitempty"` // it has asked, and takes part again
	FirstLostIndex      uint64 `json:"lost,omitempty"`    // first of the confirmed entries up to Had that are lost
	SavedEntriesFile    string `json:"kept,omitempty"`    // file with them: it was the others that went back
}

// position is the end of a log, in the order in which Raft compares them.
//
// The later term wins, and only then the higher index (thesis 3.6.1).
type position struct {
	Term  uint64 `json:"term"`
	Index uint64 `json:"index"`
}

func (p position) compare(q position) int {
	return cmp.Or(cmp.Compare(p.Term, q.Term), cmp.Compare(p.Index, q.Index))
}

// lastSeen is what others have seen of a witness. It tells it so, and compares.
type lastSeen struct {
	StartCount uint64 `json:"starts,omitempty"`
	ProcessID  string `json:"run,omitempty"`   // of the process
	Index      uint64 `json:"index,omitempty"` // an entry that it had applied, so that its log had it
	DiskID     string `json:"disk,omitempty"`  // of which this was seen; only in a handshake

	Binding binding `json:"binding,omitzero"` // the highest that was seen
}

// openBootRecord counts a start.
func openBootRecord(o *Options) (*bootRecord, error) {
	m := &bootRecord{run: randomHex()}
	if o.DataDir == "" {
		return m, nil
	}
	m.path = filepath.Join(o.DataDir, bootRecordFile)
	raw, err := os.ReadFile(m.path)
	if err == nil {
		err = json.Unmarshal(raw, m)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("cannot read %s, which counts the starts of this witness. If the disk is healthy, delete the file. Cause: %w", m.path, err)
	}
	// On the disk before any peer hears of this start, or a crash now would look like a
	// rollback.
	m.StartCount++
	return m, m.save()
}

// readExistingBootRecord reads the boot record for a command that an operator runs.
func readExistingBootRecord(dataDir string) (*bootRecord, error) {
	m := new(bootRecord)
	found, err := readJSON(filepath.Join(dataDir, bootRecordFile), m)
	if err == nil && !found {
		err = fmt.Errorf("nothing was changed, because no witness has run in %s. Check that --config names the right configuration file", dataDir)
	}
	return m, err
}

func (m *bootRecord) save() error {
	if m.path == "" {
		return nil
	}
	return writeJSON(m.path, m)
}

// note begins another rollback, and keeps a loss of which nobody was told yet.
func (m *bootRecord) note(r *rollback) {
	if old := m.Rollback; old != nil && (old.FirstLostIndex > 0 || old.TooFewReliablePeers) {
		m.UnreportedRollbacks = append(m.UnreportedRollbacks, old)
	}
	m.Rollback = r
}

// resetBootRecord is for a new life: all that it says is of a log, and of witnesses, that are gone.
func resetBootRecord(dir string) error {
	return writeJSON(filepath.Join(dir, bootRecordFile), bootRecord{})
}

// contradicts says why a witness that was seen so cannot have the memory m, with a log
// that ends at last; "" if it can.
func (s *lastSeen) contradicts(m *bootRecord, last uint64) string {
	switch {
	case s.Index > last:
		return fmt.Sprintf("this witness previously had entry %d, but its Raft log now ends at entry %d", s.Index, last)
	// Another process was seen with this count or a higher one: this start is not the
	// first to use it. That finds a rollback even if no entry was written since the copy.
	case s.ProcessID != m.run && s.StartCount >= m.StartCount:
		return fmt.Sprintf("this witness was started %d times before, but its data directory has recorded only %d starts", s.StartCount, m.StartCount-1)
	}
	return ""
}

// peerReport is what a witness answers to one that went back.
type peerReport struct {
	Term       uint64            `json:"term"`
	Last       position          `json:"last"`
	RolledBack bool              `json:"back,omitempty"`    // it went back itself
	HadQuorum  bool              `json:"present,omitempty"` // it was in touch with a majority when it last heard the one that asks
	Seen       lastSeen          `json:"seen"`              // of the one that asks
	Voters     map[string]string `json:"voters"`            // name → address, as it knows them
}

// inquiry is what a witness has found out from the others. It is pure.
type inquiry struct {
	self    string
	own     peerReport
	answers map[string]peerReport
}

// furthest returns the answer with the longest log, which may be the own one.
func (q *inquiry) furthest() peerReport {
	best := q.own
	for _, name := range slices.Sorted(maps.Keys(q.answers)) {
		if a := q.answers[name]; a.Last.compare(best.Last) > 0 {
			best = a
		}
	}
	return best
}

// open says what is missing before the witness may take part again, or "".
//
// Whatever was confirmed, and whoever was elected, had a majority. Of that, all but this
// witness remember: so a majority of others, each with a sound memory, has it between
// them. If more than one went back, all have to answer. There is nothing more to learn then:
// to wait on would lock the witnesses for ever, also after a mere power cut of machines that get
// another generation at each start.
func (q *inquiry) open() string {
	if missing, enough, _ := q.count(); !enough && len(missing) > 0 {
		return "it is waiting for " + strings.Join(missing, " and ") + " to report the latest Raft log position"
	}
	return ""
}

// blind says that nobody vouches for the longest log.
func (q *inquiry) blind() bool {
	_, enough, present := q.count()
	return !enough && !present
}

// count returns the voters that have not answered, whether enough with a sound memory have, and
// whether one of those was there all the time.
func (q *inquiry) count() (missing []string, enough, present bool) {
	voters, sound := q.furthest().Voters, 0
	for _, name := range slices.Sorted(maps.Keys(voters)) {
		switch a, answered := q.answers[name]; {
		case name == q.self:
		case !answered:
			missing = append(missing, name)
		case !a.RolledBack:
			sound++
			present = present || a.HadQuorum
		}
	}
	// Of two voters the other one is enough: it was part of every majority.
	return missing, sound > 0 && sound >= min(len(voters)/2+1, len(voters)-1), present
}
