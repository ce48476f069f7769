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

// machine is a System at run time. BMC.mu guards it.
type machine struct {
	System
	on       bool   // what it really does
	reported string // what the BMC believes
	version  int    // of the ETag; rises with every change
	order    int    // rises with every transition: a later command overtakes one under way
	reads    int
	refused  int // On commands refused since the last off
}

// Command is an action as it arrived.
type Command struct {
	System    string    `json:"system"`
	ResetType string    `json:"reset_type"`
	IfMatch   string    `json:"if_match,omitempty"`
	Status    int       `json:"status"` // 0: never answered
	At        time.Time `json:"at"`
}

// Commands are the actions that arrived so far.
func (b *BMC) Commands() []Command {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.commands)
}

// Power tells whether a system really runs: On or Off, whatever the BMC reports. Unknown systems are "".
func (b *BMC) Power(system string) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	m := b.find(system)
	switch {
	case m == nil:
		return ""
	case m.on:
		return On
	default:
		return Off
	}
}

// SetPower sets a system to On or Off at once, without hooks: somebody pressed the button.
func (b *BMC) SetPower(system, state string) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	m := b.find(system)
	if m == nil || (state != On && state != Off) {
		return fmt.Errorf("simulated BMC: system %q does not exist, or state %q is neither On nor Off", system, state)
	}
	m.set(state == On)
	return nil
}

// PowerCycle is somebody's reboot: the system is off for a while and then on again, whatever it is ordered in between.
func (b *BMC) PowerCycle(system string, pause time.Duration) error {
	if err := b.SetPower(system, Off); err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	m, ctx := b.find(system), b.run
	if b.stopped {
		return errors.New("simulated BMC: the simulator has stopped")
	}
	if ctx == nil { // Run is about to begin
		ctx = context.Background()
	}
	b.work.Go(func() {
		if retry.Sleep(ctx, pause) {
			b.mu.Lock()
			defer b.mu.Unlock()
			m.set(true)
		}
	})
	return nil
}

// find needs b.mu.
func (b *BMC) find(id string) *machine {
	for _, m := range slices.Concat(b.systems, b.outlets) {
		if m.ID == id {
			return m
		}
	}
	return nil
}

func (m *machine) set(on bool) {
	m.order++
	m.on = on
	m.report(map[bool]string{true: On, false: Off}[on])
	if !on {
		m.refused = 0
	}
}

func (m *machine) report(state string) {
	m.reported = state
	m.version++
}

// reset judges and carries out an action. It returns the status, and the words of a refusal. It needs b.mu.
func (b *BMC) reset(m *machine, kind, ifMatch string) (int, string) {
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
	case !slices.Contains([]string{On, "ForceOff"}, kind) || !b.offers(m, kind):
		return http.StatusBadRequest, fmt.Sprintf("The value %s for the property ResetType is not in the list of acceptable values.", kind)
	case kind == "ForceOff" && m.reported == Off && fault(ConflictWhenOff):
		return http.StatusConflict, "The server is already powered OFF."
	case kind == "ForceOff" && m.reported == Off && fault(BadRequestWhenOff):
		return http.StatusBadRequest, "Power is off."
	case kind == On && fault(ConflictOnPowerOn) && m.refused < 2:
		m.refused++
		return http.StatusConflict, "ActionParameterValueConflict: the system is still going off."
	}
	if !fault(IgnoreActions) && !fault(TaskFails) && m.reported != map[string]string{On: On, "ForceOff": Off}[kind] {
		b.begin(m, kind == On)
	}
	if fault(ErrorButActs) {
		return http.StatusInternalServerError, "The request failed due to an internal service error."
	}
	if fault(AcceptTask) || fault(TaskFails) {
		return http.StatusAccepted, ""
	}
	return http.StatusNoContent, ""
}

// offers reports whether the action is implemented, listed or not. It needs b.mu.
func (b *BMC) offers(m *machine, kind string) bool {
	return slices.Contains(m.AllowableValues, kind) && (kind != "ForceOff" || !b.faults[NoForceOff])
}

// begin starts a transition that takes effect after the delay. It needs b.mu.
func (b *BMC) begin(m *machine, on bool) {
	m.order++
	order, delay, ctx := m.order, b.delay, b.run
	m.report(map[bool]string{true: PoweringOn, false: PoweringOff}[on])
	if (!on && b.faults[StuckPoweringOff]) || b.stopped {
		return
	}
	b.work.Go(func() { b.settle(ctx, m, order, on, delay) })
}

func (b *BMC) settle(ctx context.Context, m *machine, order int, on bool, delay time.Duration) {
	if !retry.Sleep(ctx, delay) || b.is(func() bool { return m.order != order }) {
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
	if m.order != order {
		return
	}
	if err != nil {
		b.config.Logger.Error("the power hook failed, so the power state of the system is unchanged", slog.String("system", m.ID), slog.Any("error", err))
		m.set(!on)
		return
	}
	m.set(on)
}

// SystemIDs are the IDs of all systems.
func (b *BMC) SystemIDs() []string {
	var ids []string
	for _, m := range b.systems { // the set of systems never changes
		ids = append(ids, m.ID)
	}
	return ids
}
