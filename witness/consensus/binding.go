package consensus

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/atomicfile"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/health"
)

// A copy of a data directory contains the vote of its witness. If the copy and the original both
// voted, two majorities could exist at once. Three mechanisms prevent that:
//
//  1. The boot record stores identifiers of the machine. A witness that starts with different ones
//     halts until an operator confirms the move.
//  2. A confirmation creates a new binding. Peers store the highest binding of each witness, and
//     refuse all others. The moved witness is treated as rolled back, so it votes only after so
//     many peers have stored its binding that the original cannot be part of any majority.
//  3. If the identifiers are equal, peers still tell processes apart by their start counts, and
//     disconnect the older process. A witness that is displaced twice in this way halts.

const (
	confirmationFile = "confirm-move.json"
	// directoryKey names the path of the data directory among the identifiers. It distinguishes
	// copies on one machine.
	directoryKey = "data directory"
	// displacementWindow is how long a displacement is remembered. A single one is also caused by
	// a memory snapshot that is restored, which must not need an operator.
	displacementWindow = time.Hour
)

var errSuperseded = errors.New("this witness has stopped voting, because it was moved to another machine. " +
	"An operator ran `witnessd confirm-move` on the new machine. Shut this machine down")

// machineIdentity maps the name of an identifier to its values.
type machineIdentity map[string][]string

// changedIdentifiers returns the names of the identifiers which show that current is another
// machine than the recorded one. An identifier has changed if it has no value in common with its
// record. An identifier that only one side has is ignored, because a network interface can appear
// late and permissions can change. However, the machine counts as changed if none of the recorded
// machine identifiers is left.
func (m machineIdentity) changedIdentifiers(current machineIdentity) []string {
	var changed []string
	recorded, common := 0, 0
	for _, name := range slices.Sorted(maps.Keys(m)) {
		values, known := current[name]
		if name != directoryKey {
			recorded++
			if known {
				common++
			}
		}
		if known && !slices.ContainsFunc(m[name], func(v string) bool { return slices.Contains(values, v) }) {
			changed = append(changed, name)
		}
	}
	if recorded > 0 && common == 0 {
		changed = append(changed, "all of them")
	}
	return changed
}

// machineIdentity returns the identifiers of this machine, including the resolved path of the data
// directory. It returns nil if the check for moved or copied witnesses is disabled.
func (o *Options) machineIdentity() (machineIdentity, error) {
	if o.MachineIdentity == nil {
		return nil, nil
	}
	dir, err := filepath.Abs(o.DataDir)
	if err == nil {
		dir, err = filepath.EvalSymlinks(dir)
	}
	identity := machineIdentity{directoryKey: {dir}}
	maps.Copy(identity, o.MachineIdentity())
	return identity, err
}

// binding names the copy of a witness that may vote. It is zero until the first confirmed move.
type binding struct {
	Count uint64 `json:"count"`
	ID    string `json:"id"` // ID distinguishes two copies that were confirmed with the same count.
}

// supersedes reports whether a peer that has stored b must refuse a process with the other binding.
func (b binding) supersedes(other binding) bool { return b != other && b.Count >= other.Count }

// machineRecord is the part of the boot record that binds the vote to a machine.
type machineRecord struct {
	Machine machineIdentity `json:"machine,omitempty"`
	Binding binding         `json:"binding,omitzero"`
	// SupersededBy is the count of a binding that peers prefer to this one, or 0.
	SupersededBy uint64 `json:"superseded_by,omitempty"`
	// DisplacedAt is when peers last preferred another process of this witness to the running one.
	DisplacedAt time.Time `json:"displaced,omitzero"`
	// Duplicated is set when peers have preferred another process twice within displacementWindow.
	Duplicated bool `json:"duplicated,omitempty"`
}

// needsConfirmation returns the reason why the witness must not vote on this machine, if any.
func (r *machineRecord) needsConfirmation(current machineIdentity) (reason string, needed bool) {
	switch changed := r.Machine.changedIdentifiers(current); {
	case r.SupersededBy > 0:
		return "does not vote, because an operator has replaced it with a copy on another machine", true
	case r.Duplicated:
		return "does not vote, because two copies of this witness are running at the same time", true
	case len(changed) > 0:
		return "does not vote, because it was moved or copied. These machine identifiers changed: " +
			strings.Join(changed, ", "), true
	}
	return "", false
}

