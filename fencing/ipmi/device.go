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

// Device controls the power of one machine through its BMC. It connects on the first call. It is
// not safe for concurrent use.
type Device struct {
	config    Config
	address   string // address has the form host:port.
	guid      []byte // guid is the expected GUID of the machine, or nil to skip the check.
	privilege types.PrivilegeLevel

	session *session // session is nil while the device is not logged in.
	lastTag byte     // lastTag is the message tag of the most recent login request.
	// wasOnWithoutFault is true if the most recent On reading showed no power control fault.
	wasOnWithoutFault bool
	// sessionRenewed is true once a session that lost its privilege level has been replaced.
	sessionRenewed bool
}

var _ fencing.Device = (*Device)(nil)

// Name identifies the device in evidence.
func (d *Device) Name() string { return d.config.Name }

// Read queries the chassis power state.
func (d *Device) Read(ctx context.Context) (fencing.Reading, error) {
	r, _, err := d.readChassisStatus(ctx)
	return r, err
}

// readChassisStatus logs in if necessary and converts the chassis status to a reading. It also
// returns the BMC's response, which is nil if the BMC reported no status. A BMC that rejects the
// query temporarily gives PowerUnknown without an error.
func (d *Device) readChassisStatus(ctx context.Context) (fencing.Reading, *chassis.GetChassisStatusResponse, error) {
	reading := fencing.Reading{
		State:       fencing.PowerUnknown,
		Device:      d.config.Name,
		OffEvidence: fencing.EvidenceObservedOff,
	}
	if err := d.connectAndVerifyGUID(ctx); err != nil {
		return reading, nil, err
	}
	// An unanswered request is sent once more.
	status, err := callWithResend(ctx, d, func(ctx context.Context) (*chassis.GetChassisStatusResponse, error) {
		return d.session.client.GetChassisStatus(ctx)
	})
	reading.At = time.Now()
	reading.Identity = d.describeIdentity()
	var responseErr *types.ResponseError
	switch {
	// The BMC responded without a state: it is busy or starting, or its response is too short.
	case errors.As(err, &responseErr):
		if rejection := d.handleRejection(ctx, err); rejection != nil {
			return reading, nil, fmt.Errorf("cannot read the chassis status: %w", rejection)
		}
		reading.Raw = err.Error()
		return reading, nil, nil
	case err != nil:
		d.dropSession(ctx)
		return reading, nil, fmt.Errorf("cannot read the chassis status: %w", err)
	case status.PowerIsOn:
		reading.State, reading.Raw = fencing.PowerOn, "on"
		d.wasOnWithoutFault = !status.PowerControlFault
	case status.PowerControlFault && d.wasOnWithoutFault:
		// A new fault means that the power-off failed, so the state stays unknown. An older fault
		// is tolerated, because it may come from a machine that fails to start.
		reading.Raw = "the BMC reports off, but also that the power-off failed"
	default:
		reading.State, reading.Raw = fencing.PowerOff, "off"
	}
	d.session.hasReadState = true
	if notes := describePowerFaults(status); notes != "" {
		reading.Raw += " (" + notes + ")"
	}
	return reading, status, nil
}

// describePowerFaults lists the fault flags of the power state (IPMI 2.0, table 28-3), separated by
// commas. They show that the machine may be off for a reason other than fencing.
func describePowerFaults(status *chassis.GetChassisStatusResponse) string {
	var faults []string
	for fault, set := range map[string]bool{
		"power control fault": status.PowerControlFault,
		"power fault":         status.PowerFault,
		"interlock":           status.InterLock,
		"overload":            status.PowerOverload,
	} {
		if set {
			faults = append(faults, fault)
		}
	}
	slices.Sort(faults)
	return strings.Join(faults, ", ")
}

// connectAndVerifyGUID logs in if necessary. If a GUID is configured, it returns a permanent error
// unless the BMC reports that GUID. Every reading and command starts with this check, so that a
// swapped board or cable cannot cause the wrong machine to be fenced.
func (d *Device) connectAndVerifyGUID(ctx context.Context) error {
	if err := d.connect(ctx); err != nil {
		return err
	}
	if d.guid == nil {
		return nil
	}
	for _, reported := range guidByteOrders(d.session.guid) {
		if bytes.Equal(reported, d.guid) {
			return nil
		}
	}
	return fmt.Errorf("%w: the fence device is configured for the wrong machine. The BMC at %s has GUID %s, but the "+
		"setting `guid` is %s. No command was sent. Check the settings `address` and `guid`",
		fencing.ErrPermanent, d.address, formatGUID(d.session.guid[:]), formatGUID(d.guid))
}

// guidByteOrders returns a GUID in the three byte orders that vendors use: as printed (RFC 4122),
// with the bytes of the first three fields swapped (SMBIOS, DSP0134 section 7.2.1), and fully
// reversed (IPMI 2.0, section 20.8).
func guidByteOrders(guid [16]byte) [][]byte {
	plain := guid[:]
	smbios := []byte{plain[3], plain[2], plain[1], plain[0], plain[5], plain[4], plain[7], plain[6]}
	reversed := bytes.Clone(plain)
	slices.Reverse(reversed)
	return [][]byte{plain, append(smbios, plain[8:]...), reversed}
}

// formatGUID formats 16 bytes as hexadecimal digits in groups of 8-4-4-4-12.
func formatGUID(guid []byte) string {
	h := hex.EncodeToString(guid)
	return strings.Join([]string{h[:8], h[8:12], h[12:16], h[16:20], h[20:]}, "-")
}

