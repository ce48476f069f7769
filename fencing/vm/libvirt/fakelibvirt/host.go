package fakelibvirt

import (
	"net"
	"time"
)

// StopBehavior determines what a destroy does.
type StopBehavior string

// These are the values of [StopBehavior].
const (
	// StopsNormally takes 0.2 s.
	StopsNormally StopBehavior = ""
	// Frozen takes 10.5 s, because QEMU ignores SIGTERM.
	Frozen StopBehavior = "frozen QEMU"
	// StallsAndSucceeds reports success after 80 s, although a write of the VM arrives later.
	// libvirt 9.0 does this if the storage is blocked.
	StallsAndSucceeds StopBehavior = "blocked storage with libvirt 9.0"
	// StallsAndFails reports an error after 42 s, and leaves the VM "in shutdown". libvirt 12.8 does
	// this if the storage is blocked.
	StallsAndFails StopBehavior = "blocked storage with libvirt 12.8"
)

var stopDurations = map[StopBehavior]time.Duration{
	StopsNormally: 200 * time.Millisecond, Frozen: 10500 * time.Millisecond,
	StallsAndSucceeds: 80 * time.Second, StallsAndFails: 42 * time.Second,
}

// Host is one hypervisor. Its methods are the commands of operators, and the failures of the
// hypervisor. A command that the current state does not allow has no effect.
type Host struct {
	Name string
	// Intercept is called before each call is executed, and returns the fault of that call. It may
	// call the methods of any host. It may be nil, and must not be set while a call is in progress.
	Intercept func(Procedure) Fault

	cluster *Cluster
	conns   []net.Conn

	vmName    string
	defined   bool
	autostart bool
	behavior  StopBehavior
	isOld     bool     // isOld is true for libvirt 9.0, and false for libvirt 12.8.
	pending   *writer  // pending is the latest write that has waited for blocked storage.
	process   *process // process is nil while the VM is shut off.
	reason    uint32   // reason is the reason why the VM is shut off.
	image     *writer  // image is nil unless the VM has a managed save image.

	lockedUntil  time.Time // Until lockedUntil, a destroy makes all calls about the VM wait.
	downUntil    time.Time // Until downUntil, the daemon refuses connections.
	silenceUntil time.Time // Until silenceUntil, the network delays all calls.
}

// process is a QEMU process.
type process struct {
	state  uint32
	memory *writer // memory is nil until an incoming migration has transferred all memory.
}

// applyEvent records an event and runs change, with the cluster's lock held.
func (h *Host) applyEvent(text string, change func()) {
	h.cluster.mu.Lock()
	defer h.cluster.mu.Unlock()
	h.recordEvent(text)
	change()
}

// Define makes the VM persistent on this hypervisor.
func (h *Host) Define() { h.applyEvent("define", func() { h.defined = true }) }

// Undefine removes the definition. A running VM becomes transient.
func (h *Host) Undefine() { h.applyEvent("undefine", func() { h.defined = h.image != nil }) }

// Rename changes the name under which this hypervisor knows the UUID.
func (h *Host) Rename(name string) { h.applyEvent("rename", func() { h.vmName = name }) }

// EnableAutostart makes the VM start when the hypervisor boots.
func (h *Host) EnableAutostart() { h.applyEvent("enable autostart", func() { h.autostart = true }) }

// SetStopBehavior determines what the following destroys do. [StallsAndSucceeds] also makes the
// daemon report the version 9.0 from then on.
func (h *Host) SetStopBehavior(behavior StopBehavior) {
	h.applyEvent("stop behavior: "+string(behavior), func() {
		h.behavior = behavior
		h.isOld = h.isOld || behavior == StallsAndSucceeds
	})
}

// UnblockStorage lets a QEMU process exit that [StallsAndFails] has left "in shutdown".
func (h *Host) UnblockStorage() {
	h.applyEvent("unblock the storage", func() {
		if h.process != nil && h.process.state == stateInShutdown {
			h.endProcess(h.process, reasonShutdown)
		}
	})
}

