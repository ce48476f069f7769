package fence

import (
	"context"
	"fmt"
	"slices"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/host"
)

// describeHypervisorCommands returns sentences that tell the operator which hypervisors have
// received a power-off command, or "" if none has. devices is the evidence of the power action.
func describeHypervisorCommands(cfg *witness.Config, spec *host.Host, devices []fencing.DeviceEvidence) string {
	isOffCommand := func(s fencing.Step) bool { return s.Action == fencing.StepOff }
	text := ""
	for i, level := range spec.FenceLevels() {
		commandSent, isOff := false, true
		for j := range devices {
			if d := &devices[j]; d.Level == i+1 {
				commandSent = commandSent || slices.ContainsFunc(d.Steps, isOffCommand)
				isOff = isOff && d.Error == ""
			}
		}
		hypervisor := spec.LevelHypervisor(cfg, level)
		switch {
		case hypervisor == "" || !commandSent:
		case isOff:
			text += fmt.Sprintf("The whole hypervisor %s was powered off, with all of its guests. ", hypervisor)
		default:
			text += fmt.Sprintf("Quorate tried to power off the whole hypervisor %s, but the result is unknown. "+
				"If the command arrived, all of its guests may be off. ",
				hypervisor)
		}
	}
	if text == "" {
		return ""
	}
	return text + "Quorate never powers a hypervisor on, so start it yourself when it is safe to use."
}

// describeStoppedHypervisor returns the reason of a failed power-on, if
// the hypervisor on which the host was last seen reads Off now. Otherwise it returns "".
func (f *Fencer) describeStoppedHypervisor(ctx context.Context, s *witness.State, hostName string) string {
	hypervisor := s.HostLocation(hostName).Hypervisor
	spec := *s.Config.Host(hostName)
	spec.Fence = slices.DeleteFunc(slices.Clone(spec.Fence), func(step host.FenceStep) bool {
		isOtherMachine := hypervisor == "" || spec.LevelHypervisor(s.Config, step.Level) != hypervisor
		return isOtherMachine || s.LevelHasWrongDevice(hostName, step.Level)
	})
	if fencing.Check(ctx, f.openHost(s.Config, &spec), f.Timing).State != fencing.PowerOff {
		return ""
	}
	return fmt.Sprintf("%[1]s cannot start, because its hypervisor %[2]s is powered off. "+
		"Quorate never powers a hypervisor on. Start %[2]s yourself, and then power %[1]s on again.",
		hostName, hypervisor)
}
