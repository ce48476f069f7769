//go:build vmclients

package libvirt

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	golibvirt "github.com/digitalocean/go-libvirt"

	"github.com/quorate/quorate/fencing"
)

// domainStatus is what one hypervisor reports about a VM, which libvirt calls a domain.
type domainStatus struct {
	exists bool // The other fields are zero if the hypervisor does not know the VM.
	domain golibvirt.Domain
	state  golibvirt.DomainState
	reason int32
	// saved is true if the VM is shut off and has a managed save image, from which its next start
	// would resume.
	saved bool
}

var (
	stateNames = map[golibvirt.DomainState]string{
		golibvirt.DomainRunning: "running", golibvirt.DomainBlocked: "blocked", golibvirt.DomainPaused: "paused",
		golibvirt.DomainShutdown: "in shutdown", golibvirt.DomainShutoff: "shut off",
		golibvirt.DomainCrashed: "crashed", golibvirt.DomainPmsuspended: "suspended",
	}
	shutoffReasonNames = map[golibvirt.DomainShutoffReason]string{
		golibvirt.DomainShutoffShutdown: "shutdown", golibvirt.DomainShutoffDestroyed: "destroyed",
		golibvirt.DomainShutoffCrashed: "crashed", golibvirt.DomainShutoffMigrated: "migrated",
		golibvirt.DomainShutoffSaved: "saved", golibvirt.DomainShutoffFailed: "failed",
	}
)

// isActive reports whether the hypervisor may have a QEMU process for the VM.
func (s domainStatus) isActive() bool { return s.exists && s.state != golibvirt.DomainShutoff }

// isShutOffAs reports whether the VM is shut off for the given reason. libvirt forgets the reason
// when it restarts, so the absence of a reason must never make a VM count as off.
func (s domainStatus) isShutOffAs(reason golibvirt.DomainShutoffReason) bool {
	return s.state == golibvirt.DomainShutoff && golibvirt.DomainShutoffReason(s.reason) == reason
}

// powerState returns the state of the VM as far as this one hypervisor is concerned.
func (s domainStatus) powerState() fencing.PowerState {
	switch {
	case !s.isActive() && !s.saved:
		return fencing.PowerOff
	case s.state == golibvirt.DomainRunning || s.state == golibvirt.DomainBlocked:
		return fencing.PowerOn
	case stateNames[s.state] != "":
		return fencing.PowerTransition
	}
	return fencing.PowerUnknown
}

// String describes the status in the terms of virsh.
func (s domainStatus) String() string {
	name, reason := stateNames[s.state], shutoffReasonNames[golibvirt.DomainShutoffReason(s.reason)]
	switch {
	case !s.exists:
		return "not defined"
	case name == "":
		return fmt.Sprintf("state %d", s.state)
	case s.saved:
		return "saved"
	case !s.isActive() && reason != "":
		return name + " (" + reason + ")"
	}
	return name
}

// readStatus returns the status of a VM on one hypervisor.
func readStatus(client *golibvirt.Libvirt, domain golibvirt.Domain) (domainStatus, error) {
	state, reason, err := client.DomainGetState(domain, 0)
	s := domainStatus{exists: true, domain: domain, state: golibvirt.DomainState(state), reason: reason}
	if err == nil && !s.isActive() {
		var saved int32
		saved, err = client.DomainHasManagedSaveImage(s.domain, 0)
		s.saved = saved != 0
	}
	if golibvirt.IsNotFound(err) {
		return domainStatus{}, nil
	}
	return s, err
}

// survey holds the responses of all hypervisors, in the order of the settings. A status is zero if
// its error is not nil.
type survey struct {
	statuses []domainStatus
	errs     []error
	// migrationErr is set if the VM may have migrated to a hypervisor that is not in the settings.
	migrationErr error
}

// isOffEverywhere reports whether all hypervisors have responded, and none has the VM active or saved.
func (s survey) isOffEverywhere() bool {
	isLive := func(status domainStatus) bool { return status.powerState() != fencing.PowerOff }
	return errors.Join(s.errs...) == nil && !slices.ContainsFunc(s.statuses, isLive)
}

// combineStates returns the state of a VM from its state on each hypervisor.
func combineStates(states []fencing.PowerState) fencing.PowerState {
	for _, state := range []fencing.PowerState{fencing.PowerOn, fencing.PowerTransition, fencing.PowerUnknown} {
		if slices.Contains(states, state) {
			return state
		}
	}
	return fencing.PowerOff
}

// surveyHypervisors asks all hypervisors for the status of the VM.
//
// The hypervisors respond at different times. A VM can thus migrate from a hypervisor that has yet
// to respond to one that already has, and be missed. If no hypervisor has the VM running or saved,
// all are therefore asked a second time.
//
// onActive may be nil. It is called for each hypervisor that has the VM active, as soon as that
// hypervisor has responded, and may use its client.
func (d *Device) surveyHypervisors(ctx context.Context, onActive func(index int)) survey {
	ctx, cancel := d.withCallTimeout(ctx)
	defer cancel()
	s := d.surveyOnce(ctx, onActive)
	if s.isOffEverywhere() {
		s = d.surveyOnce(ctx, onActive)
	}
	s.migrationErr = d.checkMigration(ctx, s)
	return s
}

