package redfish

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/fencing"
)

// OutletDevice switches the outlets that feed one host on one Redfish PDU (DSP8010:
// PowerDistribution, Outlet, OutletGroup). The outlets are either listed individually or form an
// outlet group. The device connects at its first call. It is not safe for concurrent use.
type OutletDevice struct {
	config OutletConfig
	// conn provides the connection, the login and the requests. Its system-related state is unused.
	conn *Device

	pdu    string // pdu is the path of the PDU, once it is found.
	serial string // serial is the PDU's SerialNumber.
	// outlets are the configured outlets or the members of the group, once they are found.
	outlets []*powerTarget
	group   *powerTarget // group is nil unless a group is configured and has been found.
	// partialFailure is the error of the last command, if that command failed permanently for only
	// some outlets. Read returns the error while the outlets are not in wantedState.
	partialFailure error
	wantedState    fencing.PowerState // wantedState is the state that the last command requested.
}

var _ fencing.Device = (*OutletDevice)(nil)

// powerTarget is a resource that can be switched: an outlet or an outlet group.
type powerTarget struct {
	name, uri string
	kind      string // kind is "Outlet" or "OutletGroup".
	// last is the latest usable resource. It is valid once parsed is true.
	last   outletResource
	parsed bool
}

// outletResource holds the properties of an Outlet or OutletGroup resource that fencing needs.
type outletResource struct {
	power string
	// target is the link to the PowerControl action.
	target          string
	allowed         []string
	actionInfo      string
	locked          bool
	offDelaySeconds float64 // offDelaySeconds is PowerOffDelaySeconds.
	// cycleDelaySeconds is PowerCycleDelaySeconds, the time for which a power cycle keeps the
	// outlet off.
	cycleDelaySeconds float64
	watts             float64
	amperes           float64
	members           []string
}

// Name identifies the device in the fencing evidence.
func (d *OutletDevice) Name() string { return d.config.Name }

// ensureConnected logs in and finds the outlets, unless that is already done. It also makes ctx the
// context of the following requests, so every operation must call it first.
func (d *OutletDevice) ensureConnected(ctx context.Context) error {
	d.conn.transport.callCtx = ctx
	if err := d.conn.connect(); err != nil {
		return err
	}
	if len(d.outlets) > 0 || d.group != nil {
		return nil
	}
	return d.findOutlets()
}

// outletsAndGroup returns every outlet, followed by the group if there is one.
func (d *OutletDevice) outletsAndGroup() []*powerTarget {
	if d.group == nil {
		return d.outlets
	}
	return append(slices.Clone(d.outlets), d.group)
}

// Read returns the combined PowerState of all outlets and of the group. The result is PowerOff only
// if each of them is off. If the last command failed permanently for some outlets and the requested
// state has not been reached, Read also returns that command's error.
func (d *OutletDevice) Read(ctx context.Context) (fencing.Reading, error) {
	reading := fencing.Reading{
		State:       fencing.PowerUnknown,
		At:          time.Now(),
		Device:      d.config.Name,
		OffEvidence: fencing.EvidenceFeedsOff,
	}
	if err := d.ensureConnected(ctx); errors.Is(err, errUnexpectedResponse) {
		reading.Raw = err.Error()
		return reading, nil
	} else if err != nil {
		return reading, err
	}
	var rawStates []string
	for _, s := range d.outletsAndGroup() {
		part, err := d.readPart(s)
		if err != nil {
			return reading, err
		}
		if s == d.group && s.last.power == "" && len(d.outlets) > 0 {
			continue // A group need not report a state of its own. Its outlets decide then.
		}
		reading.Parts = append(reading.Parts, part)
		rawStates = append(rawStates, s.name+"="+part.Raw)
	}
	reading.At = time.Now()
	reading.State = fencing.CombinedState(reading.Parts)
	reading.Raw = strings.Join(rawStates, " ")
	reading.Identity = d.formatIdentity()
	if d.partialFailure != nil && reading.State != d.wantedState {
		return reading, d.partialFailure
	}
	return reading, nil
}

