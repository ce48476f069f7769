package consensus

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/internal/atomicfile"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
)

// An entry that makes the state machine panic stops every witness, again at each restart. An
// operator can have it replaced by [entry.Skipped].
//
// That is safe only if no witness has ever applied the entry. Then no client was told its result or
// that of any later entry, and no action was started because of them, so skipping it is the same as
// refusing its proposal. A witness therefore replaces an entry only after every other witness has
// stopped, has the same request, and has shown that it never applied the entry.

const (
	skipRequestFile = "skip-entry.json"
	methodSkip      = "node.skip"
)

var errSkipRequested = errors.New("this witness is stopping, because an operator asked to skip a Raft log entry. " +
	"The request is processed at startup, so start the witness again")

// SkipRequest asks to skip the Raft log entry with this index and term.
type SkipRequest struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
	// LostWitnesses names witnesses that are permanently lost. The operator vouches for them, so
	// their agreement is not required.
	LostWitnesses []string `json:"without,omitempty"`
}

func (r *SkipRequest) position() position { return position{Term: r.Term, Index: r.Index} }

// crashRecord is the part of the boot record that shows which entries were never applied.
type crashRecord struct {
	// Version is the version of the program at the last start. Entries after VersionFrom reached
	// this witness under that version, so no other version can have applied them here.
	Version     string `json:"version,omitempty"`
	VersionFrom uint64 `json:"version_from,omitempty"`
	// Crashed is the entry at which the state machine panicked, until it has got past that entry.
	Crashed *crash `json:"crashed,omitempty"`
	// Skipped lists the entries that all witnesses have agreed to replace.
	Skipped []position `json:"skipped,omitempty"`
}

// crash records a panic of the state machine. NeverApplied is set if this witness had certainly
// never applied the entry when it crashed.
type crash struct {
	Entry        position `json:"entry"`
	Version      string   `json:"version"`
	NeverApplied bool     `json:"never_applied"`
}

// checkNeverApplied returns an error if this witness may have applied the entry at the given
// position. applied is the highest index that it is known to have applied. An entry that arrived
// under another version counts as possibly applied, unless a recorded crash proves otherwise.
func (r *crashRecord) checkNeverApplied(at position, applied uint64) error {
	provenByCrash := r.Crashed != nil && r.Crashed.Entry == at && r.Crashed.NeverApplied
	switch {
	case applied >= at.Index:
		//nolint:staticcheck // The message starts with a proper name.
		return fmt.Errorf("Raft log entry %d cannot be skipped, because this witness has already applied it", at.Index)
	case at.Index <= r.VersionFrom && !provenByCrash:
		//nolint:staticcheck // The message starts with a proper name.
		return fmt.Errorf("Raft log entry %d cannot be skipped. This witness may have applied the entry before its "+
			"Quorate version was changed. A skip could then leave the witnesses with different data. Reinstall the "+
			"previous Quorate version instead",
			at.Index)
	}
	return nil
}

// RequestSkip writes a request to skip a Raft log entry into the data directory of a witness, which
// may be running. It returns an error if the witness crashed at another entry or may have applied
// this one, and does nothing if the entry is already skipped.
func RequestSkip(dataDir string, request SkipRequest) error {
	record, err := readExistingBootRecord(dataDir)
	if err != nil {
		return err
	}
	if slices.Contains(record.Skipped, request.position()) {
		return nil
	}
	if c := record.Crashed; c != nil && c.Entry != request.position() {
		return fmt.Errorf("nothing was changed, because this witness did not crash at the entry that you specified. "+
			"To skip the Raft log entry that caused the crash, use --index %d --term %d",
			c.Entry.Index, c.Entry.Term)
	}
	if err := record.checkNeverApplied(request.position(), record.CommitIndex); err != nil {
		return err
	}
	return writeRequest(dataDir, skipRequestFile, request)
}

