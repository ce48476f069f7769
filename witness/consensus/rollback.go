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

// A witness is rolled back when its machine is restored from a snapshot, or when an old copy of its
// data directory is put back. It has then forgotten entries that it acknowledged, and votes that it
// cast. Together with a witness that was down, it could form a majority that lacks committed
// entries. There are two ways to detect a rollback before the witness votes:
//
//   - The peers know how often the witness was started, and which entry it had applied. They report
//     both in the handshake of every connection, including those that request its vote.
//   - The generation ID of the virtual machine has changed. See rollback_generation.go.
//
// There is no other evidence, so a loss that affects all witnesses cannot be detected from their
// data.
//
// A rolled-back witness queries its peers (rollback_inquiry.go). After that, it only votes for a
// candidate, or becomes one, if the candidate's log is as up to date as theirs were
// (rollback_vote.go).

// bootRecordFile is the name of the file that holds the bootRecord.
const bootRecordFile = "memory.json"

// bootRecord is what a witness saves about its own starts, rollbacks, moves and crashes.
type bootRecord struct {
	// StartCount is how often a witness was started from this directory.
	StartCount   uint64 `json:"starts"`
	VMGeneration string `json:"generation,omitempty"`
	// VoteFloor is the log position that a candidate must have reached to get this witness's vote.
	// See voteGate.
	VoteFloor position `json:"floor,omitzero"`
	// CommitIndex is the index up to which the log was known to be committed at the last graceful
	// shutdown.
	CommitIndex uint64 `json:"confirmed,omitempty"`
	// Rollback is set from the detection of a rollback until that rollback is reported in the Raft
	// log.
	Rollback *rollback `json:"rollback,omitempty"`
	// UnreportedRollbacks are earlier rollbacks with a possible loss that are not in the Raft log
	// yet.
	UnreportedRollbacks []*rollback `json:"untold,omitempty"`

	// DivergenceReason says why the state of this witness is known to be wrong. It never serves
	// again.
	DivergenceReason string `json:"diverged,omitempty"`

	machineRecord
	crashRecord

	path      string
	processID string // processID is a random ID of this process. It is not saved.
}

// rollback describes one detected or suspected rollback.
type rollback struct {
	// ExpectedIndex is the last entry that the witness had before, as far as its peers know.
	ExpectedIndex uint64 `json:"had,omitempty"`
	// FoundIndex is the last entry in its log when the rollback was detected.
	FoundIndex uint64 `json:"has"`
	Evidence   string `json:"sign"` // Evidence describes how the rollback was detected.
	// GenerationOnly is set if a changed VM generation ID is the only evidence.
	GenerationOnly bool `json:"doubt,omitempty"`
	// Moved is set if the cause is a move to this machine that an operator has confirmed.
	Moved bool `json:"moved,omitempty"`
	// TooFewReliablePeers is set if too many of the queried peers were rolled back themselves to
	// rule out a loss.
	TooFewReliablePeers bool `json:"blind,omitempty"`
	// Resolved is set once the witness has queried its peers and may vote again.
	Resolved bool `json:"settled,omitempty"`
	// FirstLostIndex is the first of the committed entries up to ExpectedIndex that are lost, or 0.
	FirstLostIndex uint64 `json:"lost,omitempty"`
	// SavedEntriesFile is the file with the lost entries. It is set if the other witnesses were
	// rolled back, and not this one.
	SavedEntriesFile string `json:"kept,omitempty"`
}

// position identifies a log entry, usually the last one of a log.
type position struct {
	Term  uint64 `json:"term"`
	Index uint64 `json:"index"`
}

// compare returns -1, 0 or +1 if p is less, equally or more up to date than q. As in Raft, the term
// decides first, and then the index (Raft thesis 3.6.1).
func (p position) compare(q position) int {
	if p.Term != q.Term {
		return cmp.Compare(p.Term, q.Term)
	}
	return cmp.Compare(p.Index, q.Index)
}

// lastSeen is what a peer has last observed of a witness. The peer sends it to that witness, which
// compares it with its own data to detect a rollback.
type lastSeen struct {
	StartCount uint64 `json:"starts,omitempty"`
	ProcessID  string `json:"run,omitempty"`
	// Index is an entry that the witness had applied, so its log contained that entry.
	Index uint64 `json:"index,omitempty"`
	// DiskID is the disk that the observation is about. It is only set in messages.
	DiskID string `json:"disk,omitempty"`

	// Binding is the highest binding that was observed. A binding names the copy of a witness that
	// may vote, and increases with each confirmed move to another machine.
	Binding binding `json:"binding,omitzero"`
}

// openBootRecord loads or creates the boot record, increments its start count, and saves it.
func openBootRecord(o *Options) (*bootRecord, error) {
	record := &bootRecord{processID: randomHex()}
	if o.DataDir == "" {
		return record, nil
	}
	record.path = filepath.Join(o.DataDir, bootRecordFile)
	raw, err := os.ReadFile(record.path)
	if err == nil {
		err = json.Unmarshal(raw, record)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("cannot read %s, which records how often this witness has started. "+
			"If the disk is healthy, delete the file. Cause: %w", record.path, err)
	}
	// The count must be on disk before any peer learns of this start. Otherwise a crash at this
	// point would look like a rollback.
	record.StartCount++
	return record, record.save()
}

