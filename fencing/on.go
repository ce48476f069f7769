package fencing

import (
	"context"
	"fmt"
)

// On powers the host on. It switches every device of every level, except for passive devices, which
// cannot switch anything. It starts with the last level because a BMC needs power from its outlets.
// On closes the devices that it used.
//
// Confirmed means that every device reads On, not that the machine has booted. Refused means that
// nothing was changed, and Unknown means that the host may still be off. The kind of evidence is
// always EvidenceUnknown, because it describes only a power-off.
func On(ctx context.Context, host Host, t Timing) Result {
	op := newOperation(host, t)
	ctx, cancel := op.withDeadline(ctx)
	defer cancel()
	if err := host.validate(); err != nil {
		return op.buildResult(Refused, EvidenceUnknown, 0, err.Error())
	}
	failed := 0
	for i := len(host.Levels) - 1; i >= 0; i-- {
		for _, r := range op.runLevel(ctx, i+1, host.Levels[i].activeDevices(), PowerOn) {
			if r.err != nil {
				failed++
			}
		}
	}
	switch {
	case len(op.evidence.Devices) == 0:
		return op.buildResult(Refused, EvidenceUnknown, 0,
			fmt.Sprintf("%s has no fence device that can power it on. Power the host on manually.", host.Name))
	case failed == 0 && !op.commandSent:
		return op.buildResult(Confirmed, EvidenceUnknown, 0, fmt.Sprintf("%s was already on, so no power state was "+
			"changed. If the host is hung, reboot it.", host.Name))
	case failed == 0:
		return op.buildResult(Confirmed, EvidenceUnknown, 0,
			fmt.Sprintf("%s is powered on. All of its fence devices report on.", host.Name))
	case !op.commandSent && failed == len(op.evidence.Devices):
		return op.buildResult(Refused, EvidenceUnknown, 0, fmt.Sprintf(
			"No fence device accepted the command to power on %s. If the host is off, power it on manually. %s.",
			host.Name, op.describeFailures()))
	default:
		return op.buildResult(Unknown, EvidenceUnknown, 0, fmt.Sprintf(
			"%s may still be off. %s. Check each failed device, then power the host on again.",
			host.Name, op.describeFailures()))
	}
}
