package ceph

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/fencing"
)

// Device is the access of one host to one Ceph cluster. It implements [fencing.Device].
type Device struct {
	config     Config
	monitors   []string
	servers    []string // servers lists the monitors or admin hosts to which the witness connects.
	addresses  []netip.Addr
	clients    []string
	pools      []string
	transports []transport

	selected transport
	progress progress
}

// Name implements [fencing.Device].
func (d *Device) Name() string { return d.config.Name }

var _ fencing.StorageDevice = (*Device)(nil)

// FencesStorage implements [fencing.StorageDevice].
func (d *Device) FencesStorage() {}

// Addresses returns the configured servers to which the witness connects, as HOST:PORT.
func (d *Device) Addresses() []string { return d.servers }

// TimingOverrides implements [fencing.TimingOverrider].
func (d *Device) TimingOverrides() fencing.Timing {
	call := 3 * d.config.CallTimeout // One call of the device runs several commands.
	return fencing.Timing{
		ContactTimeout: call,
		CallTimeout:    call,
		// After a site failure, Ceph must elect a monitor, mark OSDs down and replace its manager.
		OffAttemptTimeout: 90*time.Second + call,
		OnAttemptTimeout:  30*time.Second + call,
		FastPollInterval:  500 * time.Millisecond,
		ResendInterval:    call,
		// An entry is durable, so there is no temporary Off state to wait out.
		Linger: time.Millisecond,
	}
}

// Read implements [fencing.Device]. While the host is only partly fenced, the state is
// [fencing.PowerTransition], and Raw has the reason.
func (d *Device) Read(ctx context.Context) (fencing.Reading, error) {
	ctx, cancel := withReportingMargin(ctx)
	defer cancel()
	m, err := d.readMap(ctx)
	if err != nil {
		return d.newReading(fencing.PowerUnknown, ""), err
	}
	return d.readState(ctx, m), nil
}

func (d *Device) readState(ctx context.Context, m *osdMap) fencing.Reading {
	if !slices.ContainsFunc(d.addresses, m.hasEntry) {
		if m.checkNoRange(d.addresses) != nil {
			return d.newReading(fencing.PowerTransition, "only the host's network is blocklisted. Fencing needs a "+
				"separate entry for each address of the host")
		}
		return d.newReading(fencing.PowerOn, "not blocklisted")
	}
	if err := d.confirmFence(ctx, m); err != nil {
		r := d.newReading(fencing.PowerTransition, summarizeError(err))
		r.LacksEntry = slices.ContainsFunc(d.addresses, func(ip netip.Addr) bool { return !m.hasLastingEntry(ip) })
		return r
	}
	return d.newReading(fencing.PowerOff, fmt.Sprintf("blocklisted in OSD map epoch %d", d.progress.epoch))
}

func (d *Device) newReading(state fencing.PowerState, raw string) fencing.Reading {
	return fencing.Reading{
		State: state, Raw: raw, At: time.Now(), Device: d.Name(), OffEvidence: fencing.EvidenceStorage,
		Identity: fmt.Sprintf("%v in Ceph cluster %s", d.addresses, d.config.FSID),
	}
}

// summarizeError returns the first line of an error for an operator.
func summarizeError(err error) string {
	line, _, _ := strings.Cut(strings.ReplaceAll(err.Error(), fencing.ErrPermanent.Error()+": ", ""), "\n")
	return line
}

// withReportingMargin returns a context that ends before ctx, so that a call can still report which
// daemon did not respond.
func withReportingMargin(ctx context.Context) (context.Context, context.CancelFunc) {
	if deadline, ok := ctx.Deadline(); ok {
		return context.WithTimeout(ctx, time.Until(deadline)*9/10)
	}
	return context.WithCancel(ctx)
}

// Off adds a lasting entry for each address. It changes nothing if Ceph shows that the addresses are
// wrong, or that blocklisting them would harm the cluster.
func (d *Device) Off(ctx context.Context) error {
	m, err := d.readMap(ctx)
	if err != nil {
		return fencing.WrapNotSent(err)
	}
	sessions, err := d.listSessions(ctx)
	_, poolErr := m.selectPools(d.pools)
	if err = errors.Join(err, poolErr, d.checkCoverage(sessions), d.checkHarmless(ctx, sessions)); err != nil {
		return fencing.WrapNotSent(err)
	}
	return errors.Join(runParallel(len(d.addresses), func(i int) error {
		ip := d.addresses[i]
		if m.hasLastingEntry(ip) {
			return nil
		}
		// Ceph 16.2.15 reports the new expiry time for an existing entry, but keeps the old one.
		if err := d.removeEntry(ctx, m, ip); err != nil {
			return err
		}
		return d.runCommand(ctx, nil, "osd", "blocklist", "add", formatEntry(ip), entrySeconds)
	})...)
}

// On removes the entry of each address. It keeps the entries for single client processes, which Ceph
// adds when it breaks a lock or evicts a client.
func (d *Device) On(ctx context.Context) error {
	m, err := d.readMap(ctx)
	if err != nil {
		return fencing.WrapNotSent(err)
	}
	if err := m.checkNoRange(d.addresses); err != nil {
		return err
	}
	return errors.Join(runParallel(len(d.addresses), func(i int) error {
		return d.removeEntry(ctx, m, d.addresses[i])
	})...)
}

func (d *Device) removeEntry(ctx context.Context, m *osdMap, ip netip.Addr) error {
	if !m.hasEntry(ip) {
		return nil
	}
	return d.runCommand(ctx, nil, "osd", "blocklist", "rm", formatEntry(ip))
}

// Close implements [fencing.Device].
func (d *Device) Close(context.Context) error {
	for _, t := range d.transports {
		t.disconnect()
	}
	d.selected = nil
	d.progress = progress{}
	return nil
}
