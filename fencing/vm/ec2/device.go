//go:build vmclients

package ec2

import (
	"context"
	"fmt"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	sdk "github.com/aws/aws-sdk-go-v2/service/ec2"
	"github.com/aws/aws-sdk-go-v2/service/ec2/types"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/vm"
)

// Device is one EC2 instance. It is not safe for concurrent use.
type Device struct {
	config *vm.EC2Config
	// client has hundreds of operations. The linker keeps only those that this package calls.
	client *sdk.Client
	http   *httpClient
	role   *instanceRole

	// lastDescription is the latest description of the instance, or nil.
	lastDescription *types.Instance
	// isStopping is true from the first stop request until On or Close.
	isStopping bool
}

var _ vm.Device = (*Device)(nil)

// New returns a device, and performs no I/O.
func New(config *vm.EC2Config) *Device {
	d := &Device{config: config, http: newHTTPClient(config), role: newInstanceRole()}
	// These options are complete, so the SDK reads no credentials from the environment or from files.
	d.client = sdk.New(sdk.Options{
		Region:       config.Region,
		BaseEndpoint: &config.URL,
		Credentials:  aws.CredentialsProviderFunc(d.retrieveCredentials),
		HTTPClient:   d.http,
		Retryer:      aws.NopRetryer{}, // Package fencing decides when a call is repeated.
	})
	return d
}

func (d *Device) retrieveCredentials(ctx context.Context) (aws.Credentials, error) {
	if d.config.UseInstanceRole {
		return d.role.retrieveCredentials(ctx)
	}
	return aws.Credentials{AccessKeyID: d.config.AccessKey, SecretAccessKey: d.config.Secret}, nil
}

// Name implements [fencing.Device].
func (d *Device) Name() string { return d.config.DeviceName() }

// TimingOverrides implements [fencing.TimingOverrider].
func (d *Device) TimingOverrides() fencing.Timing { return d.config.Timing() }

// Read implements [fencing.Device].
//
// DescribeInstances can still report an earlier stop after the instance has been started again.
// That must never confirm a power-off. Between Off and Close, Read therefore verifies each
// "stopped" by repeating the stop request, whose response has the state on which EC2 acted. At any
// other time Read changes nothing, and its Off reading confirms nothing without a later command.
func (d *Device) Read(ctx context.Context) (fencing.Reading, error) {
	instance, err := d.describeInstance(ctx)
	if err != nil {
		return d.handleReadError(err)
	}
	reading := d.readingOf(instance)
	// A terminated instance can never start again, so that state cannot be out of date.
	if !d.isStopping || reading.State != fencing.PowerOff || stateOf(instance) == types.InstanceStateNameTerminated {
		return reading, nil
	}
	wasStopped, err := d.requestStop(ctx)
	if err != nil {
		return d.handleReadError(err)
	}
	if !wasStopped {
		reading.State = fencing.PowerTransition
		reading.Raw = "still stopping"
	}
	return reading, nil
}

// handleReadError turns a temporary error response, such as throttling, into an unknown state.
func (d *Device) handleReadError(err error) (fencing.Reading, error) {
	reading := d.readingOf(&types.Instance{})
	if code := errorCode(err); code != "" && !isPermanent(err) {
		reading.Raw = code
		return reading, nil
	}
	return reading, err
}

// Off implements [fencing.Device]. It refuses to stop an instance if that would destroy data.
func (d *Device) Off(ctx context.Context) error {
	instance := d.lastDescription
	if instance == nil {
		var err error
		if instance, err = d.describeInstance(ctx); err != nil {
			return fencing.WrapNotSent(err)
		}
	}
	if stateOf(instance) == types.InstanceStateNameTerminated {
		return fencing.ErrAlreadyInState
	}
	if !d.isStopping {
		if err := d.checkAutoScaling(instance); err != nil {
			return err
		}
		if err := d.checkInstanceStore(ctx, instance); err != nil {
			return fencing.WrapNotSent(err)
		}
	}
	d.isStopping = true // A request that fails may still have been executed.
	wasStopped, err := d.requestStop(ctx)
	if err != nil || !wasStopped {
		return err
	}
	if err := d.checkNotSuspended(instance); err != nil {
		return err
	}
	return fencing.ErrAlreadyInState
}

