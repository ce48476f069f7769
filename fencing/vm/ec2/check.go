//go:build vmclients

package ec2

import (
	"context"
	"fmt"

	"github.com/aws/aws-sdk-go-v2/aws"
	sdk "github.com/aws/aws-sdk-go-v2/service/ec2"
	"github.com/aws/aws-sdk-go-v2/service/ec2/types"

	"github.com/quorate/quorate/fencing"
)

// Check implements [fencing.Device]. It sends five requests, and one more for a Spot Instance.
func (d *Device) Check(ctx context.Context) (fencing.Readiness, error) {
	instance, err := d.describeInstance(ctx)
	if err != nil {
		return fencing.NewReadiness(d.readingOf(&types.Instance{}), err)
	}
	ready := fencing.Readiness{Reading: d.readingOf(instance), Placement: placementOf(instance)}
	if stateOf(instance) == types.InstanceStateNameTerminated {
		ready.AddWarning("instance %s is terminated. Fencing will fail once EC2 stops listing the instance. Set "+
			"`instance_id` to the ID of the replacement instance, or remove the host from the configuration",
			d.config.InstanceID)
		return ready, nil
	}
	d.warnAboutRestarts(&ready, instance)
	if err := d.checkStartPermission(ctx); err != nil {
		ready.AddWarning("%s may have to be started manually after fencing. Cause: %v", d.config.InstanceID, err)
	}
	// A temporary error is also returned, so that the caller does not take the result as final.
	var temporary error
	for _, err := range []error{
		d.checkNotSuspended(instance),
		d.checkAutoScaling(instance),
		d.checkInstanceStore(ctx, instance),
		d.checkSpotRequest(ctx, instance),
		d.checkStopProtection(ctx),
		d.checkStopPermission(ctx),
	} {
		ready.AddError(err)
		if err != nil && !isPermanent(err) {
			temporary = err
		}
	}
	return ready, temporary
}

// warnAboutRestarts adds a warning for each way in which an old primary can return without a
// command from Quorate.
func (d *Device) warnAboutRestarts(ready *fencing.Readiness, instance *types.Instance) {
	id := d.config.InstanceID
	if hibernation := instance.HibernationOptions; hibernation != nil && aws.ToBool(hibernation.Configured) {
		ready.AddWarning("%s has hibernation enabled, and cannot be fenced while it is hibernated. Either never "+
			"hibernate the instance, or replace it with one that is launched without hibernation", id)
	}
	if instance.InstanceLifecycle == types.InstanceLifecycleTypeSpot {
		ready.AddWarning("EC2 can interrupt and restart %s at any time, because it is a Spot Instance. "+
			"An interrupted instance cannot be fenced, because EC2 may resume it. Use an On-Demand Instance for a "+
			"database", id)
	}
	maintenance := instance.MaintenanceOptions
	if maintenance != nil && maintenance.AutoRecovery == types.InstanceAutoRecoveryStateDefault {
		ready.AddWarning("automatic recovery is on, so EC2 can boot instance %[1]s again after a hardware failure. "+
			"Make sure that the database does not start as a writable primary at boot. Alternatively, turn automatic "+
			"recovery off with `aws ec2 modify-instance-maintenance-options --instance-id %[1]s --auto-recovery "+
			"disabled`", id)
	}
}

// checkNotSuspended returns a permanent error if the instance is stopped but does not count as off.
func (d *Device) checkNotSuspended(instance *types.Instance) error {
	switch stopReasonOf(instance) {
	case reasonHibernated:
		return newPermanentError("%s is hibernated, so Quorate can neither fence it nor boot it. Starting the "+
			"instance would resume the old database process. If you no longer need the instance, terminate it. To "+
			"keep it, first block its network access. Only then start it, and stop it again without hibernation",
			d.config.InstanceID)
	case reasonSpotInterruption:
		return newPermanentError("%s is an interrupted Spot Instance, so Quorate can neither fence it nor boot it. "+
			"EC2 can restart it at any time. Wait for the restart, or terminate the instance", d.config.InstanceID)
	}
	return nil
}

// checkAutoScaling returns a permanent error if an Auto Scaling group would terminate the instance
// after a stop, which can delete its volumes.
func (d *Device) checkAutoScaling(instance *types.Instance) error {
	group := tagOf(instance, "aws:autoscaling:groupName")
	if group == "" {
		return nil
	}
	return newPermanentError("%s cannot be fenced, because its Auto Scaling group would terminate it after a stop. "+
		"Detach the instance from the group %q", d.config.InstanceID, group)
}

