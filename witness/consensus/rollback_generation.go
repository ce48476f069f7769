package consensus

import "fmt"

// A changed VM generation ID suggests a restored snapshot, but does not prove one, because some
// machines get a new ID whenever they are powered on. Nothing distinguishes that from a restore.
// Even a peer whose last observation matches the witness's data is no help, because that
// observation can be up to one hello interval old. The witness therefore queries its peers after
// every change of the ID.

// readVMGeneration returns the current VM generation ID, or "" if it is unknown or ignored.
func (o *Options) readVMGeneration() string {
	if o.VMGeneration == nil || o.IgnoreVMGeneration {
		return ""
	}
	return o.VMGeneration()
}

// compareGenerationAtStart compares the VM generation ID with that of the previous start, and saves
// the new ID. If the ID has changed, it records a suspected rollback in the boot record, which
// keeps this witness from voting until it has queried its peers. It must run before the peer port
// responds, or peers would take this witness for one that was not rolled back.
func (n *Node) compareGenerationAtStart() error {
	last, err := n.stores.readLogEnd()
	if err != nil {
		return err
	}
	n.guard.mu.Lock()
	defer n.guard.mu.Unlock()
	record, generation := n.guard.record, n.guard.generation
	pending := record.Rollback != nil && !record.Rollback.Resolved
	switch {
	case n.opts.IgnoreVMGeneration && record.VMGeneration != "":
		if pending && record.Rollback.GenerationOnly {
			n.opts.Log.Warn("the VM generation ID changed, which can mean that the VM was restored from a snapshot. "+
				"This witness ignores the change, because `hardware.ignore_vm_generation_id` is set",
				"reason", record.Rollback.Evidence)
			record.Rollback = nil
		}
		// An ID that cannot be read is not a change. The previous ID is kept for the next start.
	case generation == "" || generation == record.VMGeneration:
		return nil
		// A witness without a log, such as a cloned image at its first start, has neither voted nor
		// acknowledged anything, so it needs no check.
	case record.VMGeneration != "" && last.Index > 0 && !pending:
		// The flag tells peers in handshakes that a rollback was dealt with, which is not yet true
		// of this one.
		n.guard.resolved = false
		record.startRollback(&rollback{
			FoundIndex:     last.Index,
			GenerationOnly: true,
			Evidence:       fmt.Sprintf("its VM generation ID changed from %s to %s", record.VMGeneration, generation),
		})
		n.opts.Log.Error("this witness may have been rolled back to a VM snapshot. "+
			"It will compare its Raft log with the other witnesses before it votes", "reason", record.Rollback.Evidence)
	}
	record.VMGeneration = generation // The new ID and the suspected rollback are saved in one write.
	return record.save()
}

// checkGeneration returns errRolledBack if the VM generation ID has changed while this process was
// running, which means that the machine may have been restored with its memory. The first such call
// also disconnects and stops the node. The next process finds the old ID on disk, and queries its
// peers.
//
// The check must come before each write, not after it. A restored leader must not assign an index
// of its term to a second entry.
func (n *Node) checkGeneration() error {
	if n.guard.generation == "" {
		return nil
	}
	current := n.opts.readVMGeneration()
	hasChanged := current != "" && current != n.guard.generation
	if hasChanged && !n.guard.generationChanged.Swap(true) {
		n.transport.setIsolated(true)
		n.opts.Log.Error("the VM generation ID changed while the witness was running. "+
			"The VM may have been restored from a snapshot, so the witness is stopping",
			"old", n.guard.generation, "new", current)
		n.guard.signalFatal(errRolledBack)
	}
	if n.guard.generationChanged.Load() {
		return errRolledBack
	}
	return nil
}
