//go:build vmclients

package libvirt

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	golibvirt "github.com/digitalocean/go-libvirt"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/vm"
)

// Off implements [fencing.Device]. It destroys the VM on every hypervisor, and discards its saved
// memory, so that the VM cannot resume as a primary.
func (d *Device) Off(ctx context.Context) error {
	changed := make([]bool, len(d.hypervisors))
	errs := d.runOnAll(func(i int, h *hypervisor) (err error) {
		changed[i], err = d.stopOn(ctx, h)
		h.hasStoppedVM = h.hasStoppedVM || changed[i]
		return err
	})
	// The following readings show any hypervisor on which the command has failed.
	if slices.Contains(changed, true) {
		d.destroyed = true
		return nil
	}
	// ErrPermanent and ErrNotSent promise that nothing was executed, so any other error has priority.
	for _, err := range errs {
		if err != nil && !isPermanent(err) && !errors.Is(err, fencing.ErrNotSent) {
			return err
		}
	}
	if i := slices.IndexFunc(errs, isPermanent); i >= 0 {
		return errs[i]
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	return fencing.ErrAlreadyInState
}

// stopOn destroys the VM on one hypervisor, and removes its managed save image. changed is true if
// there was a QEMU process or an image.
func (d *Device) stopOn(ctx context.Context, h *hypervisor) (changed bool, err error) {
	var domain golibvirt.Domain
	lookupCtx, cancel := d.withCallTimeout(ctx)
	defer cancel()
	err = d.query(lookupCtx, h, func() (err error) {
		domain, err = h.client.DomainLookupByUUID(d.config.UUID)
		return err
	})
	if golibvirt.IsNotFound(err) {
		return false, nil
	}
	if err != nil || h.client == nil {
		return false, fencing.WrapNotSent(errors.Join(err, lookupCtx.Err()))
	}

	ctx, cancel = context.WithTimeoutCause(ctx, vm.LibvirtDestroyLimit, fmt.Errorf(
		"the VM did not stop within %v, possibly because I/O to its storage is blocked", vm.LibvirtDestroyLimit))
	defer cancel()
	err = h.sendCommand(ctx, func() (err error) {
		if changed, err = h.destroyDomain(domain); err != nil {
			h.hasStoppedVM = h.hasStoppedVM || !isResponse(err)
			return explainDenial(err, "stop", domain)
		}
		saved, err := h.client.DomainHasManagedSaveImage(domain, 0)
		if err == nil && saved != 0 {
			err = explainDenial(h.client.DomainManagedSaveRemove(domain, 0), "hibernate", domain)
			changed = changed || err == nil
		}
		return err
	})
	if golibvirt.IsNotFound(err) {
		return changed, nil
	}
	return changed, err
}

// sendCommand runs calls that change the VM. It wraps their error in [fencing.ErrNoResponse], unless
// libvirt has sent that error.
//
// It sends nothing if ctx has ended. The connection is closed only a moment later, so a process that
// was suspended could otherwise start a VM that another witness has fenced in the meantime.
func (h *hypervisor) sendCommand(ctx context.Context, calls func() error) error {
	if err := ctx.Err(); err != nil {
		return fencing.WrapNotSent(err)
	}
	err := h.call(ctx, calls)
	if err == nil || isResponse(err) {
		return err
	}
	return fmt.Errorf("%w to the power command. Details: %w", fencing.ErrNoResponse, err)
}

// On implements [fencing.Device]. It boots the VM on one hypervisor, and never resumes saved memory.
// It requires a response from every hypervisor, so that the VM cannot run twice.
func (d *Device) On(ctx context.Context) error {
	s := d.surveyHypervisors(ctx, nil)
	if err := errors.Join(s.errs...); err != nil {
		return fencing.WrapNotSent(err)
	}
	if err := cmp.Or(d.checkIdentity(s), s.migrationErr); err != nil {
		return fencing.WrapNotSent(err)
	}
	if slices.ContainsFunc(s.statuses, domainStatus.isActive) {
		return fencing.ErrAlreadyInState
	}
	best := 0
	for i, status := range s.statuses {
		if status.rankForStart() > s.statuses[best].rankForStart() {
			best = i
		}
	}
	if !s.statuses[best].exists {
		return newPermanentError("the VM no longer exists, so it cannot be started. It was transient, and libvirt " +
			"forgets a transient VM when it stops. Recreate the VM with your provisioning tool")
	}
	h := d.hypervisors[best]
	if err := d.connect(ctx, h); err != nil {
		return fencing.WrapNotSent(h.wrapError(err))
	}
	d.destroyed = false
	return h.wrapError(h.sendCommand(ctx, func() error {
		_, err := h.client.DomainCreateWithFlags(s.statuses[best].domain, uint32(golibvirt.DomainStartForceBoot))
		return explainDenial(err, "start", s.statuses[best].domain)
	}))
}

// rankForStart is higher for a hypervisor on which the VM is more likely to have run last.
func (s domainStatus) rankForStart() int {
	switch {
	case !s.exists:
		return 0
	case s.saved:
		return 4
	case s.hasMigratedAway():
		return 1
	case s.isShutOffAs(golibvirt.DomainShutoffUnknown):
		return 2
	}
	return 3
}
