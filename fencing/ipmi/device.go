package ipmi

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/bougou/go-ipmi/pkg/command/chassis"
	"github.com/bougou/go-ipmi/pkg/types"

	"github.com/quorate/quorate/fencing"
)

// Device is the BMC of one machine. It connects at its first call. It is not safe for concurrent use.
type Device struct {
	config    Config
	address   string // with port
	guid      []byte // nil: not checked
	privilege types.PrivilegeLevel

	session *session // nil: not logged in
	tag     byte     // of the last request of a login
	sound   bool     // the machine was on, and its power control had no fault
	renewed bool     // a session that had lost its privilege was begun anew
}

var _ fencing.Device = (*Device)(nil)

// Name identifies the device in evidence.
func (d *Device) Name() string { return d.config.Name }

// Read asks for the chassis power state.
func (d *Device) Read(ctx context.Context) (fencing.Reading, error) {
	r, _, err := d.read(ctx)
	return r, err
}

func (d *Device) read(ctx context.Context) (fencing.Reading, *chassis.GetChassisStatusResponse, error) {
	reading := fencing.Reading{State: fencing.PowerUnknown, Device: d.config.Name, OffEvidence: fencing.EvidenceObservedOff}
	if err := d.open(ctx); err != nil {
		return reading, nil, err
	}
	status, err := answer(ctx, d, func(ctx context.Context) (*chassis.GetChassisStatusResponse, error) {
		return d.session.client.GetChassisStatus(ctx)
	})
	reading.At, reading.Identity = time.Now(), d.identity()
	var odd *types.ResponseError
	switch {
	case errors.As(err, &odd): // it lives, but does not say: busy, starting, or an answer that is too short
		if forgotten := d.refused(ctx, err); forgotten != nil {
			return reading, nil, forgotten
		}
		reading.Raw = err.Error()
		return reading, nil, nil
	case err != nil:
		d.lost(ctx)
		return reading, nil, fmt.Errorf("cannot read the chassis status: %w", err)
	case status.PowerIsOn:
		reading.State, reading.Raw = fencing.PowerOn, "on"
		d.sound = !status.PowerControlFault
	case status.PowerControlFault && d.sound: // a fault from before may be that of a machine that does not start
		reading.Raw = "off, but the BMC reports that the power-off failed"
	default:
		reading.State, reading.Raw = fencing.PowerOff, "off"
	}
	d.session.worked = true
	if notes := notes(status); notes != "" {
		reading.Raw += " (" + notes + ")"
	}
	return reading, status, nil
}

// notes are the faults in the power state (IPMI 2.0, table 28-3): the machine may be off for another reason than us.
func notes(s *chassis.GetChassisStatusResponse) string {
	var notes []string
	for note, set := range map[string]bool{
		"power control fault": s.PowerControlFault, "power fault": s.PowerFault, "interlock": s.InterLock, "overload": s.PowerOverload,
	} {
		if set {
			notes = append(notes, note)
		}
	}
	slices.Sort(notes)
	return strings.Join(notes, ", ")
}

// open logs in and makes sure that this is the machine. Every call starts here.
func (d *Device) open(ctx context.Context) error {
	if err := d.connect(ctx); err != nil {
		return err
	}
	if d.guid == nil || slices.ContainsFunc(orders(d.session.guid), func(guid []byte) bool { return bytes.Equal(guid, d.guid) }) {
		return nil
	}
	return fmt.Errorf("%w: the device points to the wrong machine. The BMC at %s has GUID %s, but %s is configured. No command was sent",
		fencing.ErrPermanent, d.address, format(d.session.guid[:]), format(d.guid))
}

// orders are the three byte orders in which vendors store a GUID: as printed (RFC 4122), first three fields swapped
// (SMBIOS, DSP0134 7.2.1), all reversed (IPMI 2.0, 20.8).
func orders(guid [16]byte) [][]byte {
	plain := guid[:]
	smbios := []byte{plain[3], plain[2], plain[1], plain[0], plain[5], plain[4], plain[7], plain[6]}
	reversed := bytes.Clone(plain)
	slices.Reverse(reversed)
	return [][]byte{plain, append(smbios, plain[8:]...), reversed}
}

func format(guid []byte) string {
	h := hex.EncodeToString(guid)
	return strings.Join([]string{h[:8], h[8:12], h[12:16], h[16:20], h[20:]}, "-")
}