// describeIdentity returns the address, GUID and cipher suite of the open session for the evidence.
func (d *Device) describeIdentity() string {
	return fmt.Sprintf("ipmi://%s guid=%s suite=%d", d.address, formatGUID(d.session.guid[:]), d.session.suite)
}

// Off sends the Chassis Control command "power down", which takes effect immediately. It never
// sends a soft shutdown, a power cycle or a reset.
func (d *Device) Off(ctx context.Context) error {
	return d.sendChassisControl(ctx, chassis.ChassisControlPowerDown, "power down")
}

// On sends the Chassis Control command "power up".
func (d *Device) On(ctx context.Context) error {
	return d.sendChassisControl(ctx, chassis.ChassisControlPowerUp, "power up")
}

// sendChassisControl sends a power command, which name describes in errors. The error tells the
// caller whether the command may have been executed. If the BMC rejects a resent command, it may
// have executed the first one, so that error is never marked as permanent or as already in state.
func (d *Device) sendChassisControl(ctx context.Context, command chassis.ChassisControl, name string) error {
	if err := d.connectAndVerifyGUID(ctx); err != nil {
		return fencing.WrapNotSent(err)
	}
	sendCount := 0
	_, err := callWithResend(ctx, d, func(ctx context.Context) (*chassis.ChassisControlResponse, error) {
		sendCount++
		return d.session.client.ChassisControl(ctx, command)
	})
	code, refused := completionCodeOf(err)
	// The BMC answered with an error code, but only after the request had been resent.
	if refused && sendCount > 1 {
		return fmt.Errorf("the BMC did not respond to the %s command, and then rejected the retry. The BMC may have "+
			"executed the first command. Cause: %w",
			name, readableError{err})
	}
	// This code means "not supported in present state" (IPMI 2.0, table 5-2). BMCs return it for a
	// machine that is already off.
	if code == types.CodeNotSupported {
		return fmt.Errorf("%w. It rejected the %s command: %w", fencing.ErrAlreadyInState, name, readableError{err})
	}
	if refused {
		if rejection := d.handleRejection(ctx, err); rejection != nil {
			err = rejection
		}
		return fmt.Errorf("the BMC rejected the %s command: %w", name, readableError{err})
	}
	if err != nil {
		d.dropSession(ctx)
		return fmt.Errorf("the BMC did not respond to the %s command. Cause: %w", name, err)
	}
	return nil
}

// handleRejection processes a request that the BMC rejected with err. It returns a permanent error
// if no retry can succeed, and nil if the rejection may be temporary.
//
// A session that worked before may have lost its privilege level. The first time this happens,
// handleRejection closes the session and returns a retryable error, so that the next call logs in
// again.
func (d *Device) handleRejection(ctx context.Context, err error) error {
	classified := d.classifyError(err)
	code, _ := completionCodeOf(err)
	if code == types.CodeInsufficientPrivilege && d.session.hasReadState && !d.sessionRenewed {
		_ = d.Close(ctx) // If the logout fails, the session times out on the BMC.
		d.sessionRenewed = true
		return fmt.Errorf("the IPMI session has lost its privileges. The witness will log in again. Cause: %w", err)
	}
	if errors.Is(classified, fencing.ErrPermanent) {
		return classified
	}
	return nil
}

// dropSession discards a session in which the BMC no longer responds. The BMC may have restarted,
// and would then ignore the session forever. A BMC that is only slow keeps the old session for up
// to a minute.
func (d *Device) dropSession(ctx context.Context) {
	canceled, cancel := context.WithCancel(context.WithoutCancel(ctx))
	cancel() // A canceled context skips the logout, which would get no response either.
	_ = d.Close(canceled)
}

// Check logs in with the privilege level that a power-off needs, reads the power state, and warns
// about risky settings of the device and the BMC.
func (d *Device) Check(ctx context.Context) (fencing.Readiness, error) {
	reading, status, err := d.readChassisStatus(ctx)
	ready, err := fencing.NewReadiness(reading, err)
	if err != nil {
		return ready, err
	}
	if reading.State == fencing.PowerUnknown {
		ready.AddWarning("the BMC responds but does not report a power state (%s)", reading.Raw)
	}
	if d.guid == nil {
		ready.AddWarning("`guid` is not set, so Quorate cannot verify that it controls the right machine. After a "+
			"board or cable swap, it could fence the wrong machine. Set `guid` to %q in the device settings",
			formatGUID(d.session.guid[:]))
	}
	if d.session.suite == 3 {
		ready.AddWarning("the session uses cipher suite 3, which relies on SHA-1. Enable cipher suite 17 on the BMC")
	}
	if d.privilege == types.PrivilegeLevelAdministrator {
		ready.AddWarning("the IPMI login requests the administrator privilege. " +
			"The operator privilege is normally enough for fencing, so consider setting `privilege: operator`")
	}
	if status != nil && status.PowerRestorePolicy == chassis.PowerRestorePolicyAlwaysOn {
		ready.AddWarning("a fenced host would boot again after a power outage. The BMC's power restore policy is " +
			"`always-on`")
	}
	// The connection drops and counts every datagram that it cannot verify as the response to a
	// request.
	if n := d.session.conn.droppedCount(); n > 0 {
		ready.AddWarning("%d IPMI responses from %s were ignored, because they failed authentication or matched no "+
			"request. They may have been delayed or forged. If this recurs, check the network path to the BMC",
			n, d.address)
	}
	return ready, nil
}
