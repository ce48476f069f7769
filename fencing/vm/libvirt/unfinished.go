//go:build vmclients

package libvirt

import (
	"slices"
	"strings"
	"time"

	golibvirt "github.com/digitalocean/go-libvirt"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/vm"
	"github.com/quorate/quorate/internal/panics"
)

// This file keeps a QEMU process that has survived a destroy from counting as off.
//
// QEMU cannot exit while a write waits for blocked storage. libvirt 9.0 then gives up after 80 s,
// and reports exactly what it reports after a successful destroy. Newer versions keep reporting the
// process, but also give up on it if the daemon restarts.
//
// Invariant: once a destroy has been slow on a hypervisor, "shut off" from that hypervisor counts only
// with further evidence. This also applies to retries, which learn of the slow destroy through
// RecallUnfinishedStop.

const (
	// firstReliableVersion is libvirt 10.6, which watches a QEMU process that has survived SIGKILL,
	// and reports its exit.
	firstReliableVersion = 10_006_000

	// labelSeparator cannot occur in a label, because it also separates the URIs in the settings.
	labelSeparator = ", "
)

var _ fencing.StopTracker = (*Device)(nil)

// UnfinishedStop implements [fencing.StopTracker]. It returns the labels of hypervisors.
func (d *Device) UnfinishedStop() string {
	labels := slices.Clone(d.stalledUnlisted)
	for _, h := range d.hypervisors {
		if h.stalled || !h.stoppingSince.IsZero() {
			labels = append(labels, h.Label)
		}
	}
	return strings.Join(labels, labelSeparator)
}

// RecallUnfinishedStop implements [fencing.StopTracker].
func (d *Device) RecallUnfinishedStop(places string) {
	for label := range strings.SplitSeq(places, labelSeparator) {
		isListed := false
		for _, h := range d.hypervisors {
			if h.Label == label {
				h.stalled = true
				isListed = true
			}
		}
		if label != "" && !isListed && !slices.Contains(d.stalledUnlisted, label) {
			d.stalledUnlisted = append(d.stalledUnlisted, label)
		}
	}
}

// destroyDomain ends the QEMU process of the VM, and reports whether there was one. It never uses
// libvirt's graceful mode, which cannot end a frozen process.
func (h *hypervisor) destroyDomain(domain golibvirt.Domain) (bool, error) {
	sentAt := time.Now()
	err := h.client.DomainDestroy(domain)
	isInTime := time.Since(sentAt) <= vm.LibvirtDestroyLimit
	hadNoProcess := hasCode(err, golibvirt.ErrOperationInvalid, golibvirt.ErrNoDomain)
	switch {
	case isInTime && err == nil:
		// libvirt still knew the process, so it had not given up on an earlier destroy.
		h.stalled = false
		h.stoppingSince = time.Time{}
	case isInTime && isResponse(err): // libvirt has not waited for a process.
	case h.stoppingSince.IsZero():
		h.stoppingSince = sentAt
	}
	if err != nil && !hadNoProcess {
		return false, err
	}
	h.recordStopped()
	return err == nil, nil
}

// recordStopped notes that the hypervisor has just reported that it has no QEMU process for the VM.
func (h *hypervisor) recordStopped() {
	if !h.stoppingSince.IsZero() && time.Since(h.stoppingSince) > vm.LibvirtDestroyLimit {
		h.stalled = true
	}
	h.stoppingSince = time.Time{}
}

// recordStatus updates what is known about earlier destroys from a status that was just read.
func (h *hypervisor) recordStatus(status domainStatus) error {
	if status.isActive() {
		return nil
	}
	h.recordStopped()
	// A daemon that has lost track of the process in a restart reports neither of these reasons.
	sawExit := status.isShutOffAs(golibvirt.DomainShutoffShutdown) ||
		status.isShutOffAs(golibvirt.DomainShutoffDestroyed)
	if !h.stalled || !sawExit {
		return nil
	}
	version, err := h.client.ConnectGetLibVersion()
	h.stalled = err != nil || version < firstReliableVersion
	return err
}

// lookUpDomain looks the VM up, and detects a slow destroy that another client has sent. That client
// may be a witness that has failed before it could report the destroy.
//
// libvirt locks a VM while it waits for its process to exit. The lookup then gets no response,
// although a later call on the same connection does. A network failure cannot have that effect.
func (d *Device) lookUpDomain(h *hypervisor) (golibvirt.Domain, error) {
	client := h.client
	responded := make(chan bool, 1)
	probe := panics.AfterFunc(d.config.CallTimeout/4, func() {
		defer close(responded)
		_, err := client.ConnectGetLibVersion()
		responded <- err == nil
	})
	domain, err := client.DomainLookupByUUID(d.config.UUID)
	isDaemonResponsive := !probe.Stop() && <-responded
	isUnanswered := err != nil && !isResponse(err)
	h.isVMLocked = isDaemonResponsive && isUnanswered
	// The time limit applies instead if this device has sent the destroy itself.
	if h.isVMLocked && h.stoppingSince.IsZero() {
		h.stalled = true
	}
	return domain, err
}
