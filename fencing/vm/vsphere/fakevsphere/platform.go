// Package fakevsphere is a fake vCenter or ESXi host with one VM. Unlike govmomi's simulator, it
// distinguishes what the VM does from what the server reports, and it runs in virtual time. It
// serves only the calls that read and switch the VM.
//
// The fake leaves out three cases, because the API cannot show them. docs/dev/residual-risks.md
// lists them too.
//   - An operator starts the VM on its host before vCenter notices that it has lost that host.
//   - vSphere HA shuts the VM down cleanly to restart it, and does not report the failover.
//   - A second standalone host runs the same VM from a shared datastore.
package fakevsphere

import (
	"fmt"
	"slices"
	"time"
)

// These are the power states of a VM.
const (
	PoweredOn  = "poweredOn"
	PoweredOff = "poweredOff"
	Suspended  = "suspended"
)

// Options describes a platform.
type Options struct {
	StartsOff     bool
	ESXi          bool // ESXi makes the server an ESXi host instead of vCenter.
	Managed       bool // Managed means that a vCenter manages the ESXi host.
	HA            bool // HA means that vSphere HA protects the running VM.
	NoRestart     bool // NoRestart sets the HA restart priority to disabled.
	FaultTolerant bool

	Lag          time.Duration // Lag is how late the server learns of a change outside of a task.
	PowerOffTime time.Duration
	// QueuesTasks makes a power-off wait for other tasks, instead of failing with TaskInProgress.
	QueuesTasks bool
	// KeepsSuspended refuses to power off a suspended VM, as the API reference describes.
	KeepsSuspended bool
	// IgnoredPowerOffs is the number of power-off tasks that succeed without any effect.
	IgnoredPowerOffs int
}

// vmState is the part of the VM's state that the server caches.
type vmState struct {
	power         string
	isClean       bool
	isProtected   bool
	isFailingOver bool
}

// run is a period in which the VM can write, or is suspended and could continue to write.
type run struct {
	end time.Time // end is zero while the run lasts.
	// visibleAt is when the API could first show that an operator had requested the run. A restart
	// by vSphere HA keeps the time of the run that it continues.
	visibleAt time.Time
}

type event struct {
	at time.Time
	do func()
}

// Platform is the state behind a [Server]. Its methods are events, which tests cause through
// [Server.Do] and [Server.Schedule].
type Platform struct {
	options Options
	now     time.Time
	events  []event // events is sorted by time.
	trace   []string

	actual, reported   vmState
	connection         string
	isHostLost         bool
	hasUnreportedStart bool
	hasCopy            bool
	runs               []*run
	current            *run // current is the latest run on the host that the server describes.
	tasks              []*task
}

func newPlatform(options Options) *Platform {
	p := &Platform{options: options, now: time.Now(), connection: "connected", current: &run{}}
	p.actual = vmState{power: PoweredOff, isClean: true}
	if !options.StartsOff {
		p.startVM(time.Time{})
	}
	p.reported = p.actual
	return p
}

func (p *Platform) logf(format string, args ...any) {
	p.trace = append(p.trace, p.now.Format("04:05.000 ")+fmt.Sprintf(format, args...))
}

func (p *Platform) scheduleEvent(delay time.Duration, do func()) {
	at := p.now.Add(delay)
	i := slices.IndexFunc(p.events, func(e event) bool { return e.at.After(at) })
	if i < 0 {
		i = len(p.events)
	}
	p.events = slices.Insert(p.events, i, event{at, do})
}

// advanceTo runs the events that are due, so the platform needs no goroutine.
func (p *Platform) advanceTo(now time.Time) {
	for len(p.events) > 0 && !p.events[0].at.After(now) {
		next := p.events[0]
		p.events = p.events[1:]
		p.now = next.at
		next.do()
	}
	p.now = now
}

func (p *Platform) updateCache() {
	if !p.isHostLost {
		p.reported = p.actual
		p.hasUnreportedStart = false
	}
}

