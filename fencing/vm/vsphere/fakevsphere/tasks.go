package fakevsphere

import (
	"slices"
	"time"
)

// task is a vSphere task. The tasks of the VM run one after the other. A task takes effect halfway
// through its duration, and the reported power state changes only when it ends.
type task struct {
	description string
	state       string
	fault       fault
	duration    time.Duration
	effect      func() fault
}

// fault is a vSphere fault. The zero value means success.
type fault struct {
	kind   string
	fields string // fields holds XML elements.
}

func newPowerStateFault(existing string) fault {
	return fault{"InvalidPowerState", "<existingState>" + existing + "</existingState>"}
}

func (t *task) isUnfinished() bool { return t.state == "queued" || t.state == "running" }

func (t *task) finishWith(result fault) {
	t.state = "success"
	if t.fault = result; result.kind != "" {
		t.state = "error"
	}
}

func (p *Platform) isBusy() bool { return slices.ContainsFunc(p.tasks, (*task).isUnfinished) }

func (p *Platform) submitTask(description string, duration time.Duration, effect func() fault) {
	p.logf("the task %s is submitted", description)
	p.tasks = append(p.tasks, &task{description: description, state: "queued", duration: duration, effect: effect})
	p.startNextTask()
}

func (p *Platform) startNextTask() {
	i := slices.IndexFunc(p.tasks, (*task).isUnfinished)
	if i < 0 || p.tasks[i].state == "running" {
		return
	}
	t := p.tasks[i]
	t.state = "running"
	p.scheduleEvent(t.duration/2, func() {
		result := fault{kind: "HostCommunication"}
		if !p.isHostLost {
			result = t.effect()
		}
		p.scheduleEvent(t.duration/2, func() { p.endTask(t, result) })
	})
}

// endTask ends a task. On a lost host, the task hangs until vCenter notices the loss.
func (p *Platform) endTask(t *task, result fault) {
	if p.isHostLost && p.connection == "connected" {
		p.scheduleEvent(time.Second, func() { p.endTask(t, result) })
		return
	}
	if p.isHostLost {
		result = fault{kind: "HostCommunication"}
	}
	p.updateCache()
	t.finishWith(result)
	p.logf("the task %s ends with %s %s", t.description, t.state, result.kind)
	p.startNextTask()
}

// Start submits a task that leaves the VM running, such as VirtualMachine.powerOn.
func (p *Platform) Start(description string, duration time.Duration) {
	requestedAt := p.now
	p.submitTask(description, duration, func() fault {
		p.startVM(requestedAt)
		return fault{}
	})
}

// Migrate submits a vMotion. As a worst case, vCenter reports the source's power state from the
// switchover until the end of the task.
func (p *Platform) Migrate(duration time.Duration) {
	p.submitTask("Drm.ExecuteVMotionLRO", duration, func() fault {
		if p.actual.power == PoweredOn {
			p.reported = vmState{power: PoweredOff, isClean: true}
		}
		return fault{}
	})
}

// Suspend submits a task that saves the VM's memory.
func (p *Platform) Suspend(duration time.Duration) {
	p.submitTask("VirtualMachine.suspend", duration, func() fault {
		if p.actual.power != PoweredOn {
			return newPowerStateFault(p.actual.power)
		}
		p.actual.power = Suspended
		return fault{}
	})
}

// RemoveSnapshot submits a task that keeps the VM busy, and does not change its power state.
func (p *Platform) RemoveSnapshot(duration time.Duration) {
	p.submitTask("vm.Snapshot.remove", duration, func() fault { return fault{} })
}

// submitPowerOff adds the task of a PowerOffVM_Task call. If the cache shows that the VM is off, the
// task fails without reaching the host.
func (p *Platform) submitPowerOff() {
	const description = "VirtualMachine.powerOff"
	refused := &task{description: description}
	switch {
	case p.reported.power == PoweredOff:
		refused.finishWith(newPowerStateFault(PoweredOff))
	case p.connection != "connected":
		refused.finishWith(fault{kind: "HostNotConnected"})
	case p.isBusy() && !p.options.QueuesTasks:
		refused.finishWith(fault{kind: "TaskInProgress"})
	default:
		p.submitTask(description, p.options.PowerOffTime, p.executePowerOff)
		return
	}
	p.logf("a power-off fails with %s", refused.fault.kind)
	p.tasks = append(p.tasks, refused)
}

func (p *Platform) executePowerOff() fault {
	isKeptSuspended := p.actual.power == Suspended && p.options.KeepsSuspended
	switch {
	case p.actual.power == PoweredOff || isKeptSuspended:
		return newPowerStateFault(p.actual.power)
	case p.options.IgnoredPowerOffs > 0:
		p.options.IgnoredPowerOffs--
	default:
		p.stopVM(true)
	}
	return fault{}
}
