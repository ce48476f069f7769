package fencing

import (
	"context"
	"fmt"
)

// On powers the host on again: every device of every level, the last level first, because a BMC needs its outlets. Passive
// devices are left out.
// Confirmed means that every device reads On, not that the machine has booted. It closes the devices that it used.
func On(ctx context.Context, host Host, t Timing) Result {
	op := newOperation(host, t)
	ctx, cancel := op.deadline(ctx)
	defer cancel()
	if err := host.validate(); err != nil {
		return op.finish(Refused, EvidenceUnknown, 0, err.Error())
	}
	failed := 0
	for i := len(host.Levels) - 1; i >= 0; i-- {
		for _, r := range op.level(ctx, i+1, host.Levels[i].active(), PowerOn) {
			if r.err != nil {
				failed++
			}
		}
	}
	switch {
	case len(op.evidence.Devices) == 0:
		return op.finish(Refused, EvidenceUnknown, 0, fmt.Sprintf("%s has no fence device that can power it on. Power the host on manually.", host.Name))
	case failed == 0 && !op.sent:
		return op.finish(Confirmed, EvidenceUnknown, 0, fmt.Sprintf("%s was already on, so no power state was changed. If the host is hung, reboot it.", host.Name))
	case failed == 0:
		return op.finish(Confirmed, EvidenceUnknown, 0, fmt.Sprintf("%s is powered on. All of its fence devices report on.", host.Name))
	case !op.sent && failed == len(op.evidence.Devices):
		return op.finish(Refused, EvidenceUnknown, 0, fmt.Sprintf(
			"%s was not powered on because no device accepted the command. %s.", host.Name, op.failures()))
	default:
		return op.finish(Unknown, EvidenceUnknown, 0, fmt.Sprintf(
			"%s may still be off. %s. Check these devices, then power the host on again.", host.Name, op.failures()))
	}
}
