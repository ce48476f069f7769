package fakeproxmox

import "time"

const (
	// watchdogDelay is the time after which a lost node with HA resources resets itself.
	watchdogDelay = 60 * time.Second
	// recoveryDelay is the time after which the HA resources of a lost node move to another node.
	recoveryDelay = 120 * time.Second
)

// haManager holds what the HA services know about a VM, but do not show in the API.
type haManager struct {
	isStopQueued bool
	// startOrderedAt is when an operator last changed the requested state to "started".
	startOrderedAt time.Time
	// worker is the latest task of the node's local resource manager.
	worker *task
	// stopResult is the state that follows "request_stop", once the node has reported it.
	stopResult string
}

// runClusterManager simulates one round of the cluster resource manager.
func (v *VM) runClusterManager() {
	c := v.cluster
	if v.haState == "" {
		return
	}
	isStopQueued := v.isStopQueued
	v.isStopQueued = false // A request that this round does not execute is dropped.
	if !c.hasQuorum(v.owner) {
		v.recoverFromLostNode()
		return
	}
	before := v.haState
	switch {
	case v.haState == "started" && (isStopQueued || v.haRequested == "stopped"):
		v.haState, v.haRequested, v.stopResult = "request_stop", "stopped", ""
	case v.haState == "request_stop" && v.stopResult != "":
		v.haState = v.stopResult
	case v.haState == "stopped" && v.haRequested == "started":
		v.haState = "started"
	}
	if v.haState != before {
		c.recordEvent("the HA state of VM %d is %s", v.options.ID, v.haState)
	}
}

func (v *VM) recoverFromLostNode() {
	c := v.cluster
	if c.isLostFor(v.owner, watchdogDelay) {
		c.resetNode(v.owner)
	}
	target := c.findOtherNode(v.owner)
	if target == "" || !c.isLostFor(v.owner, recoveryDelay) || v.isStalled() {
		return
	}
	c.recordEvent("the HA manager recovers VM %d on %s", v.options.ID, target)
	v.owner, v.haState, v.stopResult = target, "request_stop", ""
	if v.haRequested == "started" {
		v.haState = "started"
	}
	if v.lock != "suspended" {
		v.lock = ""
	}
}

// runLocalManager simulates one round of the local resource manager on the VM's node.
func (v *VM) runLocalManager() {
	isBusy := v.worker != nil && v.worker.isActive()
	if v.haState == "" || isBusy || !v.cluster.hasQuorum(v.owner) {
		return
	}
	isRunning := v.process != nil && !v.isInRunState("prelaunch")
	switch {
	case v.haState == "started" && !isRunning:
		v.worker = v.startProcess(rootUser, v.startOrderedAt)
	case v.haState == "request_stop" && !isRunning:
		v.stopResult = "stopped"
	case v.haState == "request_stop" && v.stopResult == "":
		v.worker = v.stopProcess(v.owner, rootUser, defaultStopTimeout)
		v.reportStopResult(v.worker)
	}
}

func (v *VM) reportStopResult(worker *task) {
	v.cluster.runAfter(time.Second, func() {
		switch {
		case worker.isActive():
			v.reportStopResult(worker)
		case v.process == nil:
			v.stopResult = "stopped"
		default:
			v.stopResult = "error"
		}
	})
}
