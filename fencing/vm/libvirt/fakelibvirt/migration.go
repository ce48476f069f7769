package fakelibvirt

// Phase is a step of a live migration.
type Phase int

// These are the phases, in their order.
const (
	// Begun means that only the client knows of the migration.
	Begun Phase = iota
	// Prepared means that the target has a paused QEMU process without the VM's memory.
	Prepared
	// Transferred means that the source is paused, and that the target has all memory. The target
	// no longer needs the source.
	Transferred
	// Finished means that the VM runs on the target.
	Finished
	// Confirmed means that the QEMU process of the source has ended.
	Confirmed
)

var phaseNames = [...]string{"begun", "prepared", "transferred", "finished", "confirmed"}

// String returns the name of the phase.
func (p Phase) String() string { return phaseNames[p] }

// Migration is a live migration that advances only when a test advances it.
type Migration struct {
	// Persistent defines the VM on the target, and undefines it on the source.
	Persistent bool

	from, to       *Host
	source, target *process
	phase          Phase
	failed         bool
}

// BeginMigration begins to move the VM to another hypervisor. The migration fails unless the VM is
// running.
func (h *Host) BeginMigration(to *Host) *Migration {
	m := &Migration{from: h, to: to}
	h.applyEvent("begin a migration to "+to.Name, func() {
		m.source = h.process
		m.failed = !h.isRunning()
	})
	return m
}

// AdvanceTo executes all phases up to the given one. If a QEMU process that a phase needs has ended,
// the migration fails, and the VM continues on the source if it still can.
func (m *Migration) AdvanceTo(phase Phase) {
	m.from.cluster.mu.Lock()
	defer m.from.cluster.mu.Unlock()
	for m.phase < phase && !m.failed {
		m.phase++
		if m.failed = !m.executePhase(); !m.failed {
			m.from.recordEvent("migration " + m.phase.String())
			continue
		}
		m.from.recordEvent("migration failed")
		m.to.endProcess(m.target, reasonFailed)
		if m.phase == Finished {
			m.source.state = stateRunning
		}
	}
}

// executePhase executes the current phase, and reports whether that was possible.
func (m *Migration) executePhase() bool {
	switch m.phase {
	case Prepared:
		if m.to.process != nil || m.to.isLocked() {
			return false
		}
		m.target = &process{state: statePaused}
		m.to.process = m.target
	case Transferred:
		if m.from.process != m.source || m.to.process != m.target {
			return false
		}
		m.source.state = statePaused
		m.target.memory = m.to.cluster.addWriter(m.source.memory.bootedAt)
	case Finished:
		if m.to.process != m.target {
			return false
		}
		m.target.state = stateRunning
		m.to.defined = m.to.defined || m.Persistent
	case Confirmed:
		m.from.endProcess(m.source, reasonMigrated)
		m.from.defined = m.from.image != nil || (m.from.defined && !m.Persistent)
	}
	return true
}
