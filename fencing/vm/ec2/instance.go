//go:build vmclients

package ec2

import (
	"fmt"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	sdk "github.com/aws/aws-sdk-go-v2/service/ec2"
	"github.com/aws/aws-sdk-go-v2/service/ec2/types"

	"github.com/quorate/quorate/fencing"
)

// An instance that is stopped for one of these reasons is suspended, and does not count as off.
const (
	// reasonHibernated means that the next start resumes the instance from its saved memory.
	reasonHibernated = "Client.UserInitiatedHibernate"
	// reasonSpotInterruption means that EC2 starts the instance again when capacity is available.
	reasonSpotInterruption = "Server.SpotInstanceShutdown"
)

func instancesIn(output *sdk.DescribeInstancesOutput) (instances []types.Instance) {
	for _, reservation := range output.Reservations {
		instances = append(instances, reservation.Instances...)
	}
	return instances
}

func stateOf(instance *types.Instance) types.InstanceStateName {
	if instance.State == nil {
		return ""
	}
	return instance.State.Name
}

func isStopped(state *types.InstanceState) bool {
	return state != nil && state.Name == types.InstanceStateNameStopped
}

// stopReasonOf returns the code of the reason why an instance is stopped, or "" in any other state.
func stopReasonOf(instance *types.Instance) string {
	if !isStopped(instance.State) || instance.StateReason == nil {
		return ""
	}
	return aws.ToString(instance.StateReason.Code)
}

// tagOf returns the value of a tag, or "" if the instance does not have the tag.
func tagOf(instance *types.Instance, key string) string {
	for _, tag := range instance.Tags {
		if aws.ToString(tag.Key) == key {
			return aws.ToString(tag.Value)
		}
	}
	return ""
}

// powerStateOf returns the power state of an instance, and the state in the words of EC2.
func powerStateOf(instance *types.Instance) (state fencing.PowerState, raw string) {
	raw = string(stateOf(instance))
	if reason := stopReasonOf(instance); reason == reasonHibernated || reason == reasonSpotInterruption {
		return fencing.PowerUnknown, fmt.Sprintf("%s (%s)", raw, reason)
	}
	switch stateOf(instance) {
	case types.InstanceStateNameRunning:
		return fencing.PowerOn, raw
	case types.InstanceStateNameStopped, types.InstanceStateNameTerminated:
		return fencing.PowerOff, raw
	case types.InstanceStateNamePending, types.InstanceStateNameStopping, types.InstanceStateNameShuttingDown:
		return fencing.PowerTransition, raw
	}
	return fencing.PowerUnknown, raw
}

func (d *Device) readingOf(instance *types.Instance) fencing.Reading {
	state, raw := powerStateOf(instance)
	identity := aws.ToString(instance.InstanceId)
	if name := tagOf(instance, "Name"); name != "" {
		identity = fmt.Sprintf("%s (%s)", name, identity)
	}
	return fencing.Reading{
		State: state, Raw: raw, At: time.Now(),
		Device: d.Name(), Identity: identity, OffEvidence: fencing.EvidenceObservedOff,
	}
}

// placementOf returns where an instance runs. EC2 names the physical machine only if it is a
// Dedicated Host.
func placementOf(instance *types.Instance) fencing.Placement {
	if instance.Placement == nil {
		return fencing.Placement{}
	}
	placement := fencing.Placement{Zone: aws.ToString(instance.Placement.AvailabilityZone)}
	if stateOf(instance) == types.InstanceStateNameRunning {
		placement.Hypervisor = aws.ToString(instance.Placement.HostId)
	}
	return placement
}