// formatIdentity returns the PDU's URL, the outlet paths and the PDU's serial number, which record
// in the fencing evidence what was read.
func (d *OutletDevice) formatIdentity() string {
	var paths []string
	for _, s := range d.outletsAndGroup() {
		paths = append(paths, s.uri)
	}
	text := d.conn.origin.Scheme + "://" + d.conn.origin.Host + " " + strings.Join(paths, " ")
	if d.serial != "" {
		text += " serial=" + d.serial
	}
	return text
}

// readPart reads the power state of one outlet or group, and updates s.last. An unusable response
// gives PowerUnknown and no error. So does an Off while the outlet's meter shows a load, because
// the contacts may be stuck.
func (d *OutletDevice) readPart(s *powerTarget) (fencing.PartReading, error) {
	part := fencing.PartReading{Name: s.name, State: fencing.PowerUnknown}
	r, err := d.conn.get(s.uri)
	if err != nil {
		return part, err
	}
	switch {
	case r.status == http.StatusUnauthorized || r.status == http.StatusForbidden:
		return part, d.conn.statusError("reading the state of "+s.name, r)
	case r.status == http.StatusNotFound && !s.parsed:
		return part, d.notFoundError(s)
	case r.status != http.StatusOK:
		part.Raw = fmt.Sprintf("HTTP %d", r.status)
		return part, nil
	}
	res, err := parseOutlet(r.body, s.kind)
	if err != nil {
		part.Raw = "invalid Redfish response"
		return part, nil
	}
	// A response without the PowerControl action must not replace an earlier, complete one.
	if res.target != "" || !s.parsed {
		s.last, s.parsed = res, true
	}
	s.last.power = res.power
	part.State, part.Raw = powerState(res.power), res.power
	if res.locked {
		part.Raw += " locked"
	}
	return part.CheckAgainstMeter(res.watts, res.amperes), nil
}

// parseOutlet parses a resource of the given kind, "Outlet" or "OutletGroup". It rejects a resource
// that declares another type.
func parseOutlet(data []byte, kind string) (outletResource, error) {
	o, err := parseObject(data)
	if err != nil {
		return outletResource{}, err
	}
	if t := o.getString("@odata.type"); t != "" && !strings.HasPrefix(t, "#"+kind+".") {
		return outletResource{}, fmt.Errorf("the response is not an %s resource", kind)
	}
	control := o.getObject("Actions").getObject("#" + kind + ".PowerControl")
	res := outletResource{
		power:             o.getString("PowerState"),
		target:            control.getString("target"),
		allowed:           control.getStrings("PowerState@Redfish.AllowableValues"),
		actionInfo:        control.getString("@Redfish.ActionInfo"),
		locked:            o.getBool("PowerControlLocked"),
		offDelaySeconds:   o.getNumber("PowerOffDelaySeconds"),
		cycleDelaySeconds: o.getNumber("PowerCycleDelaySeconds"),
		watts:             o.getObject("PowerWatts").getNumber("Reading"),
		amperes:           o.getObject("CurrentAmps").getNumber("Reading"),
	}
	for _, member := range o.getObject("Links").getObjects("Outlets") {
		res.members = append(res.members, member.getString("@odata.id"))
	}
	return res, nil
}

// Off sends PowerControl with the PowerState Off to the group, or to each outlet if there is no
// group.
func (d *OutletDevice) Off(ctx context.Context) error {
	return d.sendPowerControl(ctx, "Off", fencing.PowerOff)
}

// On sends PowerControl with the PowerState On to the group, or to each outlet if there is no
// group.
func (d *OutletDevice) On(ctx context.Context) error {
	return d.sendPowerControl(ctx, "On", fencing.PowerOn)
}