// confirmation is the content of the file that [ConfirmMove] writes for the witness. It is valid
// for one machine and one binding, so it cannot be used twice or on a further copy.
type confirmation struct {
	Machine machineIdentity `json:"machine"`
	Binding binding         `json:"binding"`
	By      string          `json:"by"`
}

// ConfirmMove confirms that the witness in the data directory is the copy that may vote. by names
// the operator, for the audit log. A halted witness notices the confirmation automatically. Without
// force, ConfirmMove fails if the witness needs no confirmation.
func ConfirmMove(o Options, by string, force bool) error {
	record, err := readExistingBootRecord(o.DataDir)
	if err != nil {
		return err
	}
	current, err := o.machineIdentity()
	if err != nil {
		return err
	}
	if _, needed := record.needsConfirmation(current); !needed && !force {
		return errors.New("nothing was changed, because this witness has not detected a move to another machine. If " +
			"the witness exists on two machines, only one copy may vote. To keep this copy, repeat the command with " +
			"--force and restart the witness. The other copy then loses its vote")
	}
	return writeRequest(o.DataDir, confirmationFile, confirmation{Machine: current, Binding: record.Binding, By: by})
}

// checkMachine halts the witness if it needs an operator's confirmation that it does not have.
// Otherwise it records the current machine and returns true. A valid confirmation creates a new
// binding, and makes the witness compare its log with its peers as after a rollback.
func (n *Node) checkMachine() (mayVote bool, err error) {
	if n.opts.DataDir == "" {
		return true, nil
	}
	current, err := n.opts.machineIdentity()
	if err != nil {
		return false, fmt.Errorf(
			"cannot read the identifiers of this machine. The witness needs them to detect that it was moved or "+
				"copied. Cause: %w", err,
		)
	}
	var given confirmation
	path := filepath.Join(n.opts.DataDir, confirmationFile)
	found, err := readJSON(path, &given)
	if err != nil {
		return false, fmt.Errorf("cannot read the file that confirms the move of this witness. "+
			"Run `witnessd confirm-move` again. Cause: %w", err)
	}
	last := n.stores.logEndBestEffort().Index
	n.guard.mu.Lock()
	defer n.guard.mu.Unlock()
	record := n.guard.record
	confirmed := found && given.Binding == record.Binding && len(given.Machine.changedIdentifiers(current)) == 0
	reason, needed := record.needsConfirmation(current)
	switch {
	case confirmed:
		next := binding{Count: max(record.Binding.Count, record.SupersededBy) + 1, ID: randomHex()}
		record.machineRecord = machineRecord{Machine: current, Binding: next}
		// The original may have voted and stored entries after the copy was made. Clearing resolved
		// makes what the peers have observed of earlier processes count again.
		n.guard.resolved = false
		record.startRollback(&rollback{
			FoundIndex: last,
			Moved:      true,
			Evidence:   "confirmed by " + textutil.OrUnnamedUser(given.By),
		})
	case needed:
		n.halt(health.ImpairedMovedOrCopied, reason)
		return false, nil
	case record.Machine == nil:
		record.Machine = current
	default:
		maps.Copy(record.Machine, current)
	}
	return true, errors.Join(record.save(), atomicfile.Remove(path))
}

// awaitMachineConfirmation blocks while the witness is halted, and polls for an operator's
// confirmation of the move. A witness that halted because its state has diverged cannot be
// confirmed, and waits until ctx ends.
func (n *Node) awaitMachineConfirmation(ctx context.Context) error {
	for n.haltReason() != nil {
		if !retry.Sleep(ctx, retryInterval) {
			return ctx.Err()
		}
		if n.guard.isDiverged() {
			continue
		}
		mayVote, err := n.checkMachine()
		if err != nil {
			return err
		}
		if mayVote {
			// Put the witness back into service, which ends the halt.
			n.setOutage(nil, true)
		}
	}
	return nil
}

// checkBindings returns an error if either side of a handshake is a copy that was replaced. If the
// peer presents a higher binding, checkBindings stores it and disconnects the earlier copies.
func (n *Node) checkBindings(remote *handshake) error {
	if remote.Seen != nil && remote.Seen.DiskID == n.id.DiskID {
		if err := n.checkOwnBinding(remote.Seen.Binding); err != nil {
			return err
		}
	}
	raised, err := n.peers.recordBinding(remote.From, remote.DiskID, remote.Binding)
	if raised {
		n.disconnectReplaced(remote.From)
	}
	return err
}