// surveyOnce asks each hypervisor once, and updates what the device remembers about the VM.
func (d *Device) surveyOnce(ctx context.Context, onActive func(index int)) survey {
	statuses := make([]domainStatus, len(d.hypervisors))
	errs := d.runOnAll(func(i int, h *hypervisor) error {
		h.isVMLocked = false
		return d.explainTimeout(ctx, d.query(ctx, h, func() error {
			var status domainStatus
			domain, err := d.lookUpDomain(h)
			if err == nil {
				status, err = readStatus(h.client, domain)
			}
			if err == nil || golibvirt.IsNotFound(err) {
				err = h.recordStatus(status)
			}
			if err != nil {
				return err
			}
			statuses[i] = status
			if status.isActive() && onActive != nil {
				onActive(i)
			}
			return nil
		}))
	})
	for _, status := range statuses {
		if status.exists {
			d.vmName = status.domain.Name
		}
		if status.isActive() {
			d.destroyed = false
		}
	}
	return survey{statuses: statuses, errs: errs}
}

// Read implements [fencing.Device]. The VM is off if every hypervisor responds, none has it active
// or saved, and the VM is known to exist and not to have migrated elsewhere.
func (d *Device) Read(ctx context.Context) (fencing.Reading, error) {
	return d.interpretSurvey(d.surveyHypervisors(ctx, nil))
}

// interpretSurvey returns the results of Read for a survey.
func (d *Device) interpretSurvey(s survey) (fencing.Reading, error) {
	reading := fencing.Reading{
		State:       fencing.PowerUnknown,
		At:          time.Now(),
		Device:      d.Name(),
		Identity:    strings.TrimSpace(d.vmName + " " + formatUUID(d.config.UUID)),
		OffEvidence: fencing.EvidenceObservedOff,
	}
	var states []fencing.PowerState
	var descriptions, stalledOn []string
	isAnyUnreachable := false
	for i, h := range d.hypervisors {
		state, description := s.statuses[i].powerState(), s.statuses[i].String()
		switch {
		case isResponse(s.errs[i]):
			state, description = fencing.PowerUnknown, errors.Unwrap(s.errs[i]).Error()
		case s.errs[i] != nil:
			state, description = fencing.PowerUnknown, "no response"
			isAnyUnreachable = true
		case state == fencing.PowerOff && h.stalled:
			state = fencing.PowerUnknown
			stalledOn = append(stalledOn, h.Label)
		}
		states = append(states, state)
		descriptions = append(descriptions, h.Label+": "+description)
	}
	for _, label := range d.stalledUnlisted {
		states = append(states, fencing.PowerUnknown)
		stalledOn = append(stalledOn, label)
	}
	reading.Raw = strings.Join(descriptions, ", ")
	if len(stalledOn) > 0 { // This comes first, because the evidence shortens the text.
		reading.Raw = "QEMU may still be running on " + strings.Join(stalledOn, ", ") +
			" after an unconfirmed stop. " + reading.Raw
	}

	// A VM that is active on one hypervisor gets its command even if another one is unreachable.
	// Otherwise an unreachable hypervisor is an error, so that the next fencing level starts soon.
	state := combineStates(states)
	err := errors.Join(s.errs...)
	if isPermanent(err) {
		return reading, err
	}
	if state == fencing.PowerUnknown && isAnyUnreachable {
		return reading, d.explainPartialStop(s, err)
	}
	if err := cmp.Or(d.checkIdentity(s), s.migrationErr); err != nil {
		return reading, err
	}
	reading.State = state
	return reading, nil
}

// explainPartialStop extends err, the error of the hypervisors that have failed, with the names of the
// hypervisors that have stopped the VM. It returns err unchanged if none has.
func (d *Device) explainPartialStop(s survey, err error) error {
	var stoppedOn, failed []string
	for i, h := range d.hypervisors {
		wasStopped := h.hasStoppedVM || s.statuses[i].isShutOffAs(golibvirt.DomainShutoffDestroyed)
		switch {
		case s.errs[i] != nil:
			failed = append(failed, h.Label)
		case wasStopped && !h.stalled:
			stoppedOn = append(stoppedOn, h.Label)
		}
	}
	if len(stoppedOn) == 0 {
		return err
	}
	return fmt.Errorf("the VM has been stopped on %s, but it is not confirmed off until %s responds. A second "+
		"instance of the VM could be running there.\n%w",
		strings.Join(stoppedOn, " and "), strings.Join(failed, " and "), err)
}

// checkIdentity returns a permanent error if the UUID belongs to no VM, or to VMs with different
// names.
func (d *Device) checkIdentity(s survey) error {
	uuid := formatUUID(d.config.UUID)
	first := slices.IndexFunc(s.statuses, func(status domainStatus) bool { return status.exists })
	if first < 0 && !d.destroyed && errors.Join(s.errs...) == nil {
		return newPermanentError("no hypervisor has a VM with the UUID %s. Compare `uuid` with the output of "+
			"`virsh domuuid NAME`, and check that `url` lists every hypervisor on which the VM can run", uuid)
	}
	for i, status := range s.statuses {
		if status.exists && status.domain.Name != s.statuses[first].domain.Name {
			return newPermanentError("the UUID %s is ambiguous. It belongs to both the VM %s on %s and the VM %s on "+
				"%s. Undefine the outdated VM, or give the copy a new UUID", uuid,
				s.statuses[first].domain.Name, d.hypervisors[first].Label, status.domain.Name, d.hypervisors[i].Label)
		}
	}
	return nil
}