// Start starts the VM. It resumes a managed save image if there is one.
func (h *Host) Start() { h.applyEvent("start", func() { h.startProcess() }) }

// Pause pauses the VM.
func (h *Host) Pause() { h.applyEvent("pause", func() { h.leaveRunningState(statePaused) }) }

// SuspendToRAM suspends the VM from the inside.
func (h *Host) SuspendToRAM() {
	h.applyEvent("suspend to RAM", func() { h.leaveRunningState(stateSuspended) })
}

// ShutDown shuts the VM down from the inside.
func (h *Host) ShutDown() {
	h.applyEvent("shut down", func() {
		if h.isRunning() {
			h.endProcess(h.process, reasonShutdown)
		}
	})
}

// ManagedSave writes the memory of the VM to an image, and ends the QEMU process.
func (h *Host) ManagedSave() {
	h.applyEvent("managed save", func() {
		if h.isRunning() && h.defined && !h.isLocked() {
			h.removeImage()
			h.image = h.cluster.addWriter(h.process.memory.bootedAt)
			h.endProcess(h.process, reasonSaved)
		}
	})
}

// RestartDaemon closes all connections, and refuses new ones for the downtime. The VM keeps running.
func (h *Host) RestartDaemon(downtime time.Duration) {
	h.applyEvent("restart the daemon", func() { h.stopDaemon(downtime) })
}

// Reboot ends the VM together with its hypervisor, which is down for the downtime. The hypervisor
// then resumes a saved VM, and starts a VM that has autostart.
func (h *Host) Reboot(downtime time.Duration) {
	h.applyEvent("reboot", func() {
		h.endProcess(h.process, reasonUnknown)
		h.stopDaemon(downtime)
		h.lockedUntil = time.Time{}
		if h.pending != nil && h.pending.endsAt.After(time.Now()) {
			h.pending.endsAt = time.Now()
		}
		if h.autostart || h.image != nil {
			h.startProcess()
		}
	})
}

// Partition delays all calls until the duration has passed. The VM keeps running.
func (h *Host) Partition(duration time.Duration) {
	h.applyEvent("partition", func() { h.silenceUntil = time.Now().Add(duration) })
}

// IsRunning reports whether the VM is running on this hypervisor.
func (h *Host) IsRunning() bool {
	h.cluster.mu.Lock()
	defer h.cluster.mu.Unlock()
	return h.isRunning()
}

// The callers of the remaining methods hold the cluster's lock.

func (h *Host) isRunning() bool { return h.process != nil && h.process.state == stateRunning }
func (h *Host) isLocked() bool  { return time.Now().Before(h.lockedUntil) }

func (h *Host) leaveRunningState(state uint32) {
	if h.isRunning() {
		h.process.state = state
	}
}

// startProcess starts the VM, and reports whether that was possible.
func (h *Host) startProcess() bool {
	if !h.defined || h.process != nil || h.isLocked() {
		return false
	}
	memory := h.image
	if memory == nil {
		memory = h.cluster.addWriter(time.Now())
	}
	h.image = nil
	h.process = &process{state: stateRunning, memory: memory}
	return true
}

// endProcess ends p if it is still the hypervisor's QEMU process.
func (h *Host) endProcess(p *process, reason uint32) {
	if p == nil || p != h.process {
		return
	}
	if p.memory != nil {
		p.memory.endsAt = time.Now()
	}
	h.process, h.reason = nil, reason
}

func (h *Host) removeImage() {
	if h.image != nil {
		h.image.endsAt = time.Now()
		h.image = nil
	}
}

// stopDaemon closes all connections. The daemon forgets why the VM is shut off.
func (h *Host) stopDaemon(downtime time.Duration) {
	for _, conn := range h.conns {
		_ = conn.Close() // The client may have closed it.
	}
	h.conns = nil
	h.reason = reasonUnknown
	h.downUntil = time.Now().Add(downtime)
}
