// Package netfault applies the network fault of a partition or delay drill on this host, and
// measures its effect. The user guide is docs/guides/network-drills.md.
//
// Invariant: a fault ends without the help of the agent or the witnesses. The nftables rules match
// only addresses in sets whose elements have a timeout, and the kernel removes those elements. A
// delay also ends as soon as the agent exits.
package netfault

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
)

// Injector runs the network steps of drills. Set the exported fields before the first call.
type Injector struct {
	Host      string   // Host is the name of this host, for messages.
	Witnesses []string // Witnesses holds the URLs of the witnesses.

	// mu serializes the steps, so that the end of a fault cannot overtake its start.
	mu sync.Mutex
	// execution is the ID of the execution whose fault this process has applied, or 0.
	execution uint64
	queue     *delayQueue // queue is nil unless that fault is a delay.
}

// RunTask checks, starts or ends the fault of a task.
func (i *Injector) RunTask(ctx context.Context, task api.Task) (api.TaskOutcome, error) {
	if task.Fault == nil {
		return api.TaskOutcome{}, errors.New("the drill's task does not specify which network fault to simulate")
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	var text string
	var err error
	switch task.Fault.Action {
	case api.FaultCheck:
		text, err = i.checkFault(ctx, task.Fault)
	case api.FaultBegin:
		text, err = i.beginFault(ctx, task)
	case api.FaultEnd:
		text, err = i.endFault(ctx, task)
	default:
		err = fmt.Errorf("the network action %q is unknown. Upgrade witness-agent", task.Fault.Action)
	}
	return api.TaskOutcome{Text: text}, err
}

// fault is a validated [api.TaskFault].
type fault struct {
	duration time.Duration
	delay    time.Duration // delay is 0 for a partition.
	targets  []target
}

// prepareFault validates a fault, and finds the addresses that it affects.
func (i *Injector) prepareFault(ctx context.Context, request *api.TaskFault) (f fault, err error) {
	// The kernel would treat a timeout of 0 as no timeout.
	isDurationValid := request.Seconds >= 1 && request.Seconds <= api.MaxFaultDuration.Seconds()
	isDelayValid := request.DelaySeconds >= 0 && request.DelaySeconds <= api.MaxFaultDelay.Seconds()
	if !isDurationValid || !isDelayValid {
		return f, fmt.Errorf("the drill's network fault was not applied, because its duration or delay is out of "+
			"range. The duration must be between 1 and %g seconds, and the delay at most %s",
			api.MaxFaultDuration.Seconds(), api.MaxFaultDelay)
	}
	f.duration = time.Duration(request.Seconds * float64(time.Second))
	f.delay = time.Duration(request.DelaySeconds * float64(time.Second)).Round(time.Microsecond)
	f.targets, err = resolveTargets(ctx, i.Witnesses, request.Peers)
	return f, err
}

// checkFault confirms that this host can apply a fault. It installs the rules without any address,
// so that no packet is affected, and removes them again.
func (i *Injector) checkFault(ctx context.Context, request *api.TaskFault) (string, error) {
	f, err := i.prepareFault(ctx, request)
	if err != nil {
		return "", err
	}
	f.targets = nil
	if err := i.applyFault(f); err != nil {
		return "", err
	}
	return i.Host + " is ready for network drills. Its agent allows them, and its kernel accepts the nftables rules",
		i.removeFault()
}

// beginFault applies a fault, and compares the connections to its targets before and after. It
// removes the fault again unless the fault has the expected effect.
func (i *Injector) beginFault(ctx context.Context, task api.Task) (string, error) {
	f, err := i.prepareFault(ctx, task.Fault)
	if err != nil {
		return "", err
	}
	before := measureTargets(ctx, f.targets, baselineTimeout)
	if err := ctx.Err(); err != nil { // The drill has been aborted in the meantime.
		return "", err
	}
	if err := i.applyFault(f); err != nil {
		return "", err
	}
	after := measureTargets(ctx, f.targets, f.probeTimeout(before))
	text, err := f.describeEffect(before, after)
	if err = errors.Join(err, ctx.Err()); err != nil { // A canceled connection looks like a dropped one.
		return "", errors.Join(err, i.removeFault())
	}
	i.execution = task.Execution
	return "on " + i.Host + ", " + text, nil
}

// endFault removes a fault. Unless the drill has ended early, it returns an error if the fault is
// known to have ended too soon, or if this host is still isolated.
func (i *Injector) endFault(ctx context.Context, task api.Task) (string, error) {
	if task.Fault.CleanUp {
		return "the simulated network fault on " + i.Host + " is removed", i.removeFault()
	}
	queue := i.queue
	lastedErr := i.checkFaultLasted(task)
	if err := errors.Join(lastedErr, i.removeFault()); err != nil {
		return "", err
	}
	f, err := i.prepareFault(ctx, task.Fault)
	if err != nil {
		return "", err
	}
	responding := len(measureTargets(ctx, f.targets, baselineTimeout))
	if responding == 0 {
		return "", errors.New("the simulated fault was removed, but the network is still cut off. No witness or " +
			"other member responds. Check the network and the firewall of this host")
	}
	text := fmt.Sprintf("the simulated network fault on %s is removed. The host can now reach %d of %d addresses "+
		"(witnesses and other members)",
		i.Host, responding, len(f.targets))
	if queue != nil {
		text += ". The agent delayed " + textutil.FormatCount(queue.released.Load(), "packet")
	}
	return text, nil
}

// checkFaultLasted returns an error if the fault of a task is known to have ended too soon. A
// partition may end with a reboot, because the witnesses fence an isolated primary.
func (i *Injector) checkFaultLasted(task api.Task) error {
	isOwnFault := i.execution == task.Execution
	switch {
	case !isOwnFault && task.Fault.DelaySeconds > 0:
		return errors.New("the simulated network delay may have ended early, because the agent was restarted. " +
			"Repeat the drill")
	case !isOwnFault:
		return nil
	case i.queue != nil && i.queue.firstError() != nil:
		return fmt.Errorf("the simulated network delay ended early. The agent could not process the "+
			"packets. Cause: %w",
			i.queue.firstError())
	}
	return checkRulesPresent()
}

// applyFault replaces any earlier fault with f.
func (i *Injector) applyFault(f fault) (err error) {
	i.closeQueue()
	if f.delay > 0 {
		// The queue must exist before the rules send packets to it, and must outlast the rules.
		i.queue, err = openDelayQueue(f.delay, f.duration+2*f.delay+time.Second)
	}
	if err == nil {
		err = installRules(f)
	}
	if err != nil {
		i.closeQueue()
		return fmt.Errorf("the network fault cannot be applied. The agent must run as root, "+
			"and needs the kernel modules that docs/guides/network-drills.md lists. Cause: %w", err)
	}
	return nil
}

// removeFault ends the fault, if there is one.
func (i *Injector) removeFault() error {
	defer i.closeQueue()
	i.execution = 0
	if err := removeRules(); err != nil {
		return fmt.Errorf("cannot remove the drill's network fault. The fault stays until its duration has passed. "+
			"To end it now, run `nft delete table inet %s`. Cause: %w", tableName, err)
	}
	return nil
}

func (i *Injector) closeQueue() {
	if i.queue != nil {
		i.queue.close()
		i.queue = nil
	}
}
