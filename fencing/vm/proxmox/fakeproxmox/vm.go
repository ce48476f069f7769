package fakeproxmox

import (
	"fmt"
	"slices"
	"time"
)

// VMOptions describes a guest.
type VMOptions struct {
	ID               int
	Name, UUID, Node string
	Pool             string
	Stopped          bool
	HA               bool
	Container        bool
	// Config holds further configuration keys, such as onboot or net0.
	Config map[string]any
	// AgentAddresses is what the guest agent reports. The agent does not run if there are none.
	AgentAddresses []string
	// HookDelay is the run time of the hook script before a start and before a stop.
	HookDelay time.Duration
	// StorageStall makes QEMU ignore a stop. It survives SIGKILL for this long, and can still write.
	StorageStall time.Duration
}

// sharedState is the part of a VM that is stored in the cluster file system.
type sharedState struct {
	owner    string
	lock     string
	hasSaved bool // hasSaved is true if the configuration has the key vmstate.
	// haState is the state that the HA manager reports, and haRequested is its goal. Both are empty
	// unless the VM is an HA resource.
	haState, haRequested string
}

// VM is a simulated guest. Its methods are the actions of an operator, which have no effect if
// Proxmox VE would reject them.
type VM struct {
	cluster *Cluster
	options VMOptions
	sharedState

	process  *process
	sessions []*session
	// lockFileHolder is the task that has the VM's lock file on the node.
	lockFileHolder *task
	// statistic is the status in the resource list.
	statistic string
	// stalledUntil is when a killed process exits.
	stalledUntil time.Time
	// rebootOrderedAt is nonzero while the VM must be started again after its shutdown.
	rebootOrderedAt time.Time
	haManager
}

// process is a QEMU process that has a PID file.
type process struct {
	node     string
	runState string
}

// session lasts from a boot of the guest until its memory is lost. A paused or hibernated guest can
// continue to write at any time, so its session is open.
type session struct {
	orderedAt time.Time // orderedAt is when an operator asked for the boot.
	endedAt   time.Time
}

// AddVM creates a guest.
func (c *Cluster) AddVM(options VMOptions) *VM {
	defer c.lockAndAdvance()()
	v := &VM{cluster: c, options: options, sharedState: sharedState{owner: options.Node}}
	state := "stopped"
	if !options.Stopped {
		state = "started"
		v.bootGuest(time.Time{})
	}
	if options.HA {
		v.haState, v.haRequested = state, state
	}
	v.statistic = v.statusOn(v.owner)
	c.vms = append(c.vms, v)
	return v
}

// CouldWrite reports whether the guest could write to its disk at any time after since. It ignores
// the boots that an operator has ordered after orderedUntil.
func (v *VM) CouldWrite(since, orderedUntil time.Time) bool {
	defer v.cluster.lockAndAdvance()()
	return slices.ContainsFunc(v.sessions, func(s *session) bool {
		return !s.orderedAt.After(orderedUntil) && (s.endedAt.IsZero() || s.endedAt.After(since))
	})
}

// Node returns the node that owns the VM.
func (v *VM) Node() string {
	defer v.cluster.lockAndAdvance()()
	return v.owner
}

// SetUUID simulates that the VM was deleted, and that another VM has got its VMID.
func (v *VM) SetUUID(uuid string) {
	defer v.cluster.lockAndAdvance()()
	v.options.UUID = uuid
}

func (v *VM) viewFrom(name string) sharedState {
	if n := v.cluster.nodes[name]; n.condition != Healthy {
		return n.frozen[v]
	}
	return v.sharedState
}

func (v *VM) statusOn(name string) string {
	if v.process != nil && v.process.node == name {
		return "running"
	}
	return "stopped"
}

func (v *VM) isInRunState(state string) bool { return v.process != nil && v.process.runState == state }

func (v *VM) isStalled() bool { return v.cluster.now.Before(v.stalledUntil) }

// bootGuest boots the guest, or resumes its saved memory.
func (v *VM) bootGuest(orderedAt time.Time) {
	v.cluster.recordEvent("VM %d runs on %s", v.options.ID, v.owner)
	v.process = &process{node: v.owner, runState: "running"}
	if !v.hasSaved {
		v.sessions = append(v.sessions, &session{orderedAt: orderedAt})
	}
	v.hasSaved = false
	v.rebootOrderedAt = time.Time{}
}

func (v *VM) endProcess() { v.endProcessAt(v.cluster.now) }

// endProcessAt removes the PID file now, and ends the guest's ability to write at the given time.
func (v *VM) endProcessAt(at time.Time) {
	v.cluster.recordEvent("VM %d has no PID file, and can write for %v", v.options.ID, at.Sub(v.cluster.now))
	v.process = nil
	for _, s := range v.sessions {
		if s.endedAt.IsZero() && !v.hasSaved {
			s.endedAt = at
		}
	}
}

// runAsOperator runs an action if the VM's node has quorum and the VM is not locked.
func (v *VM) runAsOperator(name string, action func()) {
	defer v.cluster.lockAndAdvance()()
	if v.cluster.hasQuorum(v.owner) && v.lock == "" {
		v.cluster.recordEvent("operator: %s VM %d", name, v.options.ID)
		action()
	}
}

// Start starts the VM, or asks the HA manager to do so.
func (v *VM) Start() {
	v.runAsOperator("start", func() { v.requestStart(rootUser, v.cluster.now) })
}

// Stop stops the VM, or asks the HA manager to do so.
func (v *VM) Stop() {
	v.runAsOperator("stop", func() { v.requestStop(v.owner, rootUser, defaultStopTimeout) })
}

