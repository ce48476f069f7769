package remote

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/vm"
)

// logoutTimeout limits the closing of a device.
const logoutTimeout = time.Second

var errRestarted = errors.New(ProgramName + " was restarted during the operation")

var lastSession atomic.Uint64

// device forwards each call to the driver's device in the child.
type device struct {
	program  *program
	driver   string
	settings map[string]string
	purpose  vm.Purpose
	config   vm.Config
	timing   fencing.Timing // timing is the latest result of the driver's TimingOverrides.

	// child is the process that has the driver's device under the number session. It is nil before
	// the first call and after Close.
	child   *child
	session uint64

	// offSent is true if a power-off may have been sent since the last Close.
	offSent bool
	// mustRepeatOff is true if the child that sent a power-off has ended. What the driver learned
	// from that command is lost, and could have been a reason to distrust an Off reading. Off is
	// therefore not reported until the platform has accepted the command from the new child.
	mustRepeatOff bool
	// unfinishedStop is the driver's latest UnfinishedStop. A new child starts with this value.
	unfinishedStop string
	history        fencing.VMHistory
}

var (
	_ fencing.TimingOverrider = (*device)(nil)
	_ fencing.StopTracker     = (*device)(nil)
	_ fencing.VMRecaller      = (*device)(nil)
)

// Open returns a device of the named driver in [vm.Parsers]. It validates the settings without
// starting the child. The error lists all invalid settings at once.
func Open(driver string, settings map[string]string) (fencing.Device, error) {
	d, err := shared.openDevice(driver, settings, vm.ForFencing)
	if err != nil {
		return nil, err
	}
	return d, nil
}

// OpenFinder is like [Open], but the settings need not identify a VM. The finder logs out after
// each search, and is safe for concurrent use.
func OpenFinder(driver string, settings map[string]string) (fencing.VMFinder, error) {
	d, err := shared.openDevice(driver, settings, vm.ForSearch)
	if err != nil {
		return nil, err
	}
	return d, nil
}

func (p *program) openDevice(driver string, settings map[string]string, purpose vm.Purpose) (*device, error) {
	parse := vm.Parsers[driver]
	if parse == nil {
		return nil, fmt.Errorf("%q is not a driver for virtual machines. Use one of these: %s",
			driver, strings.Join(slices.Sorted(maps.Keys(vm.Parsers)), ", "))
	}
	config, err := parse(settings, purpose)
	if err != nil {
		return nil, err
	}
	return &device{
		program:  p,
		driver:   driver,
		settings: maps.Clone(settings),
		purpose:  purpose,
		config:   config,
		timing:   config.Timing(),
	}, nil
}

func (d *device) Name() string                    { return d.config.DeviceName() }
func (d *device) TimingOverrides() fencing.Timing { return d.timing }

func (d *device) UnfinishedStop() string             { return d.unfinishedStop }
func (d *device) RecallUnfinishedStop(places string) { d.unfinishedStop = places }
func (d *device) RecallVM(history fencing.VMHistory) { d.history = history }

// Addresses returns the servers to which the driver connects, so that they can be validated.
func (d *device) Addresses() []string { return d.config.Addresses() }

// Prepare starts the child, and waits until it is ready or has failed, or until ctx ends. An
// appliance first unpacks the program, which can take longer than the timeout of a device. The next
// call reports a failure.
func (d *device) Prepare(ctx context.Context) {
	c, err := d.program.beginCall()
	if err != nil {
		return
	}
	defer d.program.endCall()
	_ = c.awaitGreeting(ctx)
}

func (d *device) Read(ctx context.Context) (fencing.Reading, error) {
	resp, err := d.callDriver(ctx, &request{Method: methodRead})
	reading := resp.Reading
	if d.mustRepeatOff && reading.State == fencing.PowerOff {
		reading.State = fencing.PowerUnknown
		reading.Raw += ", but Quorate's VM driver restarted and lost track of the power-off"
		reading.Parts = nil // The parts would take precedence over the state.
	}
	return reading, err
}

