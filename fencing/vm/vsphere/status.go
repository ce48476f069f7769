//go:build vmclients

package vsphere

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/vmware/govmomi/vim25/methods"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/quorate/quorate/fencing"
)

// These are the power states of vSphere.
const (
	poweredOn  = types.VirtualMachinePowerStatePoweredOn
	poweredOff = types.VirtualMachinePowerStatePoweredOff
	suspended  = types.VirtualMachinePowerStateSuspended
)

// startingTaskWords are parts of the lowercase descriptionId of each task that can leave a VM
// running, such as VirtualMachine.powerOn, vm.Snapshot.revert and Drm.ExecuteVMotionLRO. Other
// tasks must not delay fencing, because a backup can keep its task open for hours.
var startingTaskWords = []string{"poweron", "reset", "revert", "migrate", "relocate", "vmotion"}

// status is what the server reports about the VM at one moment.
type status struct {
	ref             reference
	name            string
	runtime         types.VirtualMachineRuntimeInfo
	disabledMethods []string
	// startingTask names an unfinished task that can leave the VM running, or is empty.
	startingTask string
	// isRestartDisabled is true if vSphere HA is known not to restart the VM. It is queried only
	// for a VM that has crashed under HA protection.
	isRestartDisabled bool
}

func (s status) isConnected() bool {
	return s.runtime.ConnectionState == types.VirtualMachineConnectionStateConnected
}

func (s status) isFaultTolerant() bool {
	state := s.runtime.FaultToleranceState
	return state != "" && state != types.VirtualMachineFaultToleranceStateNotConfigured
}

// hasCrashedUnderHA reports whether vSphere HA still protects a VM that has stopped without a
// power-off command or a shutdown.
func (s status) hasCrashedUnderHA() bool {
	isProtected := valueOf(s.runtime.DasVmProtection).DasProtected
	return s.runtime.PowerState == poweredOff && isProtected && !valueOf(s.runtime.CleanPowerOff)
}

// powerState returns the state of the VM, and a description for the evidence.
//
// The state is PowerOff only if the VM does not run and the platform is not about to run it.
// Otherwise a replica could be promoted while the old primary can write.
func (s status) powerState() (fencing.PowerState, string) {
	raw := string(s.runtime.PowerState)
	switch {
	case !s.isConnected():
		// vCenter keeps reporting the last power state that it received from a lost host.
		return fencing.PowerUnknown, fmt.Sprintf("%s, last seen %s", s.runtime.ConnectionState, raw)
	case s.runtime.PowerState == poweredOn:
		return fencing.PowerOn, raw
	case s.runtime.PowerState == suspended:
		return fencing.PowerTransition, raw
	case s.runtime.PowerState != poweredOff:
		return fencing.PowerUnknown, raw
	case s.isFaultTolerant():
		// The secondary VM may have taken over on another host.
		return fencing.PowerUnknown, raw + ", but its Fault Tolerance secondary may be running"
	case s.startingTask != "":
		// The reported power state changes only when the task ends.
		return fencing.PowerTransition, raw + ", but busy with " + s.startingTask
	case valueOf(s.runtime.VmFailoverInProgress), s.hasCrashedUnderHA() && !s.isRestartDisabled:
		// A power-off command fails for a VM that is already off, so it cannot cancel the restart.
		return fencing.PowerTransition, raw + ", but vSphere HA may restart it"
	}
	return fencing.PowerOff, raw
}

// findByUUID returns the only VM with the configured instance UUID. FindByUuid cannot be used,
// because it returns any one of several matches.
func (s *session) findByUUID(ctx context.Context) (reference, error) {
	found, err := requireResponse(methods.FindAllByUuid(ctx, s.client, &types.FindAllByUuid{
		This: valueOf(s.content.SearchIndex), Uuid: s.config.UUID, VmSearch: true, InstanceUuid: new(true),
	}))
	if err != nil {
		return reference{}, err
	}
	switch matches := found.Returnval; len(matches) {
	case 0:
		return reference{}, fmt.Errorf("%w: vSphere found no VM with the instance UUID %s. Check that `uuid` is the "+
			"instance UUID, not the BIOS UUID. Restoring a VM from a backup can change its instance UUID. Also check "+
			"that the account has a role on the VM",
			fencing.ErrPermanent, s.config.UUID)
	case 1:
		return matches[0], nil
	default:
		return reference{}, fmt.Errorf("%w: the instance UUID is ambiguous. %d VMs have it, including %s and %s. "+
			"Remove the copies from the inventory, or give them other instance UUIDs",
			fencing.ErrPermanent, len(matches), matches[0].Value, matches[1].Value)
	}
}