// Crash ends the QEMU process.
func (v *VM) Crash() { v.runAsOperator("crash", v.endProcess) }

// Pause suspends the VM in memory.
func (v *VM) Pause() {
	v.runAsOperator("pause", func() {
		if v.isInRunState("running") {
			v.process.runState = "paused"
		}
	})
}

// Hibernate saves the memory of the VM to disk, and ends the QEMU process.
func (v *VM) Hibernate() {
	v.runAsOperator("hibernate", func() {
		if v.isInRunState("running") && v.lockFileHolder == nil {
			v.lock, v.hasSaved = "suspended", true
			v.endProcess()
		}
	})
}

// Unlock removes the lock from the configuration, like `qm unlock`.
func (v *VM) Unlock() {
	defer v.cluster.lockAndAdvance()()
	if v.cluster.hasQuorum(v.owner) {
		v.cluster.recordEvent("operator: unlock VM %d", v.options.ID)
		v.lock = ""
	}
}

// MoveConfig assigns a stopped VM on a lost node to another node, as an operator does by moving its
// configuration file. It has no effect on a running VM. The API could not reveal that mistake.
func (v *VM) MoveConfig() {
	c := v.cluster
	defer c.lockAndAdvance()()
	target := c.findOtherNode(v.owner)
	isIdle := v.process == nil && v.lockFileHolder == nil && !v.isStalled()
	if isIdle && target != "" && c.isLostFor(v.owner, membershipDelay) {
		c.recordEvent("operator: move the configuration of VM %d to %s", v.options.ID, target)
		v.owner = target
		v.rebootOrderedAt = time.Time{}
	}
}

// Shutdown asks the guest to shut down, which takes the given time. Its task has the lock file.
func (v *VM) Shutdown(duration time.Duration) {
	v.runAsOperator("shut down", func() { v.startShutdown("qmshutdown", duration, func() {}) })
}

// Reboot shuts the guest down within the given time. Once its task has ended, the VM has no lock and
// no task for the time gap. Then the VM is started again.
func (v *VM) Reboot(duration, gap time.Duration) {
	c := v.cluster
	v.runAsOperator("reboot", func() {
		orderedAt := c.now
		v.startShutdown("qmreboot", duration, func() {
			v.rebootOrderedAt = orderedAt
			name := v.owner
			c.runAfter(gap, func() {
				if v.rebootOrderedAt.Equal(orderedAt) && v.owner == name && c.hasQuorum(name) {
					v.requestStart(rootUser, orderedAt)
				}
			})
		})
	})
}

// Backup locks the VM for the given time. A backup in stop mode shuts a running VM down for the first
// half of that time. A backup of a stopped VM starts QEMU without booting the guest. The job then
// continues with other guests.
func (v *VM) Backup(duration time.Duration, stopMode bool) {
	v.runAsOperator("back up", func() {
		if v.lockFileHolder != nil || v.isStalled() {
			return
		}
		orderedAt := v.cluster.now
		t := v.newTask("vzdump", v.owner, rootUser)
		t.hasID = false // The task of a job with several guests names none of them.
		t.log = []string{
			"INFO: Starting Backup of VM 1010 (qemu)", "INFO: Finished Backup of VM 1010 (00:00:01)",
			fmt.Sprintf("INFO: Starting Backup of VM %d (qemu)", v.options.ID),
		}
		v.lock = "backup"
		switch {
		case v.process == nil:
			v.process = &process{node: v.owner, runState: "prelaunch"}
		case stopMode:
			v.endProcess()
			t.continueAfter(duration/2, func() {
				// The job runs `qm start` on its own node, which fails if the VM has left that node.
				if v.owner == t.node {
					v.bootGuest(orderedAt)
				}
			})
		}
		t.continueAfter(duration, func() {
			if v.isInRunState("prelaunch") {
				v.endProcess()
			}
			v.lock = ""
			t.log = append(t.log, fmt.Sprintf("INFO: Finished Backup of VM %d (00:00:10)", v.options.ID),
				fmt.Sprintf("INFO: Starting Backup of VM %d1 (qemu)", v.options.ID))
		})
		t.continueAfter(duration+backupOfOtherGuests, func() { t.finishWith("OK") })
	})
}

// QueueBackup starts a backup of only this VM, which waits indefinitely for another job on the node.
func (v *VM) QueueBackup() {
	v.runAsOperator("queue a backup of", func() {
		v.newTask("vzdump", v.owner, rootUser).log = []string{"INFO: trying to get global lock - waiting..."}
	})
}

// Migrate moves the VM to another node within the given time. The lock remains for another second.
func (v *VM) Migrate(duration time.Duration) {
	c := v.cluster
	v.runAsOperator("migrate", func() {
		target := c.findOtherNode(v.owner)
		if target == "" || v.lockFileHolder != nil || v.isStalled() {
			return
		}
		t := v.newTask("qmigrate", v.owner, rootUser)
		v.lock = "migrate"
		source := v.process
		t.continueAfter(duration, func() {
			// A live migration fails if its source process ends.
			if v.process == source && c.hasQuorum(t.node) && c.hasQuorum(target) {
				c.recordEvent("VM %d now belongs to %s", v.options.ID, target)
				v.owner = target
				if v.process != nil {
					v.process.node = target
				}
			}
		})
		t.continueAfter(duration+time.Second, func() {
			v.lock = ""
			t.finishWith("OK")
		})
	})
}