func (d *device) Off(ctx context.Context) error {
	_, err := d.callDriver(ctx, &request{Method: methodOff})
	if err == nil || errors.Is(err, fencing.ErrAlreadyInState) {
		d.mustRepeatOff = false
	}
	return err
}

func (d *device) On(ctx context.Context) error {
	_, err := d.callDriver(ctx, &request{Method: methodOn})
	return err
}

func (d *device) Check(ctx context.Context) (fencing.Readiness, error) {
	resp, err := d.callDriver(ctx, &request{Method: methodCheck})
	ready := resp.Readiness
	if resp.Timing == nil { // The driver was not called.
		return fencing.NewReadiness(resp.Reading, err)
	}
	if want := d.program.expectedRelease(); want != "" && want != d.child.release {
		ready.AddWarning("%s has version %.40s, but witnessd has version %s. "+
			"Install the same version of both programs, and restart witnessd", ProgramName, d.child.release, want)
	}
	return ready, err
}

// FindVMs searches with a device of its own, which it closes afterwards.
func (d *device) FindVMs(ctx context.Context, query fencing.VMQuery) ([]fencing.VM, error) {
	search := &device{program: d.program, driver: d.driver, settings: d.settings, purpose: d.purpose}
	resp, err := search.callDriver(ctx, &request{Method: methodFind, Query: query})
	_ = search.Close(ctx) // A session that stays open times out on the platform.
	return resp.VMs, err
}

// Close closes the driver's device and removes it from the child. It never starts a child.
func (d *device) Close(ctx context.Context) error {
	c := d.child
	d.child = nil
	d.offSent = false
	d.mustRepeatOff = false
	if c == nil || c.hasEnded() {
		return nil
	}
	// The request must be sent even if ctx has ended, or the child would keep the device forever.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), logoutTimeout)
	defer cancel()
	req := &request{
		Method:     methodClose,
		Device:     d.session,
		Deadline:   encodeDeadline(ctx),
		RemoteOnly: fencing.IsRemoteOnly(ctx),
	}
	resp, err := c.executeRequest(ctx, req)
	if err == nil && resp.Error != nil {
		return resp.Error
	}
	return err
}

// callDriver completes req, executes it in the child, and returns the results of the driver. The
// response is empty if the child has not responded.
func (d *device) callDriver(ctx context.Context, req *request) (*response, error) {
	if err := ctx.Err(); err != nil {
		return &response{}, markNotSent(req.Method, err)
	}
	c, err := d.program.beginCall()
	if err != nil {
		return &response{}, markNotSent(req.Method, err)
	}
	defer d.program.endCall()
	if d.child != nil && d.child != c {
		// The error makes the power-off sequence treat the device like a BMC that has restarted.
		d.forgetChild()
		return &response{}, markNotSent(req.Method, errRestarted)
	}
	if d.child == nil {
		d.child = c
		d.session = lastSession.Add(1)
	}
	req.Device = d.session
	req.Driver = d.driver
	req.Settings = d.settings
	req.Purpose = d.purpose
	req.UnfinishedStop = d.unfinishedStop
	req.History = d.history
	req.Deadline = encodeDeadline(ctx)
	req.RemoteOnly = fencing.IsRemoteOnly(ctx)
	d.offSent = d.offSent || req.Method == methodOff
	resp, err := c.executeRequest(ctx, req)
	if err != nil {
		if c.hasEnded() {
			d.forgetChild()
		}
		return &response{}, err
	}
	if resp.Timing != nil {
		d.timing = *resp.Timing
		d.unfinishedStop = resp.UnfinishedStop
	}
	if resp.Error != nil {
		return resp, resp.Error
	}
	return resp, nil
}

// forgetChild records that the driver's device was lost with its process.
func (d *device) forgetChild() {
	d.child = nil
	d.mustRepeatOff = d.offSent
}
