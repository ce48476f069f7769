package ceph

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/fencing"
)

// probeEntry names one process at an address that RFC 5737 reserves for documentation. Removing this
// absent entry tests the permission to change the blocklist, and creates no new map.
const probeEntry = "192.0.2.0:1/1"

// Check implements [fencing.Device]. It tests the addresses, every capability and every admin host.
func (d *Device) Check(ctx context.Context) (fencing.Readiness, error) {
	ctx, cancel := withReportingMargin(ctx)
	defer cancel()
	m, err := d.readMap(ctx)
	if err != nil {
		return fencing.NewReadiness(d.newReading(fencing.PowerUnknown, ""), err)
	}
	r := fencing.Readiness{Reading: d.readState(ctx, m)}
	if r.Reading.State == fencing.PowerTransition {
		r.AddWarning("a Ceph blocklist entry affects the host, but the host is not confirmed as fenced. Reason: %s. "+
			"Review the entries with `ceph osd blocklist ls`", r.Reading.Raw)
	}
	peers, err := d.listSessions(ctx)
	errs := []error{err, d.checkCoverage(peers), d.checkHarmless(ctx, peers)}
	if err == nil {
		d.describePeers(&r, peers)
	}
	errs = append(errs, d.probeDaemons(ctx, m, &r)...)
	for _, err := range errs {
		r.AddError(err)
	}
	for _, err := range runParallel(len(d.transports), func(i int) (err error) {
		if d.transports[i] != d.selected {
			_, err = d.readMapOn(ctx, d.transports[i])
		}
		return err
	}) {
		if err != nil {
			r.AddWarning("one of the admin hosts in `ssh_hosts` has failed, so fencing depends on the others. Cause: "+
				"%s", summarizeError(err))
		}
	}
	// A returned error that is not permanent makes the witness repeat the check early. It also hides
	// the reading, which must stay visible for a host that is fenced.
	if r.Reading.State == fencing.PowerOn && !slices.ContainsFunc(errs, isPermanent) {
		return r, errors.Join(errs...)
	}
	return r, nil
}

// describePeers reports the clients that were not seen, and other users of the addresses.
func (d *Device) describePeers(r *fencing.Readiness, peers []peer) {
	for _, client := range d.clients {
		if !slices.ContainsFunc(peers, func(p peer) bool { return p.user == client }) {
			r.Unverified = append(r.Unverified, fmt.Sprintf("the setting `addresses` was not verified, because the "+
				"host's cephx user %s is not connected. Repeat this check while the host is connected to Ceph", client))
		}
	}
	var others []string
	for _, p := range peers {
		isOtherClient := strings.HasPrefix(p.user, "client.") && !slices.Contains(d.clients, p.user)
		if isOtherClient && p.user != d.config.User && d.isHostAddress(p.address) {
			others = append(others, p.user)
		}
	}
	if len(others) > 0 {
		slices.Sort(others)
		r.AddWarning("fencing this host would also block other Ceph clients (%s). Check that "+
			"`addresses` lists only this host's addresses. If those clients belong to this host, add them to `clients`",
			strings.Join(slices.Compact(others), ", "))
	}
}

// probeDaemons tries the commands that a confirmation needs. It adds warnings to r, and returns
// the errors.
func (d *Device) probeDaemons(ctx context.Context, m *osdMap, r *fencing.Readiness) []error {
	pools, err := m.selectPools(d.pools)
	if err != nil {
		return []error{err}
	}
	probes := []func() error{
		func() error { return d.runCommand(ctx, nil, "osd", "blocklist", "rm", probeEntry) },
		func() error {
			err := d.probeManager(ctx, m, pools)
			if err != nil && !m.hasDownOSD() && !isPermanent(err) {
				r.AddWarning("Quorate cannot read the placement group (PG) states from a Ceph manager. It needs them "+
					"to confirm fencing while an OSD is down. Details: %s", summarizeError(err))
				return nil
			}
			return err
		},
	}
	servers, err := d.listMetadataServers(ctx, pools)
	for _, name := range servers {
		probes = append(probes, func() error { return d.runCommand(ctx, nil, "tell", name, "status") })
	}
	for _, o := range m.OSDs {
		if o.Up == 1 {
			probes = append(probes, func() error {
				_, err := d.hasRequestsInFlight(ctx, o.daemonName())
				return err
			})
		}
	}
	return append(runParallel(len(probes), func(i int) error { return probes[i]() }), err)
}

// probeManager first asks the monitors for a manager, because a command would wait for one.
func (d *Device) probeManager(ctx context.Context, m *osdMap, pools map[int]bool) error {
	var status struct{ Available bool }
	if err := d.runCommand(ctx, &status, "mgr", "stat"); err != nil {
		return err
	}
	if !status.Available {
		return errors.New("no Ceph manager is running. Run a manager at each site")
	}
	if m.hasDownOSD() {
		return d.confirmPeering(ctx, m, pools)
	}
	return d.runCommand(ctx, nil, "pg", "dump", "summary")
}