// readStatus returns the status of a VM. It reads the power state, the connection state and the
// tasks in one call, so that they describe the same moment.
func (s *session) readStatus(ctx context.Context, ref reference) (status, error) {
	// Older servers would reject a request for the newer fields of runtime by their names.
	filter := newFilter(ref, "name", "runtime", "disabledMethod")
	filter.ObjectSet[0].SelectSet = followReferences(ref, "recentTask")
	filter.PropSet = append(filter.PropSet,
		types.PropertySpec{Type: "Task", PathSet: []string{"info.state", "info.descriptionId"}})
	var result status
	err := s.visitObjects(ctx, filter, func(o object) error {
		if o.Obj.Type == ref.Type && o.Obj.Value == ref.Value {
			result.ref = ref
			result.name = property[string](o, "name")
			result.runtime = property[types.VirtualMachineRuntimeInfo](o, "runtime")
			result.disabledMethods = property[types.ArrayOfString](o, "disabledMethod").String
		} else if id := property[string](o, "info.descriptionId"); isStartingTask(id) && !hasTaskEnded(o) {
			result.startingTask = id
		}
		return o.checkComplete()
	})
	if err != nil {
		return status{}, err
	}
	if result.ref.Value == "" {
		return status{}, errEmptyResponse
	}
	if result.isConnected() && result.hasCrashedUnderHA() {
		// If the HA settings cannot be read, a restart must be expected.
		restarts, err := s.wouldHARestart(ctx, result)
		result.isRestartDisabled = err == nil && !restarts
	}
	return result, nil
}

func isStartingTask(descriptionID string) bool {
	id := strings.ToLower(descriptionID)
	return slices.ContainsFunc(startingTaskWords, func(word string) bool { return strings.Contains(id, word) })
}

func hasTaskEnded(task object) bool {
	state := property[types.TaskInfoState](task, "info.state")
	return state == types.TaskInfoStateSuccess || state == types.TaskInfoStateError
}

// wouldHARestart reports whether vSphere HA is configured to restart the VM after a failure. The
// VM's own dasProtected cannot show that, because it is also true if restarts are disabled.
func (s *session) wouldHARestart(ctx context.Context, vm status) (bool, error) {
	if vm.runtime.Host == nil {
		return false, errNoHost
	}
	host, err := s.retrieveObject(ctx, *vm.runtime.Host, "parent")
	if err != nil {
		return false, err
	}
	parent := property[reference](host, "parent")
	if parent.Type == "ComputeResource" { // The host is not in a cluster.
		return false, nil
	}
	cluster, err := s.retrieveObject(ctx, parent, "configurationEx")
	if err != nil {
		return false, err
	}
	config := property[types.ClusterConfigInfoEx](cluster, "configurationEx")
	if config.DasConfig.Enabled == nil {
		return valueOf(vm.runtime.DasVmProtection).DasProtected, nil
	}
	return *config.DasConfig.Enabled && restartPriority(config, vm.ref) != "disabled", nil
}

// restartPriority returns the VM's override of the HA restart priority, or the cluster's default.
func restartPriority(config types.ClusterConfigInfoEx, vm reference) string {
	for _, override := range config.DasVmConfig {
		priority := valueOf(override.DasSettings).RestartPriority
		isInherited := priority == "" || priority == "clusterRestartPriority"
		if override.Key.Value == vm.Value && !isInherited {
			return priority
		}
	}
	return valueOf(config.DasConfig.DefaultVmSettings).RestartPriority
}