// HasCrashed reports whether the witness in the data directory has crashed at a Raft log entry and
// has not got past it. `witnessd skip-entry` requires --force on a witness that has not crashed.
func HasCrashed(dataDir string) (bool, error) {
	record, err := readExistingBootRecord(dataDir)
	if err != nil {
		return false, err
	}
	return record.Crashed != nil, nil
}

// CancelSkip withdraws a request that the witnesses have not agreed on yet.
func CancelSkip(dataDir string) error {
	return atomicfile.Remove(filepath.Join(dataDir, skipRequestFile))
}

// skipRequest returns the operator's request, or nil.
func (n *Node) skipRequest() (*SkipRequest, error) {
	if n.opts.DataDir == "" {
		return nil, nil
	}
	request := new(SkipRequest)
	found, err := readJSON(filepath.Join(n.opts.DataDir, skipRequestFile), request)
	if err != nil || !found {
		return nil, err
	}
	return request, nil
}

// crashAt records that the state machine has panicked at an entry, and stops the process.
func (n *Node) crashAt(logEntry *raft.Log, cause any) {
	at := position{Term: logEntry.Term, Index: logEntry.Index}
	n.guard.mu.Lock()
	record := n.guard.record
	skipErr := record.checkNeverApplied(at, n.stores.log.commitIndex.Load())
	record.Crashed = &crash{Entry: at, Version: record.Version, NeverApplied: skipErr == nil}
	err := record.save()
	n.guard.mu.Unlock()
	if err != nil {
		n.opts.Log.Error("this witness cannot save the details of its crash, so `witnessd skip-entry` may not work. "+
			"Make sure that the data directory is writable and has free space, then restart witnessd", "err", err)
	}
	next := fmt.Sprintf("If only this witness stops, upgrade or replace it. If every witness stops at this entry, "+
		"run `witnessd skip-entry --index %d --term %d` on each of them (on an appliance, use the file "+
		"skip-entry.yaml)", logEntry.Index, logEntry.Term)
	if skipErr != nil {
		next = "Do not run `witnessd skip-entry`. " + skipErr.Error()
	}
	message := fmt.Sprintf("this witness is stopping, because it cannot apply Raft log entry %d (term %d). The "+
		"entry's type is `%s`. Cause: %v\n"+
		"%s. See docs/guides/replace-witness.md",
		logEntry.Index, logEntry.Term, skippedCommand(logEntry).Kind, cause, next)
	n.opts.Log.Error(message)
	n.opts.crash(message)
}

// forgetCrash drops the record of a crash once the state machine has got past the entry at which an
// earlier process crashed (n.crashedAt, or 0). applied is the index of the new state. It must be
// called before that state is published, because the record would otherwise still claim that the
// entry was never applied.
func (n *Node) forgetCrash(applied uint64) {
	if at := n.crashedAt.Load(); at == 0 || applied < at {
		return
	}
	n.crashedAt.Store(0)
	n.guard.mu.Lock()
	defer n.guard.mu.Unlock()
	n.guard.record.Crashed = nil
	n.guard.record.CommitIndex = applied
	if err := n.guard.record.save(); err != nil {
		n.opts.Log.Error("this witness has recovered from an earlier crash, but cannot remove the crash record. "+
			"Check the disk", "err", err)
	}
}

// skipStatus is what a witness reports about an entry that is to be skipped.
type skipStatus struct {
	// Agreed is set if the witness has seen that all witnesses are ready.
	Agreed  bool `json:"agreed,omitempty"`
	Applied bool `json:"applied,omitempty"` // Applied is set if the witness has applied the original entry.
	// Ready is set if the witness has the request, and has not started Raft.
	Ready   bool `json:"ready,omitempty"`
	Crashed bool `json:"crashed,omitempty"` // Crashed is set if the witness has crashed at the entry.

	Version string `json:"version"` // Version is the version that crashed, or else the running version.
}

