//go:build vmclients

package proxmox

import (
	"context"
	"errors"
	"fmt"
	"time"

	pve "github.com/luthermonson/go-proxmox"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/vm"
)

// Device is one VM in a Proxmox VE cluster.
type Device struct {
	config    *vm.ProxmoxConfig
	endpoints []*endpoint

	// current is the endpoint in use, and location is where the VM was last found. Both may be nil
	// or outdated. An Off reading verifies them again.
	current  *endpoint
	location *location
	command  command
}

var _ vm.Device = (*Device)(nil)

// New returns a device. It does no I/O.
func New(config *vm.ProxmoxConfig) *Device {
	d := &Device{config: config}
	for _, node := range config.Nodes {
		d.endpoints = append(d.endpoints, newEndpoint(config, node))
	}
	return d
}

// Name implements [fencing.Device].
func (d *Device) Name() string { return d.config.DeviceName() }

// TimingOverrides implements [fencing.TimingOverrider].
func (d *Device) TimingOverrides() fencing.Timing { return d.config.Timing() }

// Read implements [fencing.Device]. It returns an error if no configured node has quorum, or if the
// node of the VM is offline, so that the next fencing level starts soon.
func (d *Device) Read(ctx context.Context) (fencing.Reading, error) {
	o, err := d.observeVM(ctx)
	if errors.As(err, new(responseError)) {
		return d.newReading(observation{state: fencing.PowerUnknown, summary: err.Error()}), nil
	}
	if err != nil {
		return d.newReading(observation{state: fencing.PowerUnknown}), err
	}
	if o.state != d.command.goal {
		d.current.refreshCommand(ctx, &d.command)
		if d.command.failure != "" {
			o.summary += ", task failed: " + d.command.failure
		}
	}
	return d.newReading(o), nil
}

func (d *Device) newReading(o observation) fencing.Reading {
	reading := fencing.Reading{
		State: o.state, Raw: o.summary, At: time.Now(), Device: d.Name(), OffEvidence: fencing.EvidenceObservedOff,
	}
	if d.location != nil {
		reading.Identity = fmt.Sprintf("%s (VM %d, UUID %s)",
			d.location.config.textOf("name"), d.config.VMID, d.config.UUID)
	}
	return reading
}

// Off implements [fencing.Device]. It sends no command while the VM is locked.
func (d *Device) Off(ctx context.Context) error {
	d.location = nil // A command names only the VMID, so the UUID is checked just before it.
	o, err := d.observeBeforeStop(ctx)
	if err == nil {
		err = o.checkStoppable(d.config.VMID)
	}
	if err != nil {
		return fencing.WrapNotSent(err)
	}
	if o.state == fencing.PowerUnknown {
		// The next reading must contact the node first, to tell a slow status from a lost node.
		defer func() { d.location = nil }()
	}
	// The task sends SIGTERM if QEMU has not exited after this many seconds. The default is 60.
	parameters := map[string]int{"timeout": 1}
	if !o.status.isHAResource() {
		// A shutdown task has the VM's lock file, and the stop would have to wait for it. The API
		// rejects this parameter for an HA resource, and in versions before Proxmox VE 8.2.
		parameters["overrule-shutdown"] = 1
		if err = d.sendCommand(ctx, fencing.PowerOff, "stop", parameters); !errors.Is(err, pve.ErrBadRequest) {
			return err
		}
		delete(parameters, "overrule-shutdown")
	}
	return d.sendCommand(ctx, fencing.PowerOff, "stop", parameters)
}

// On implements [fencing.Device]. It refuses to resume a VM that is paused or hibernated, because
// the database in that VM may still believe that it is the primary.
func (d *Device) On(ctx context.Context) error {
	d.location = nil
	o, err := d.observeVM(ctx)
	// A backup of a stopped VM runs QEMU in the state prelaunch. A start boots the guest in it.
	hasMemory := o.status.Status == "running" && o.status.QMPStatus != "prelaunch"
	switch {
	case err != nil:
		return fencing.WrapNotSent(err)
	case o.state == fencing.PowerOn:
		return fencing.ErrAlreadyInState
	case hasMemory:
		return fmt.Errorf("%w: VM %d was not started because it is not fully off (%s). Power it off first",
			fencing.ErrPermanent, d.config.VMID, o.summary)
	case o.isSaved:
		return fmt.Errorf("%w: %w", fencing.ErrPermanent, hibernationError(d.config.VMID))
	}
	return d.sendCommand(ctx, fencing.PowerOn, "start", map[string]int{})
}

// sendCommand starts a task on the VM's node, and does not wait for it.
func (d *Device) sendCommand(ctx context.Context, goal fencing.PowerState, action string, body map[string]int) error {
	ctx, cancel := context.WithTimeout(ctx, d.current.timeout)
	defer cancel()
	node := d.location.Node
	var upid string
	if err := d.current.client.Post(ctx, vmPath(node, d.config.VMID)+"/status/"+action, body, &upid); err != nil {
		return d.current.explainError(err)
	}
	if d.command.goal != goal {
		d.command = command{goal: goal}
	}
	// A task can take longer to fail than the interval between commands, so the oldest one is kept.
	if d.command.path == "" {
		d.command.path = taskPath(node, upid)
	}
	return nil
}

// Close implements [fencing.Device]. An API token has no session that could be ended.
func (d *Device) Close(context.Context) error {
	d.current, d.location, d.command = nil, nil, command{}
	for _, e := range d.endpoints {
		e.hasFailed = false
		e.transport.CloseIdleConnections()
	}
	return nil
}