// requestStop sends a forced stop, and reports whether the instance was already stopped.
func (d *Device) requestStop(ctx context.Context) (wasStopped bool, err error) {
	// A process that was suspended can run before its context is canceled. A late request could
	// stop an instance that another witness has started in the meantime.
	if deadline, ok := ctx.Deadline(); ok && !time.Now().Before(deadline) {
		return false, fencing.WrapNotSent(context.DeadlineExceeded)
	}
	output, err := d.client.StopInstances(ctx, d.newStopInput())
	if err != nil {
		return false, d.explainError("StopInstances", err)
	}
	changes := output.StoppingInstances
	if len(changes) != 1 || aws.ToString(changes[0].InstanceId) != d.config.InstanceID {
		return false, fmt.Errorf("unexpected response to StopInstances. EC2 should have listed the instance %s and "+
			"no other",
			d.config.InstanceID)
	}
	return isStopped(changes[0].PreviousState) && isStopped(changes[0].CurrentState), nil
}

// newStopInput returns the request for a power-off. With Force alone, EC2 would first let the
// operating system shut down.
func (d *Device) newStopInput() *sdk.StopInstancesInput {
	return &sdk.StopInstancesInput{
		InstanceIds: []string{d.config.InstanceID}, Force: aws.Bool(true), SkipOsShutdown: aws.Bool(true),
	}
}

// On implements [fencing.Device]. It refuses to start a hibernated instance, because the old
// primary would continue from its saved memory.
func (d *Device) On(ctx context.Context) error {
	d.isStopping = false
	instance, err := d.describeInstance(ctx)
	if err != nil {
		return fencing.WrapNotSent(err)
	}
	switch state := stateOf(instance); state {
	case types.InstanceStateNameStopped:
	case types.InstanceStateNamePending, types.InstanceStateNameRunning:
		return fencing.ErrAlreadyInState
	case types.InstanceStateNameShuttingDown, types.InstanceStateNameTerminated:
		return newPermanentError("%s cannot be started because it was terminated", d.config.InstanceID)
	default:
		return fencing.WrapNotSent(fmt.Errorf("%s cannot be started while it is in the state %q",
			d.config.InstanceID, state))
	}
	if err := d.checkNotSuspended(instance); err != nil {
		return err
	}
	_, err = d.client.StartInstances(ctx, &sdk.StartInstancesInput{InstanceIds: []string{d.config.InstanceID}})
	return d.explainError("StartInstances", err)
}

// Close implements [fencing.Device].
func (d *Device) Close(context.Context) error {
	d.isStopping = false
	d.lastDescription = nil
	d.http.CloseIdleConnections()
	return nil
}

// describeInstance returns the description of the instance, which can be out of date.
func (d *Device) describeInstance(ctx context.Context) (*types.Instance, error) {
	output, err := d.client.DescribeInstances(ctx,
		&sdk.DescribeInstancesInput{InstanceIds: []string{d.config.InstanceID}})
	if err != nil {
		return nil, d.explainError("DescribeInstances", err)
	}
	instances := instancesIn(output)
	if len(instances) == 0 {
		return nil, d.newNotFoundError()
	}
	if len(instances) > 1 || aws.ToString(instances[0].InstanceId) != d.config.InstanceID {
		return nil, fmt.Errorf("unexpected response to DescribeInstances. Quorate asked for %s, but the response "+
			"lists other instances. If `url` is set, check that it is an Amazon EC2 endpoint",
			d.config.InstanceID)
	}
	d.lastDescription = &instances[0]
	return d.lastDescription, nil
}