// startVM boots or resumes the VM, unless it is running.
func (p *Platform) startVM(visibleAt time.Time) {
	if p.actual.power == PoweredOff {
		p.logf("the VM boots")
		p.current = &run{visibleAt: visibleAt}
		p.runs = append(p.runs, p.current)
	}
	p.actual = vmState{power: PoweredOn, isProtected: p.options.HA}
}

// stopVM ends the current run. HA protection remains, which is the harder case for a driver.
func (p *Platform) stopVM(isClean bool) {
	p.logf("the VM stops")
	p.current.end = p.now
	p.actual.power = PoweredOff
	p.actual.isClean = isClean
}

// continueElsewhere adds a run that no command to this server can end.
func (p *Platform) continueElsewhere(visibleAt time.Time) {
	p.logf("the VM runs on another host")
	p.runs = append(p.runs, &run{visibleAt: visibleAt})
}

// StartOnHost starts the VM directly on its host, so vCenter has no task for it.
func (p *Platform) StartOnHost() {
	if p.isHostLost && p.connection == "connected" {
		return // See the package comment.
	}
	p.startVM(p.now.Add(p.options.Lag))
	p.hasUnreportedStart = true
	p.scheduleEvent(p.options.Lag, p.updateCache)
}

// StartOnHostAfter calls [Platform.StartOnHost] after a delay.
func (p *Platform) StartOnHostAfter(delay time.Duration) { p.scheduleEvent(delay, p.StartOnHost) }

// Crash ends the VM's process. A Fault Tolerance secondary takes over at once. vSphere HA restarts
// the VM after restartAfter, and does not report a failover, like vCenter before 7.0 Update 2.
func (p *Platform) Crash(restartAfter time.Duration) {
	if p.actual.power != PoweredOn {
		return
	}
	p.stopVM(false)
	p.scheduleEvent(p.options.Lag, p.updateCache)
	if p.options.FaultTolerant {
		p.continueElsewhere(p.current.visibleAt)
	} else if p.options.HA && !p.options.NoRestart {
		p.scheduleRestart(restartAfter)
	}
}

// ShutDownForFailover makes vSphere HA shut the VM down cleanly and restart it later, which is one
// of its responses to an isolated host.
func (p *Platform) ShutDownForFailover(restartAfter time.Duration) {
	if p.actual.power != PoweredOn || !p.options.HA || p.options.NoRestart {
		return
	}
	p.stopVM(true)
	p.actual.isFailingOver = true
	p.scheduleEvent(p.options.Lag, p.updateCache)
	p.scheduleRestart(restartAfter)
}

func (p *Platform) scheduleRestart(delay time.Duration) {
	interrupted := p.current
	p.scheduleEvent(delay, func() {
		if p.current == interrupted {
			p.logf("vSphere HA restarts the VM")
			p.startVM(interrupted.visibleAt)
			p.scheduleEvent(p.options.Lag, p.updateCache)
		}
	})
}

// LoseHost cuts vCenter off from the VM for the given duration. vCenter keeps the last power state,
// and changes the connection state to state only after noticeAfter.
func (p *Platform) LoseHost(state string, noticeAfter, duration time.Duration) {
	if p.isHostLost || p.options.ESXi {
		return
	}
	if p.hasUnreportedStart {
		p.updateCache() // See the package comment.
	}
	p.logf("vCenter loses the host")
	p.isHostLost = true
	if noticeAfter < duration {
		p.scheduleEvent(noticeAfter, func() { p.connection = state })
	}
	p.scheduleEvent(duration, func() {
		p.logf("vCenter reaches the VM again")
		p.isHostLost = false
		p.connection = "connected"
		p.updateCache()
	})
}

// RegisterCopy registers and starts a second VM with the same instance UUID and the same disks.
func (p *Platform) RegisterCopy() {
	p.hasCopy = true
	p.continueElsewhere(p.now)
}

// MoveToOtherHost moves the running VM away from a managed ESXi host, which then lists the VM as
// powered off.
func (p *Platform) MoveToOtherHost() {
	if p.options.Managed && p.actual.power == PoweredOn {
		p.stopVM(true)
		p.continueElsewhere(p.current.visibleAt)
		p.updateCache()
	}
}
