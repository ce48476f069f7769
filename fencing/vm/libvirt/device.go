//go:build vmclients

package libvirt

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	golibvirt "github.com/digitalocean/go-libvirt"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/vm"
	"github.com/quorate/quorate/internal/panics"
)

// Device is one VM, and all hypervisors on which it can run.
//
// No hypervisor knows whether the VM runs on another one. The source of a migration even reports
// "shut off (destroyed)" while the VM continues on the target. Every command and every reading
// therefore goes to all hypervisors.
type Device struct {
	// Dial opens the connections. Tests replace it before the first call.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)

	config      *vm.LibvirtConfig
	hypervisors []*hypervisor
	vmName      string // vmName is empty until a hypervisor has reported it.
	// destroyed is true if this device has destroyed the VM, and has not seen it active since. A
	// transient VM disappears when it is destroyed. Without that knowledge, a VM that no hypervisor
	// knows may be running on a hypervisor that is missing from the settings.
	destroyed bool
	history   fencing.VMHistory
	// stalledUnlisted holds the labels of hypervisors that have an unfinished stop, but are no longer
	// in the settings under that label. No reading can show that such a stop has finished.
	stalledUnlisted []string
}

var _ vm.Device = (*Device)(nil)

// hypervisor is the connection to one libvirt daemon. Only one goroutine uses it at a time.
type hypervisor struct {
	vm.LibvirtHost
	conn   net.Conn // conn and client are nil while the hypervisor is not connected.
	client *golibvirt.Libvirt

	// stoppingSince is when the first destroy was sent whose completion has not been observed.
	stoppingSince time.Time
	// stalled is true if a destroy was not seen to complete within vm.LibvirtDestroyLimit. A write of
	// the VM may then be pending, so the VM does not count as off on this hypervisor. See
	// unfinished.go.
	stalled bool
	// isVMLocked is true if the daemon has responded during the latest survey, but not about the VM.
	isVMLocked bool
	// hasStoppedVM is true if this device has stopped the VM here, or has sent a destroy that got no
	// response. It replaces the reason "destroyed", which a transient VM does not leave behind.
	hasStoppedVM bool
}

// New returns a device. It connects at the first call.
func New(config *vm.LibvirtConfig) *Device {
	d := &Device{config: config, Dial: fencing.NewDialer(config.CallTimeout).DialContext}
	for _, host := range config.Hosts {
		d.hypervisors = append(d.hypervisors, &hypervisor{LibvirtHost: host})
	}
	return d
}

// Name implements [fencing.Device].
func (d *Device) Name() string { return d.config.Name }

// RecallVM implements [fencing.VMRecaller].
func (d *Device) RecallVM(history fencing.VMHistory) { d.history = history }

// TimingOverrides implements [fencing.TimingOverrider].
func (d *Device) TimingOverrides() fencing.Timing { return d.config.Timing() }

// Close implements [fencing.Device]. It logs out, because libvirt logs an error for a connection
// that just ends.
func (d *Device) Close(ctx context.Context) error {
	return errors.Join(d.runOnAll(func(_ int, h *hypervisor) error {
		if h.client == nil {
			return nil
		}
		defer h.disconnect()
		return h.call(ctx, h.client.ConnectClose)
	})...)
}

// runOnAll calls f for all hypervisors concurrently. It returns one result for each hypervisor, in
// which an error names that hypervisor.
func (d *Device) runOnAll(f func(index int, h *hypervisor) error) []error {
	errs := make([]error, len(d.hypervisors))
	var group panics.Group
	for i, h := range d.hypervisors {
		group.Go(func() { errs[i] = h.wrapError(f(i, h)) })
	}
	group.Wait()
	return errs
}

// wrapError adds the name of the hypervisor to err. It returns nil for nil.
func (h *hypervisor) wrapError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("hypervisor %s: %w", h.Label, err)
}

// withCallTimeout returns a context that ends after the setting call_timeout.
func (d *Device) withCallTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, d.config.CallTimeout,
		fmt.Errorf("`call_timeout` of %v exceeded", d.config.CallTimeout))
}

// explainTimeout adds the next step to the error of a query that has run out of time. It returns
// other errors unchanged.
func (d *Device) explainTimeout(ctx context.Context, err error) error {
	if err == nil || isResponse(err) || isPermanent(err) {
		return err
	}
	// The dialer has its own timer, which can fire before that of ctx.
	netErr, isNetErr := errors.AsType[net.Error](err)
	isDialTimeout := isNetErr && netErr.Timeout()
	if !isDialTimeout && !errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return err
	}
	return fmt.Errorf("no response in time. If the hypervisor is only slow, raise `call_timeout` (currently %v).\n%w",
		d.config.CallTimeout, err)
}

// formatUUID returns a UUID in its usual text form.
func formatUUID(u [16]byte) string {
	return fmt.Sprintf("%x-%x-%x-%x-%x", u[:4], u[4:6], u[6:8], u[8:10], u[10:])
}
