//go:build vmclients

package libvirt

import (
	"context"
	"errors"
	"fmt"
	"slices"

	golibvirt "github.com/digitalocean/go-libvirt"
)

// This file detects a VM that has migrated to a hypervisor that is missing from the settings.
//
// Invariant: while a hypervisor reports "shut off (migrated)", the VM counts as off only with
// evidence that the migration has led to a listed hypervisor. Otherwise the VM may still be running,
// and a confirmation or a power-on would give its data a second writer.
//
// libvirt does not report the target of a migration. A target also forgets that it has run the VM when
// its daemon restarts, or when a transient VM stops. Only the witnesses' records can then identify the
// target.

// hasMigratedAway reports whether the last run of the VM on this hypervisor has ended in a migration.
func (s domainStatus) hasMigratedAway() bool { return s.isShutOffAs(golibvirt.DomainShutoffMigrated) }

// hasEndedHere reports whether the hypervisor remembers that a run of the VM has ended there. The
// reason "failed" does not count, because an aborted incoming migration leaves it too.
func (s domainStatus) hasEndedHere() bool {
	return slices.ContainsFunc([]golibvirt.DomainShutoffReason{
		golibvirt.DomainShutoffShutdown, golibvirt.DomainShutoffDestroyed,
		golibvirt.DomainShutoffCrashed, golibvirt.DomainShutoffSaved,
	}, s.isShutOffAs)
}

// checkMigration returns an error if all hypervisors report that the VM is off, but the VM may have
// migrated to another one.
func (d *Device) checkMigration(ctx context.Context, s survey) error {
	source := slices.IndexFunc(s.statuses, domainStatus.hasMigratedAway)
	if source < 0 || !s.isOffEverywhere() {
		return nil
	}
	hasPossibleTarget := false
	for i, status := range s.statuses {
		if status.hasMigratedAway() {
			continue
		}
		hasPossibleTarget = true
		if status.hasEndedHere() || d.hypervisors[i].hasStoppedVM || d.history.IsOff {
			return nil
		}
	}
	if hasPossibleTarget && d.history.Hypervisor != "" {
		if isExplained, err := d.wasLastSeenOnTarget(ctx, s); isExplained || err != nil {
			return err
		}
	}
	return newPermanentError("the VM has migrated away from %s to an unknown destination, and may be running there. "+
		"Find the hypervisor that now runs the VM, and add it to the device's `url`. Only if the VM is not "+
		"running anywhere, either start it with `virsh start %s` or run `witnessctl fence confirm-off`",
		d.hypervisors[source].Label, d.vmName)
}

// wasLastSeenOnTarget reports whether a device check has last found the VM on a listed hypervisor
// from which it has not migrated away.
func (d *Device) wasLastSeenOnTarget(ctx context.Context, s survey) (bool, error) {
	hostnames := make([]string, len(d.hypervisors))
	errs := d.runOnAll(func(i int, h *hypervisor) error {
		return d.explainTimeout(ctx, d.query(ctx, h, func() (err error) {
			hostnames[i], err = h.client.ConnectGetHostname()
			return err
		}))
	})
	if err := errors.Join(errs...); err != nil {
		return false, fmt.Errorf("a query to a hypervisor failed, so Quorate cannot tell where the VM has migrated. "+
			"The VM may be running on a hypervisor that is not in `url`. Check the connection to the hypervisor that "+
			"failed.\n%w", err)
	}
	// Several hypervisors may have the same name.
	for i, status := range s.statuses {
		if hostnames[i] == d.history.Hypervisor && status.hasMigratedAway() {
			return false, nil
		}
	}
	return slices.Contains(hostnames, d.history.Hypervisor), nil
}
