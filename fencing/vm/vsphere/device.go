//go:build vmclients

package vsphere

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/vmware/govmomi/vim25/methods"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/vm"
	"github.com/quorate/quorate/internal/retry"
)

// The pause between two readings of a task doubles from the first value up to the second.
const (
	minTaskPollInterval = 250 * time.Millisecond
	maxTaskPollInterval = time.Second
)

var errFaultTolerance = errors.New("the VM cannot be fenced, because it uses vSphere Fault Tolerance. " +
	"Its secondary VM could keep running on another host. Turn off Fault Tolerance for this VM")

// Device fences one VM. It keeps no knowledge about the VM between calls, so a retry on another
// witness applies exactly the same rules.
type Device struct {
	config  *vm.VSphereConfig
	session *session
}

var _ vm.Device = (*Device)(nil)

// New returns a device that connects at its first call.
func New(config *vm.VSphereConfig) *Device {
	return &Device{config: config, session: newSession(config)}
}

// Name implements [fencing.Device].
func (d *Device) Name() string { return d.config.DeviceName() }

// TimingOverrides implements [fencing.TimingOverrider].
func (d *Device) TimingOverrides() fencing.Timing { return d.config.Timing() }

// Read implements [fencing.Device].
func (d *Device) Read(ctx context.Context) (fencing.Reading, error) {
	current, err := d.observeVM(ctx)
	return d.newReading(current), err
}

// observeVM searches for the VM and reads its status. It searches each time, because a copy with
// the same instance UUID can be registered and started at any moment.
func (d *Device) observeVM(ctx context.Context) (current status, err error) {
	err = d.session.runQuery(ctx, func() error {
		ref, err := d.session.findByUUID(ctx)
		if err == nil {
			current, err = d.session.readStatus(ctx, ref)
		}
		return err
	})
	return current, err
}

// newReading returns a reading with an unknown state for the zero status.
func (d *Device) newReading(current status) fencing.Reading {
	reading := fencing.Reading{
		State: fencing.PowerUnknown, At: time.Now(), Device: d.Name(), OffEvidence: fencing.EvidenceObservedOff,
	}
	if current.ref.Value != "" {
		reading.State, reading.Raw = current.powerState()
		reading.Identity = fmt.Sprintf("VM %s, instance UUID %s", current.name, d.config.UUID)
	}
	return reading
}

// Off implements [fencing.Device]. It also discards the saved memory of a suspended VM.
func (d *Device) Off(ctx context.Context) error {
	current, err := d.prepareCommand(ctx)
	if err != nil {
		return err
	}
	if current.isFaultTolerant() {
		return fmt.Errorf("%w: %w", fencing.ErrPermanent, errFaultTolerance)
	}
	return d.switchPower(ctx, current.ref, poweredOff)
}

// On implements [fencing.Device]. It powers a suspended VM off first. vSphere would otherwise resume
// the VM's memory, in which the database may still be the primary.
func (d *Device) On(ctx context.Context) error {
	current, err := d.prepareCommand(ctx)
	if err != nil {
		return err
	}
	switch current.runtime.PowerState {
	case poweredOn:
		// A command could resume the VM if a task is suspending it right now.
		return fencing.ErrAlreadyInState
	case poweredOff:
		return d.switchPower(ctx, current.ref, poweredOn)
	}
	// The next call powers the VM on, after it has seen that the saved memory is gone.
	if err := d.switchPower(ctx, current.ref, poweredOff); err != nil && !errors.Is(err, fencing.ErrAlreadyInState) {
		return err
	}
	return errors.New("the VM is not powered on yet. It was suspended, so this attempt only discarded its saved " +
		"memory. Power the VM on again")
}

// prepareCommand returns the status of a VM to which a command can be sent.
func (d *Device) prepareCommand(ctx context.Context) (status, error) {
	current, err := d.observeVM(ctx)
	if err == nil && !current.isConnected() {
		err = newConnectionError(current)
	}
	return current, fencing.WrapNotSent(err)
}

func newConnectionError(current status) error {
	return fmt.Errorf("the VM cannot be powered off or on, because vSphere reports it as %q. "+
		"Check its ESXi host and its datastore", current.runtime.ConnectionState)
}

// switchPower starts the task for a power state, and waits for its result.
func (d *Device) switchPower(ctx context.Context, ref reference, want types.VirtualMachinePowerState) error {
	task, err := d.startPowerTask(ctx, ref, want)
	if err == nil {
		err = d.awaitTask(ctx, task)
	} else if err = explainError(err); faultOf(err) == nil && !errors.Is(err, fencing.ErrPermanent) {
		err = fmt.Errorf("%w: %w", fencing.ErrNoResponse, err)
	}
	// The same fault is also returned for other states, such as suspended.
	if fault, ok := faultOf(err).(*types.InvalidPowerState); ok && fault.ExistingState == want {
		return fencing.ErrAlreadyInState
	}
	return err
}

func (d *Device) startPowerTask(
	ctx context.Context, ref reference, want types.VirtualMachinePowerState,
) (reference, error) {
	if want == poweredOn {
		started, err := requireResponse(methods.PowerOnVM_Task(ctx, d.session.client, &types.PowerOnVM_Task{This: ref}))
		return valueOf(started).Returnval, err
	}
	started, err := requireResponse(methods.PowerOffVM_Task(ctx, d.session.client, &types.PowerOffVM_Task{This: ref}))
	return valueOf(started).Returnval, err
}

// awaitTask returns nil if the task succeeds, and the fault of the task if it fails.
func (d *Device) awaitTask(ctx context.Context, ref reference) error {
	for pause := minTaskPollInterval; ; pause = min(2*pause, maxTaskPollInterval) {
		var task object
		err := d.session.runQuery(ctx, func() (err error) {
			task, err = d.session.retrieveObject(ctx, ref, "info.state", "info.error")
			return err
		})
		if err != nil {
			// The error is not wrapped. ErrPermanent would claim that the command was not executed.
			return fmt.Errorf("%w after it accepted the power command. The result of vSphere task %s is unknown. "+
				"Details: %v",
				fencing.ErrNoResponse, ref.Value, err)
		}
		switch property[types.TaskInfoState](task, "info.state") {
		case types.TaskInfoStateSuccess:
			return nil
		case types.TaskInfoStateError:
			return explainError(reportedFault{property[types.LocalizedMethodFault](task, "info.error")})
		}
		if !retry.Sleep(ctx, pause) {
			return fmt.Errorf("%w in time. vSphere accepted the power command, but has not reported that its task %s "+
				"is finished",
				fencing.ErrNoResponse, ref.Value)
		}
	}
}

// Close implements [fencing.Device]. It logs out, because servers limit the number of sessions.
func (d *Device) Close(ctx context.Context) error {
	defer d.session.transport.CloseIdleConnections()
	d.session.key = ""
	return d.session.logOut(ctx)
}