func (d *Device) identity() string {
	return fmt.Sprintf("ipmi://%s guid=%s suite=%d", d.address, format(d.session.guid[:]), d.session.suite)
}

// Off sends Chassis Control "power down", which is immediate. It never sends a soft shutdown, a cycle or a reset.
func (d *Device) Off(ctx context.Context) error {
	return d.control(ctx, chassis.ChassisControlPowerDown, "power down")
}

// On sends Chassis Control "power up".
func (d *Device) On(ctx context.Context) error {
	return d.control(ctx, chassis.ChassisControlPowerUp, "power up")
}

func (d *Device) control(ctx context.Context, what chassis.ChassisControl, name string) error {
	if err := d.open(ctx); err != nil {
		return fencing.WrapNotSent(err)
	}
	sent := 0
	_, err := answer(ctx, d, func(ctx context.Context) (*chassis.ChassisControlResponse, error) {
		sent++
		return d.session.client.ChassisControl(ctx, what)
	})
	code, refused := completion(err)
	if refused && sent > 1 {
		return fmt.Errorf("the BMC may have executed the %s command, although it rejected a repeated attempt: %w", name, err)
	} else if code == types.CodeNotSupported { // "in present state" (IPMI 2.0, table 5-2): BMCs say so of a machine that is off
		return fmt.Errorf("%w. It rejected the %s command: %w", fencing.ErrAlreadyInState, name, err)
	} else if refused {
		if forgotten := d.refused(ctx, err); forgotten != nil {
			err = forgotten
		}
		return fmt.Errorf("the BMC rejected the %s command: %w", name, err)
	}
	if err != nil {
		d.lost(ctx)
		return fmt.Errorf("the BMC did not respond to the %s command: %w", name, err)
	}
	return nil
}

// refused returns why the BMC will never do this, or nil if it may later. A session that was good enough before may have lost
// its privilege: it is forgotten, and a new one gets the chance, once.
func (d *Device) refused(ctx context.Context, err error) error {
	final := d.permanently(err)
	if code, _ := completion(err); code == types.CodeInsufficientPrivilege && d.session.worked && !d.renewed {
		_ = d.Close(ctx) // if it fails, the session ends by itself
		d.renewed = true
		return fmt.Errorf("the IPMI session lost its privilege level, so the witness will log in again: %w", err)
	}
	if errors.Is(final, fencing.ErrPermanent) {
		return final
	}
	return nil
}

// lost forgets a session that does not answer: the BMC may have restarted, and would ignore it for ever. A BMC that is
// only slow keeps the old one for up to a minute.
func (d *Device) lost(ctx context.Context) {
	ended, cancel := context.WithCancel(context.WithoutCancel(ctx))
	cancel() // no log-out: it would not be answered either
	_ = d.Close(ended)
}

// Check logs in with the privilege that switching off needs, and reads the state.
func (d *Device) Check(ctx context.Context) (fencing.Readiness, error) {
	reading, status, err := d.read(ctx)
	ready, err := fencing.NewReadiness(reading, err)
	if err != nil {
		return ready, err
	}
	if reading.State == fencing.PowerUnknown {
		ready.AddWarning("the BMC responds but does not report a power state (%s)", reading.Raw)
	}
	if d.guid == nil {
		ready.AddWarning("the identity of the machine is not pinned in the device settings. "+
			"Set `guid` to %q so that a swapped board or cable cannot cause the wrong machine to be fenced", format(d.session.guid[:]))
	}
	if d.session.suite == 3 {
		ready.AddWarning("the session uses cipher suite 3, which relies on SHA-1. Enable cipher suite 17 on the BMC")
	}
	if d.privilege == types.PrivilegeLevelAdministrator {
		ready.AddWarning("the IPMI login requests the administrator privilege. The operator privilege is normally enough for fencing, " +
			"so consider setting `privilege` to operator")
	}
	if status != nil && status.PowerRestorePolicy == chassis.PowerRestorePolicyAlwaysOn {
		ready.AddWarning("a fenced host boots automatically as soon as its outlets are powered on again. " +
			"The cause is the BMC's power restore policy, which is always-on")
	}
	if n := d.session.guard.droppedSoFar(); n > 0 {
		ready.AddWarning("%d IPMI responses from %s were ignored. They failed authentication or matched no request, "+
			"so they may have been delayed or forged", n, d.address)
	}
	return ready, nil
}