// skipStatusOf returns the status of this witness for the entry at the given position.
func (n *Node) skipStatusOf(at position) skipStatus {
	n.guard.mu.Lock()
	defer n.guard.mu.Unlock()
	record := n.guard.record
	status := skipStatus{
		Agreed:  slices.Contains(record.Skipped, at),
		Ready:   n.guard.skipping == at,
		Version: record.Version,
	}
	status.Applied = !status.Agreed && n.stores.log.commitIndex.Load() >= at.Index
	if c := record.Crashed; c != nil && c.Entry == at {
		status.Crashed = true
		status.Version = c.Version
	}
	return status
}

// handleSkipStatus reports this witness's skipStatus for the requested entry to a peer.
func (n *Node) handleSkipStatus(_ context.Context, _ string, req []byte) ([]byte, error) {
	var at position
	if err := json.Unmarshal(req, &at); err != nil {
		return nil, &entry.Error{
			Code: entry.CodeInvalid,
			Msg:  "another witness sent a malformed Raft log position (index and term)",
		}
	}
	return json.Marshal(n.skipStatusOf(at))
}

// evaluateSkip returns the witnesses that are not ready to skip an entry. It returns an error if
// the entry must not be skipped, because a witness has or may have applied it. The entry may be
// skipped if both results are nil, which is also the case if one witness has already seen the
// agreement. A witness that has not responded has the zero status.
func evaluateSkip(statuses map[string]skipStatus) (missing []string, err error) {
	crashedVersions := map[string]bool{}
	for _, status := range statuses {
		if status.Agreed {
			return nil, nil
		}
		if status.Crashed {
			crashedVersions[status.Version] = true
		}
	}
	names := slices.Sorted(maps.Keys(statuses))
	for _, name := range names {
		if statuses[name].Applied {
			return nil, fmt.Errorf("witness %s has already applied the entry, so the entry cannot be skipped. "+
				"Upgrade or replace the witnesses that crash", name)
		}
		if !statuses[name].Ready {
			missing = append(missing, name)
		}
	}
	if len(missing) > 0 {
		return missing, nil
	}
	for _, name := range names {
		// The state machine is deterministic, so a version that crashes at the entry cannot have
		// applied it anywhere. Another version may have, just before a power cut.
		if !crashedVersions[statuses[name].Version] {
			return nil, fmt.Errorf("witness %s may have applied the entry, so the entry cannot be skipped. Instead, "+
				"switch the crashing witnesses to the Quorate version that %[1]s runs",
				name)
		}
	}
	return nil, nil
}

// awaitSkipAgreement processes the operator's request to skip an entry, if there is one, before
// Raft starts. The witness stays suspended until all witnesses agree, or the request is rejected or
// withdrawn.
func (n *Node) awaitSkipAgreement(ctx context.Context) error {
	defer n.setSkipping(position{})
	for {
		request, err := n.skipRequest()
		if err != nil {
			return fmt.Errorf("cannot read the request to skip a Raft log entry. Run `witnessd skip-entry` again. "+
				"Cause: %w", err)
		}
		if request == nil {
			n.resume()
			return nil
		}
		missing, refusal := n.pollSkip(ctx, request)
		switch {
		case refusal != nil:
			n.opts.Log.Error(
				"the request from `witnessd skip-entry` was rejected, so the Raft log entry was not skipped",
				"index", request.Index, "err", refusal,
			)
			n.setSkipping(position{})
			err = CancelSkip(n.opts.DataDir)
		case len(missing) == 0:
			err = n.agreeToSkip(request.position())
		default:
			n.suspend(health.ImpairedSkippingEntry,
				fmt.Sprintf("is waiting to skip Raft log entry %d (term %d). It still needs the agreement of %s",
					request.Index, request.Term, strings.Join(missing, " and ")))
			if !retry.Sleep(ctx, retryInterval) {
				err = ctx.Err()
			}
		}
		fatalErr := n.guard.takeFatalError()
		if err != nil {
			return err
		}
		if fatalErr != nil {
			return fatalErr
		}
	}
}

