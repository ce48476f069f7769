package consensus

import "fmt"

// Another generation ID is a doubt, no proof: some machines get one whenever they are
// switched on. Nothing tells that from a restore, not even a peer that saw the witness just as
// it remembers itself, since that sighting is up to a hello old. So the witness asks each time.

func (o *Options) generation() string {
	if o.VMGeneration == nil || o.IgnoreVMGeneration {
		return ""
	}
	return o.VMGeneration()
}

// compareGeneration holds the generation of this start against that of the last one. It comes
// before the peer port answers, or this witness would pass for one with a sound memory.
func (n *Node) compareGeneration() error {
	last, err := n.stores.readEnd()
	if err != nil {
		return err
	}
	n.guard.mu.Lock()
	defer n.guard.mu.Unlock()
	m, now := n.guard.record, n.guard.generation
	asks := m.Rollback != nil && !m.Rollback.Resolved
	switch {
	case n.opts.IgnoreVMGeneration && m.VMGeneration != "":
		if asks && m.Rollback.GenerationOnly {
			n.opts.Log.Warn("this witness is skipping the check for a restored VM snapshot. "+
				"Its VM generation ID changed, but `hardware.ignore_vm_generation_id` is set", "sign", m.Rollback.Evidence)
			m.Rollback = nil
		}
	// An ID that cannot be read now is no change, and the last one is kept for the next
	// start.
	case now == "" || now == m.VMGeneration:
		return nil
	// A witness without a log has promised nothing, as the first start of a cloned image.
	case m.VMGeneration != "" && last.Index > 0 && !asks:
		n.guard.settled = false
		m.note(&rollback{FoundIndex: last.Index, GenerationOnly: true, Evidence: fmt.Sprintf("its VM generation ID changed from %s to %s", m.VMGeneration, now)})
		n.opts.Log.Error("this witness may have been rolled back to a VM snapshot. "+
			"It will compare its Raft log with the other witnesses before it votes", "sign", m.Rollback.Evidence)
	}
	m.VMGeneration = now // in one write with the doubt
	return m.save()
}

// checkGeneration ends a witness whose machine was restored with its memory. The next process finds
// the old generation on the disk, and asks. It is called before a write and not after: an old
// leader must not give an index of its term to a second entry.
func (n *Node) checkGeneration() error {
	if n.guard.generation == "" {
		return nil
	}
	if now := n.opts.generation(); now != "" && now != n.guard.generation && !n.guard.stale.Swap(true) {
		n.transport.isolate(true)
		n.opts.Log.Error("the VM generation ID changed while the witness was running. "+
			"The VM may have been restored from a snapshot, so the witness is stopping", "old", n.guard.generation, "new", now)
		n.guard.end(errRolledBack)
	}
	if n.guard.stale.Load() {
		return errRolledBack
	}
	return nil
}
