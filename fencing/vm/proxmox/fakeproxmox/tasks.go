package fakeproxmox

import (
	"fmt"
	"time"
)

const (
	rootUser           = "root@pam"
	defaultStopTimeout = 60 * time.Second
	// lockFileTimeout is how long a task waits for the lock file of a VM.
	lockFileTimeout = 10 * time.Second
	// killDelay is the time between SIGTERM and SIGKILL.
	killDelay = 10 * time.Second
	// forkDelay is the time from the response to a command until its task starts to work.
	forkDelay = 50 * time.Millisecond
	// backupOfOtherGuests is how long a backup job continues after the backup of the simulated VM.
	backupOfOtherGuests = 10 * time.Minute
)

// task is a worker process on a node.
type task struct {
	vm                     *VM
	upid, kind, node, user string
	hasID                  bool
	startedAt, endedAt     time.Time
	exitStatus             string
	log                    []string
}

func (v *VM) newTask(kind, node, user string) *task {
	c := v.cluster
	t := &task{vm: v, kind: kind, node: node, user: user, hasID: true, startedAt: c.now}
	t.upid = fmt.Sprintf("UPID:%s:%08X:00000001:%08X:%s:%d:%s:",
		node, len(c.tasks), c.now.Unix(), kind, v.options.ID, user)
	c.tasks = append(c.tasks, t)
	return t
}

func (t *task) isActive() bool { return t.exitStatus == "" }

func (t *task) finishWith(exitStatus string) {
	c := t.vm.cluster
	c.recordEvent("task %s on %s ends: %s", t.kind, t.node, exitStatus)
	t.exitStatus, t.endedAt = exitStatus, c.now
	if t.vm.lockFileHolder == t {
		t.vm.lockFileHolder = nil
	}
}

// continueAfter runs the next step of the task, unless the task has been ended by then.
func (t *task) continueAfter(delay time.Duration, step func()) {
	t.vm.cluster.runAfter(delay, func() {
		if t.isActive() {
			step()
		}
	})
}

// withLockFile runs step once the task has the VM's lock file, which it keeps until it ends.
func (t *task) withLockFile(step func()) {
	v := t.vm
	t.continueAfter(forkDelay, func() {
		switch {
		case v.owner != t.node:
			t.finishWith(missingConfigMessage(t.node, v.options.ID))
		case v.lockFileHolder == nil:
			v.lockFileHolder = t
			step()
		case v.cluster.now.Sub(t.startedAt) >= lockFileTimeout:
			t.finishWith(fmt.Sprintf("can't lock file '/var/lock/qemu-server/lock-%d.conf' - got timeout",
				v.options.ID))
		default:
			t.withLockFile(step)
		}
	})
}

func (t *task) failAsLocked() { t.finishWith(fmt.Sprintf("VM is locked (%s)", t.vm.lock)) }

func missingConfigMessage(node string, vmid int) string {
	return fmt.Sprintf("Configuration file 'nodes/%s/qemu-server/%d.conf' does not exist", node, vmid)
}

// requestStart handles status/start. For an HA resource, it only changes the requested state.
func (v *VM) requestStart(user string, orderedAt time.Time) *task {
	if v.haState == "" {
		return v.startProcess(user, orderedAt)
	}
	t := v.newTask("hastart", v.owner, user)
	t.continueAfter(time.Second, func() {
		if v.haRequested != "started" {
			v.haRequested, v.startOrderedAt = "started", orderedAt
		}
		t.finishWith("OK")
	})
	return t
}

func (v *VM) startProcess(user string, orderedAt time.Time) *task {
	t := v.newTask("qmstart", v.owner, user)
	t.withLockFile(func() {
		switch {
		case v.lock == "backup" && v.isInRunState("prelaunch"):
			v.bootGuest(orderedAt)
			t.finishWith("OK")
		case v.lock != "" && v.lock != "suspended":
			t.failAsLocked()
		case v.process != nil:
			t.finishWith(fmt.Sprintf("VM %d already running", v.options.ID))
		case v.isStalled():
			t.finishWith("timeout waiting on systemd")
		default:
			t.continueAfter(v.options.HookDelay+time.Second, func() {
				v.lock = ""
				v.bootGuest(orderedAt)
				t.finishWith("OK")
			})
		}
	})
	return t
}

// requestStop handles status/stop. For an HA resource, it only queues a request.
func (v *VM) requestStop(node, user string, timeout time.Duration) *task {
	if v.viewFrom(node).haState == "" {
		return v.stopProcess(node, user, timeout)
	}
	t := v.newTask("hastop", node, user)
	t.continueAfter(forkDelay, func() {
		if !v.cluster.hasQuorum(node) {
			t.finishWith("no quorum")
			return
		}
		v.isStopQueued = true
		t.finishWith("OK")
	})
	return t
}

func (v *VM) stopProcess(node, user string, timeout time.Duration) *task {
	t := v.newTask("qmstop", node, user)
	t.withLockFile(func() {
		switch {
		case v.process == nil:
			t.finishWith("OK")
		case v.lock != "":
			t.failAsLocked()
		case v.options.StorageStall == 0:
			t.continueAfter(v.options.HookDelay, func() { t.endLocalProcess(0) })
			t.continueAfter(v.options.HookDelay+time.Second, func() { t.finishWith("OK") })
		default:
			t.continueAfter(v.options.HookDelay+timeout+killDelay, t.killProcess)
		}
	})
	return t
}

// killProcess sends SIGKILL and removes the PID file, without checking that the process has exited.
func (t *task) killProcess() {
	v := t.vm
	t.log = append(t.log, "VM still running - terminating now with SIGKILL")
	t.continueAfter(time.Second, func() { t.endLocalProcess(v.options.StorageStall) })
	t.continueAfter(time.Second+v.options.HookDelay, func() { t.finishWith("OK") })
}

// endLocalProcess ends the QEMU process, which can still write for the time stall. A task cannot send
// a signal to another node, so a VM that has migrated in the meantime keeps running.
func (t *task) endLocalProcess(stall time.Duration) {
	if v := t.vm; v.owner == t.node {
		v.stalledUntil = v.cluster.now.Add(stall)
		v.endProcessAt(v.stalledUntil)
	}
}

// startShutdown runs a task that waits for the guest to shut down, and then calls onStopped.
func (v *VM) startShutdown(kind string, duration time.Duration, onStopped func()) {
	if !v.isInRunState("running") {
		return
	}
	t := v.newTask(kind, v.owner, rootUser)
	t.withLockFile(func() {
		switch {
		case v.process == nil:
			t.finishWith("OK")
		case v.lock != "":
			t.failAsLocked()
		default:
			t.continueAfter(duration, func() {
				v.endProcess()
				onStopped()
				t.finishWith("OK")
			})
		}
	})
}