// sendPowerControl switches the group, or each outlet, to the Redfish power state "On" or "Off".
// The argument want is the same state as a [fencing.PowerState]. A failure of one outlet does not
// stop the commands to the others. The result is [fencing.ErrAlreadyInState] only if no outlet has
// another error, and [fencing.ErrPermanent] after sending only if every outlet refused permanently.
func (d *OutletDevice) sendPowerControl(ctx context.Context, state string, want fencing.PowerState) error {
	if err := d.ensureConnected(ctx); err != nil {
		return fencing.WrapNotSent(err)
	}
	recipients := d.outlets
	if d.group != nil {
		recipients = []*powerTarget{d.group}
	}
	actionPaths := make([]string, len(recipients))
	for i, s := range recipients { // No command is sent unless every recipient can be switched.
		var err error
		if actionPaths[i], err = d.powerControlPath(s, state); err != nil {
			return fencing.WrapNotSent(err)
		}
	}
	d.partialFailure = nil
	d.wantedState = want
	var already, failures []error
	permanentFailures := 0
	for i, s := range recipients {
		command := state + " for " + s.name
		r, err := d.conn.postAction(command, s.uri, actionPaths[i], map[string]string{"PowerState": state})
		switch {
		case err != nil:
		case want == fencing.PowerOff:
			err = d.conn.powerOffError(command, r, s.last.power == "Off")
		default:
			err = d.conn.statusError("sending the command "+command, r)
		}
		switch {
		case err == nil:
		case errors.Is(err, fencing.ErrAlreadyInState):
			already = append(already, err)
		default:
			failures = append(failures, err)
		}
		if errors.Is(err, fencing.ErrPermanent) {
			permanentFailures++
		}
	}
	if len(failures) == 0 {
		return errors.Join(already...)
	}
	err := errors.Join(failures...)
	if permanentFailures == 0 || permanentFailures == len(recipients) {
		return err
	}
	// Another outlet may have been switched, but a permanent error promises that nothing was.
	// Remove the marker here, and let the next Read return the permanent error.
	d.partialFailure = err
	return errors.New(strings.ReplaceAll(err.Error(), fencing.ErrPermanent.Error()+": ", ""))
}

// powerControlPath returns the path to which the PowerControl action of s is posted. The path is
// always the one that the PDU publishes, and never leads to another server. The function reads s if
// necessary, and returns a permanent error if s cannot be switched to the given state.
func (d *OutletDevice) powerControlPath(s *powerTarget, state string) (string, error) {
	if !s.parsed {
		part, err := d.readPart(s)
		if err != nil {
			return "", err
		}
		if !s.parsed {
			return "", fmt.Errorf("cannot read the state of %s from the PDU (%s)", s.name, part.Raw)
		}
	}
	if s.last.target == "" {
		return "", fmt.Errorf("%w: %s cannot be switched because the PDU offers no action %s.PowerControl for it",
			fencing.ErrPermanent, s.uri, s.kind)
	}
	target, err := localPath(d.conn.origin, s.last.target)
	if err != nil {
		return "", unusableLinkError("the action "+s.kind+".PowerControl", err)
	}
	allowed := s.last.allowed
	if s.last.actionInfo != "" && !slices.Contains(allowed, state) {
		allowed = append(slices.Clone(allowed), d.conn.fetchAllowableValues(s.last.actionInfo, "PowerState")...)
	}
	if len(allowed) > 0 && !slices.Contains(allowed, state) {
		return "", fmt.Errorf("%w: %s does not support %s (supported: %s). Use another fence device for this host",
			fencing.ErrPermanent, s.name, state, strings.Join(allowed, ", "))
	}
	return target, nil
}

// Close logs out, drops the connection, and forgets the outlets that were found.
func (d *OutletDevice) Close(ctx context.Context) error {
	d.pdu = ""
	d.serial = ""
	d.outlets = nil
	d.group = nil
	d.partialFailure = nil
	d.wantedState = ""
	return d.conn.Close(ctx)
}