// readExistingBootRecord reads the boot record for a command that an operator runs.
func readExistingBootRecord(dataDir string) (*bootRecord, error) {
	m := new(bootRecord)
	found, err := readJSON(filepath.Join(dataDir, bootRecordFile), m)
	if err == nil && !found {
		err = fmt.Errorf("nothing was changed, because the data directory %s has never been used by a witness. "+
			"Check that --config names the right configuration file", dataDir)
	}
	return m, err
}

// save writes the record to disk. It does nothing if the node has no data directory.
func (m *bootRecord) save() error {
	if m.path == "" {
		return nil
	}
	return writeJSON(m.path, m)
}

// startRollback makes r the current rollback. If the previous one may have lost entries, it is kept
// in UnreportedRollbacks, so that the loss is still reported.
func (m *bootRecord) startRollback(r *rollback) {
	if old := m.Rollback; old != nil && (old.FirstLostIndex > 0 || old.TooFewReliablePeers) {
		m.UnreportedRollbacks = append(m.UnreportedRollbacks, old)
	}
	m.Rollback = r
}

// resetBootRecord empties the boot record after a restore or a recovery, because the log and the
// witnesses that it describes are gone.
func resetBootRecord(dir string) error {
	return writeJSON(filepath.Join(dir, bootRecordFile), bootRecord{})
}

// checkConsistentWith returns an error if a peer's observation shows that this witness was rolled
// back. It compares the observation with the boot record, and with last, the index at the end of
// the local log. The error describes the evidence.
func (s *lastSeen) checkConsistentWith(record *bootRecord, last uint64) error {
	switch {
	case s.Index > last:
		return fmt.Errorf("the end of its Raft log went back from entry %d to entry %d", s.Index, last)
	// Another process was seen with this start count or a higher one, so this start is not the
	// first to use the count. This detects a rollback even if no entry was written since the copy
	// was made.
	case s.ProcessID != record.processID && s.StartCount >= record.StartCount:
		return fmt.Errorf(
			"its start counter went back from %d (as seen by another witness) to %d",
			s.StartCount, record.StartCount-1,
		)
	}
	return nil
}

// peerReport is a witness's response to the inquiry of a witness that may have been rolled back.
type peerReport struct {
	Term uint64   `json:"term"`
	Last position `json:"last"`
	// RolledBack is set if the responder has an unresolved rollback itself.
	RolledBack bool `json:"back,omitempty"`
	// HadQuorum is set if the responder had contact with a quorum when it last heard from the
	// requester.
	HadQuorum bool `json:"present,omitempty"`
	// Seen is what the responder has last observed of the requester.
	Seen lastSeen `json:"seen"`
	// Voters maps the voters in the responder's configuration to their addresses.
	Voters map[string]string `json:"voters"`
}

// rollbackInquiry holds the reports that a witness has collected from its peers, and its own
// report. Its methods do no I/O.
type rollbackInquiry struct {
	self    string
	own     peerReport
	answers map[string]peerReport
}

// mostUpToDateReport returns the report with the most up-to-date log, which may be the own report.
func (q *rollbackInquiry) mostUpToDateReport() peerReport {
	best := q.own
	for _, name := range slices.Sorted(maps.Keys(q.answers)) {
		if report := q.answers[name]; report.Last.compare(best.Last) > 0 {
			best = report
		}
	}
	return best
}

// checkComplete returns nil if enough peers have responded for a rolled-back witness to vote again.
// Otherwise the error names the voters that it is waiting for.
//
// Every commit and every election involved a majority, and only this witness has forgotten its
// part. A majority of the voters that excludes all rolled-back witnesses therefore knows all
// commits and elections. If too many were rolled back for that, all voters must respond. There is
// nothing more to learn then. Waiting longer would block the witnesses forever, even after a mere
// power cut of machines that get a new VM generation ID at each start.
func (q *rollbackInquiry) checkComplete() error {
	if missing, enough, _ := q.countReports(); !enough && len(missing) > 0 {
		return errors.New(
			"it is waiting for " + strings.Join(missing, " and ") + " to report how far the Raft log has advanced",
		)
	}
	return nil
}

// hasTooFewReliablePeers reports whether the most up-to-date reported log may still lack committed
// entries. That is so if too few peers without a rollback have responded, and none of them had a
// quorum when it last heard from this witness.
func (q *rollbackInquiry) hasTooFewReliablePeers() bool {
	_, enough, hadQuorum := q.countReports()
	return !enough && !hadQuorum
}

// countReports evaluates the reports of the other voters, using the configuration of the most
// up-to-date report. missing lists the voters that have not responded. enough is true if the
// responders that were not rolled back are a majority of the voters, or are all other voters.
// hadQuorum is true if one of those had a quorum when it last heard from this witness.
func (q *rollbackInquiry) countReports() (missing []string, enough, hadQuorum bool) {
	voters, reliable := q.mostUpToDateReport().Voters, 0
	for _, name := range slices.Sorted(maps.Keys(voters)) {
		switch report, answered := q.answers[name]; {
		case name == q.self:
		case !answered:
			missing = append(missing, name)
		case !report.RolledBack:
			reliable++
			hadQuorum = hadQuorum || report.HadQuorum
		}
	}
	// With two voters, the other one is enough, because it was part of every majority.
	return missing, reliable > 0 && reliable >= min(len(voters)/2+1, len(voters)-1), hadQuorum
}