// checkOwnBinding stops this process if the binding that a peer has stored supersedes the own one.
// It saves that fact, so that the next process halts instead of voting.
func (n *Node) checkOwnBinding(preferred binding) error {
	n.guard.mu.Lock()
	defer n.guard.mu.Unlock()
	record := n.guard.record
	if !preferred.supersedes(record.Binding) {
		return nil
	}
	record.SupersededBy = max(record.SupersededBy, preferred.Count)
	reason, _ := record.needsConfirmation(nil)
	n.halt(health.ImpairedMovedOrCopied, reason)
	n.guard.signalFatal(errSuperseded)
	return errors.Join(errSuperseded, record.save())
}

// disconnectReplaced closes the connections of all earlier processes and copies of a witness.
func (n *Node) disconnectReplaced(name string) {
	latest := n.peers.get(name).Seen
	n.transport.disconnectPeers(func(peer *peerCredentials) bool {
		isOlder := peer.startCount <= latest.StartCount && peer.processID != latest.ProcessID
		return peer.name == name && (isOlder || latest.Binding.supersedes(peer.binding))
	})
}

// noteDisplacement records that peers prefer another process to this running one. A second
// displacement within displacementWindow sets Duplicated, which halts the witness at its next
// start. Two copies that are restarted by their supervisors would otherwise displace each other
// forever.
func (n *Node) noteDisplacement() {
	now := n.opts.wall()
	n.guard.mu.Lock()
	defer n.guard.mu.Unlock()
	if n.guard.displaced {
		return // Each peer reports the same displacement.
	}
	n.guard.displaced = true
	record := n.guard.record
	record.Duplicated = now.Sub(record.DisplacedAt).Abs() < displacementWindow
	record.DisplacedAt = now // recordRollback saves the record.
}

// recordBinding stores the binding of a peer if it is higher than the known one, and reports
// whether it did. It returns an error for a binding that the known one supersedes.
func (b *peerTable) recordBinding(name, disk string, claimed binding) (raised bool, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	peer := b.known[name]
	if peer == nil || peer.DiskID != disk || peer.Seen.Binding == claimed {
		return false, nil // recordHandshake handles unknown peers and other disks.
	}
	previous := peer.Seen.Binding
	if previous.supersedes(claimed) {
		return false, fmt.Errorf("witness %q was moved to a new machine, but its old machine is still running. The "+
			"old machine lost its vote when an operator ran `witnessd confirm-move`. Shut the old machine down",
			name)
	}
	peer.Seen.Binding = claimed
	if err := b.saveLocked(); err != nil {
		peer.Seen.Binding = previous // The peer must not vote until its binding would survive a restart.
		return false, err
	}
	return true, nil
}

// latestProcesses returns the latest known process of each peer. Hellos pass them on, so that other
// witnesses can detect two running copies of a peer.
func (b *peerTable) latestProcesses() map[string]lastSeen {
	b.mu.Lock()
	defer b.mu.Unlock()
	out := map[string]lastSeen{}
	for name, p := range b.known {
		if p.DiskID != "" {
			out[name] = lastSeen{
				DiskID:     p.DiskID,
				StartCount: p.Seen.StartCount,
				ProcessID:  p.Seen.ProcessID,
				Binding:    p.Seen.Binding,
			}
		}
	}
	return out
}

// learnProcesses adopts what another witness knows about newer processes of third witnesses. This
// finds two copies that are each connected to a different peer.
func (n *Node) learnProcesses(reported map[string]lastSeen) {
	for name, seen := range reported {
		// An error means that the report is older than what is known, or will be repeated.
		replaced, _ := n.peers.recordBinding(name, seen.DiskID, seen.Binding)
		n.peers.updateIfKnown(name, func(p *peerInfo) {
			sameCopy := p.DiskID == seen.DiskID && p.Seen.Binding == seen.Binding
			// Two copies that were each started once have the same count. All peers pick the same
			// one.
			byStartCount := cmp.Compare(seen.StartCount, p.Seen.StartCount)
			isLater := byStartCount > 0 || byStartCount == 0 && seen.ProcessID > p.Seen.ProcessID
			if sameCopy && isLater {
				p.Seen.StartCount = seen.StartCount
				p.Seen.ProcessID = seen.ProcessID
				replaced = true
			}
		})
		if replaced {
			n.disconnectReplaced(name)
		}
	}
}
