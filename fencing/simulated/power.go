package simulated

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/retry"
)

// machine is the runtime state of a system or a PDU outlet. BMC.mu guards it.
type machine struct {
	System
	on       bool   // on is the real power state.
	reported string // reported is the PowerState that the BMC assumes.
	version  int    // version is part of the ETag, and increases with every change.
	// generation increases with every power change, so that a later command supersedes a transition
	// in progress.
	generation     int
	reads          int
	refusedOnCount int // refusedOnCount counts the On commands refused since the last power-off.
}

// Command records a power command that the BMC has received.
type Command struct {
	System    string    `json:"system"`
	ResetType string    `json:"reset_type"`
	IfMatch   string    `json:"if_match,omitempty"`
	Status    int       `json:"status"` // Status is the HTTP status, or 0 if the response was stalled.
	At        time.Time `json:"at"`
}

// Commands returns a copy of the power commands received so far.
func (b *BMC) Commands() []Command {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.commands)
}

// Power returns the real state of a system or outlet, On or Off, regardless of what the BMC
// reports. It returns "" for an unknown ID.
func (b *BMC) Power(system string) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	m := b.findMachine(system)
	switch {
	case m == nil:
		return ""
	case m.on:
		return On
	default:
		return Off
	}
}

// SetPower sets a system to On or Off at once, without running the hooks. It simulates an operator
// who presses the power button.
func (b *BMC) SetPower(system, state string) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	m := b.findMachine(system)
	if m == nil || (state != On && state != Off) {
		return fmt.Errorf("simulated BMC: system %q does not exist, or state %q is neither On nor Off", system, state)
	}
	m.setPower(state == On)
	return nil
}

// PowerCycle simulates a reboot by another client. The system powers off at once, and on again
// after pause, regardless of the commands that arrive in between.
func (b *BMC) PowerCycle(system string, pause time.Duration) error {
	if err := b.SetPower(system, Off); err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	m, ctx := b.findMachine(system), b.runCtx
	if b.stopped {
		return errors.New("simulated BMC: the simulator has stopped")
	}
	if ctx == nil { // Run has not started yet.
		ctx = context.Background()
	}
	b.transitions.Go(func() {
		if retry.Sleep(ctx, pause) {
			b.mu.Lock()
			defer b.mu.Unlock()
			m.setPower(true)
		}
	})
	return nil
}

// findMachine returns the system or outlet with the given ID, or nil. The caller must hold b.mu.
func (b *BMC) findMachine(id string) *machine {
	for _, m := range slices.Concat(b.systems, b.outlets) {
		if m.ID == id {
			return m
		}
	}
	return nil
}

// setPower sets the real and the reported power state, and supersedes any transition in progress.
func (m *machine) setPower(on bool) {
	m.generation++
	m.on = on
	if on {
		m.setReported(On)
	} else {
		m.setReported(Off)
		m.refusedOnCount = 0
	}
}

// setReported sets the PowerState that the BMC reports, and changes the ETag.
func (m *machine) setReported(state string) {
	m.reported = state
	m.version++
}

// applyReset validates a reset action against the active faults, and starts the power transition if
// the action is executed. It returns the HTTP status and the message of a refusal. The caller must
// hold b.mu.
func (b *BMC) applyReset(m *machine, resetType, ifMatch string) (int, string) {
	fault := func(f Fault) bool { return b.faults[f] }
	switch {
	case fault(Forbidden) || b.config.Role == "ReadOnly":
		return http.StatusForbidden, "There are insufficient privileges for the account."
	case fault(RefuseIfMatch) && ifMatch != "":
		return http.StatusPreconditionFailed, "The ETag supplied did not match."
	case fault(RequireIfMatch) && ifMatch != m.etag() && ifMatch != "*":
		return http.StatusPreconditionRequired, "A precondition is required to change this resource."
	case fault(RequireIfMatch412) && ifMatch != m.etag() && ifMatch != "*":
		return http.StatusPreconditionFailed, "The ETag supplied did not match."
	case fault(ServerError):
		return http.StatusInternalServerError, "The request failed due to an internal service error."
	case !slices.Contains([]string{On, "ForceOff"}, resetType) || !b.supportsResetType(m, resetType):
		return http.StatusBadRequest, fmt.Sprintf(
			"The value %s for the property ResetType is not in the list of acceptable values.", resetType,
		)
	case resetType == "ForceOff" && m.reported == Off && fault(ConflictWhenOff):
		return http.StatusConflict, "The server is already powered OFF."
	case resetType == "ForceOff" && m.reported == Off && fault(BadRequestWhenOff):
		return http.StatusBadRequest, "Power is off."
	case resetType == On && fault(ConflictOnPowerOn) && m.refusedOnCount < 2:
		m.refusedOnCount++
		return http.StatusConflict, "ActionParameterValueConflict: the system is still going off."
	}
	targetState := Off
	if resetType == On {
		targetState = On
	}
	// The faults IgnoreActions and TaskFails acknowledge the command without executing it.
	// ErrorButActs, below, does the opposite.
	if !fault(IgnoreActions) && !fault(TaskFails) && m.reported != targetState {
		b.startTransition(m, resetType == On)
	}
	if fault(ErrorButActs) {
		return http.StatusInternalServerError, "The request failed due to an internal service error."
	}
	if fault(AcceptTask) || fault(TaskFails) {
		return http.StatusAccepted, ""
	}
	return http.StatusNoContent, ""
}

// supportsResetType reports whether the machine implements the reset type, whether or not the BMC
// lists it. The caller must hold b.mu.
func (b *BMC) supportsResetType(m *machine, resetType string) bool {
	return slices.Contains(m.AllowableValues, resetType) && (resetType != "ForceOff" || !b.faults[NoForceOff])
}

// startTransition reports the machine as PoweringOn or PoweringOff, and completes the change in the
// background after the power delay. It supersedes any earlier transition. The caller must hold
// b.mu.
func (b *BMC) startTransition(m *machine, on bool) {
	m.generation++
	generation := m.generation
	delay := b.powerDelay
	ctx := b.runCtx
	if on {
		m.setReported(PoweringOn)
	} else {
		m.setReported(PoweringOff)
	}
	if (!on && b.faults[StuckPoweringOff]) || b.stopped {
		return
	}
	b.transitions.Go(func() { b.finishTransition(ctx, m, generation, on, delay) })
}

// finishTransition waits for the delay, runs the power hook, and sets the new power state. It gives
// up if ctx is canceled during the delay, or if a later change has increased the machine's
// generation. If the hook fails, the machine returns to the opposite state.
func (b *BMC) finishTransition(ctx context.Context, m *machine, generation int, on bool, delay time.Duration) {
	if !retry.Sleep(ctx, delay) {
		return
	}
	b.mu.Lock()
	superseded := m.generation != generation
	b.mu.Unlock()
	if superseded {
		return
	}
	hook := b.config.OnPowerOff
	if on {
		hook = b.config.OnPowerOn
	}
	var err error
	if hook != nil {
		err = hook(ctx, m.ID)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if m.generation != generation {
		return
	}
	if err != nil {
		b.config.Logger.Error("the power hook failed, so the power state of the system is unchanged",
			slog.String("system", m.ID), slog.Any("error", err))
		m.setPower(!on)
		return
	}
	m.setPower(on)
}

// SystemIDs returns the IDs of all systems.
func (b *BMC) SystemIDs() []string {
	var ids []string
	for _, m := range b.systems { // No lock is needed, because the set of systems never changes.
		ids = append(ids, m.ID)
	}
	return ids
}