// setSkipping sets the entry that this witness reports as ready to be skipped. The zero position
// means none.
func (n *Node) setSkipping(at position) {
	n.guard.mu.Lock()
	defer n.guard.mu.Unlock()
	n.guard.skipping = at
}

// pollSkip checks that this witness has never applied the entry, and marks it as ready. It then
// requests the status of all other witnesses once, including nonvoters, and returns the result of
// evaluateSkip.
func (n *Node) pollSkip(ctx context.Context, request *SkipRequest) (missing []string, refusal error) {
	at := request.position()
	if n.skipStatusOf(at).Agreed {
		return nil, nil
	}
	n.guard.mu.Lock()
	err := n.guard.record.checkNeverApplied(at, n.stores.log.commitIndex.Load())
	n.guard.mu.Unlock()
	if err != nil {
		return nil, err
	}
	n.setSkipping(at)
	question, _ := json.Marshal(at) // Two numbers always encode.
	statuses := map[string]skipStatus{n.opts.Name: n.skipStatusOf(at)}
	for _, server := range n.raftServers() {
		name := string(server.ID)
		if name == n.opts.Name {
			continue
		}
		var status skipStatus
		call, cancel := context.WithTimeout(ctx, helloInterval)
		raw, err := n.rpcClient.callOrDisconnect(call, name, methodSkip, question)
		cancel()
		// A witness that answers is not lost, whatever the operator has said.
		answered := err == nil && json.Unmarshal(raw, &status) == nil
		if answered || !slices.Contains(request.LostWitnesses, name) {
			statuses[name] = status
		}
	}
	return evaluateSkip(statuses)
}

// agreeToSkip saves the agreement in the boot record, makes the log replace the entry from now on,
// and removes the request.
func (n *Node) agreeToSkip(at position) error {
	n.guard.mu.Lock()
	defer n.guard.mu.Unlock()
	record := n.guard.record
	if !slices.Contains(record.Skipped, at) {
		record.Skipped = append(record.Skipped, at)
	}
	if err := record.save(); err != nil {
		return err
	}
	n.stores.log.setSkippedEntries(record.Skipped)
	n.opts.Log.Warn("all witnesses have agreed to skip a Raft log entry, so it will not be applied",
		"index", at.Index, "term", at.Term)
	return CancelSkip(n.opts.DataDir)
}

// setSkippedEntries sets the entries that GetLog replaces.
func (l *watchedLog) setSkippedEntries(entries []position) {
	l.skipped.Store(new(slices.Clone(entries)))
}

// replaceIfSkipped is applied to every entry that is read. Raft also replicates the result, so a
// witness that does not have the entry yet receives the replacement. The original stays on the
// disk.
func (l *watchedLog) replaceIfSkipped(out *raft.Log) error {
	skipped := l.skipped.Load()
	if skipped == nil || out.Type != raft.LogCommand || !slices.Contains(*skipped, position{out.Term, out.Index}) {
		return nil
	}
	command := skippedCommand(out)
	if command.Kind == command.CommandName() {
		return nil // This witness has received the replacement.
	}
	var err error
	out.Data, err = witness.EncodeCommand(command, readEnvelope(out).Stamp)
	return err
}

// envelopeHead is the part of an entry that every version reads in the same way.
type envelopeHead struct {
	Kind  string      `json:"k"`
	Stamp entry.Stamp `json:"s"`
}

// readEnvelope returns the command name and the stamp of an entry, as far as they can be decoded.
func readEnvelope(l *raft.Log) (head envelopeHead) {
	_ = json.Unmarshal(l.Data, &head) // The entry may be malformed.
	return head
}

// skippedCommand returns the replacement for an entry. It keeps the original's command name, cut to
// 60 characters, and the SHA-256 of its data.
func skippedCommand(l *raft.Log) entry.Skipped {
	return entry.Skipped{
		Kind:   fmt.Sprintf("%.60s", readEnvelope(l).Kind),
		SHA256: fmt.Sprintf("%x", sha256.Sum256(l.Data)),
	}
}