// checkInstanceStore returns a permanent error if a stop would erase local disks, unless the
// settings allow that. The description of an instance does not list those disks, so the function
// queries the instance type.
func (d *Device) checkInstanceStore(ctx context.Context, instance *types.Instance) error {
	if instance.RootDeviceType == types.DeviceTypeInstanceStore {
		return newPermanentError("%s cannot be stopped, because its root volume is an instance store. "+
			"Use an instance whose root volume is on EBS", d.config.InstanceID)
	}
	if d.config.AllowInstanceStoreLoss {
		return nil
	}
	output, err := d.client.DescribeInstanceTypes(ctx,
		&sdk.DescribeInstanceTypesInput{InstanceTypes: []types.InstanceType{instance.InstanceType}})
	if err != nil {
		return d.explainError("DescribeInstanceTypes", err)
	}
	if len(output.InstanceTypes) != 1 || output.InstanceTypes[0].InstanceStorageSupported == nil {
		return fmt.Errorf("EC2 did not report whether the instance type %q has local disks (an instance store). "+
			"Stopping the instance would erase such disks. Try again", instance.InstanceType)
	}
	if *output.InstanceTypes[0].InstanceStorageSupported {
		return newPermanentError("%s cannot be fenced, because a stop would erase its instance store. "+
			"The instance type %s has local disks. If you do not need the data on these disks, set "+
			"`allow_instance_store_loss`",
			d.config.InstanceID, instance.InstanceType)
	}
	return nil
}

// checkSpotRequest returns a permanent error for a Spot Instance that EC2 refuses to stop.
func (d *Device) checkSpotRequest(ctx context.Context, instance *types.Instance) error {
	if instance.InstanceLifecycle != types.InstanceLifecycleTypeSpot {
		return nil
	}
	unstoppable := newPermanentError("%s cannot be fenced, because EC2 cannot stop this Spot Instance. Use an "+
		"On-Demand Instance. A Spot Instance would need a persistent request, with no fleet or launch group",
		d.config.InstanceID)
	isInFleet := tagOf(instance, "aws:ec2:fleet-id") != "" || tagOf(instance, "aws:ec2spot:fleet-request-id") != ""
	if isInFleet || instance.SpotInstanceRequestId == nil {
		return unstoppable
	}
	output, err := d.client.DescribeSpotInstanceRequests(ctx,
		&sdk.DescribeSpotInstanceRequestsInput{SpotInstanceRequestIds: []string{*instance.SpotInstanceRequestId}})
	if err != nil {
		return d.explainError("DescribeSpotInstanceRequests", err)
	}
	for _, request := range output.SpotInstanceRequests {
		if request.Type == types.SpotInstanceTypePersistent && aws.ToString(request.LaunchGroup) == "" {
			return nil
		}
	}
	return unstoppable
}

func (d *Device) checkStopProtection(ctx context.Context) error {
	output, err := d.client.DescribeInstanceAttribute(ctx, &sdk.DescribeInstanceAttributeInput{
		InstanceId: &d.config.InstanceID, Attribute: types.InstanceAttributeNameDisableApiStop,
	})
	switch {
	case err != nil:
		return d.explainError("DescribeInstanceAttribute", err)
	case output.DisableApiStop == nil || output.DisableApiStop.Value == nil:
		return fmt.Errorf("fencing might fail. EC2 did not report whether %s has stop protection. Run the test again",
			d.config.InstanceID)
	case *output.DisableApiStop.Value:
		return d.newStopProtectionError()
	}
	return nil
}

func (d *Device) checkStopPermission(ctx context.Context) error {
	input := d.newStopInput()
	input.DryRun = aws.Bool(true)
	_, err := d.client.StopInstances(ctx, input)
	return d.explainDryRun("StopInstances", err)
}

func (d *Device) checkStartPermission(ctx context.Context) error {
	_, err := d.client.StartInstances(ctx,
		&sdk.StartInstancesInput{InstanceIds: []string{d.config.InstanceID}, DryRun: aws.Bool(true)})
	return d.explainDryRun("StartInstances", err)
}

// explainDryRun returns nil if a dry run has shown that the action is permitted. EC2 reports that
// with an error code.
func (d *Device) explainDryRun(action string, err error) error {
	switch {
	case err == nil:
		return newPermanentError("the API endpoint did not treat %s as a dry run, and may have executed it. Check "+
			"the state of the instance now. Then set `url` to a real Amazon EC2 endpoint, or remove `url`", action)
	case errorCode(err) == "DryRunOperation":
		return nil
	}
	return d.explainError(action, err)
}
