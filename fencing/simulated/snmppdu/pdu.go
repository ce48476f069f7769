package snmppdu

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// undefinedStatus is the status value that the fault UnknownStatus reports.
const undefinedStatus = 99

// PDU is a simulated power distribution unit with the outlets of one product. It is safe for
// concurrent use.
type PDU struct {
	Profile Profile

	mu          sync.Mutex
	outletSpecs []OutletSpec
	objects     []mibObject
	state       State
	settings    Settings
	// started is when the PDU finishes its latest restart. Zero means that it started long ago.
	started time.Time
	// reportsOffUntil is the time until which every outlet reads as off after a restart.
	reportsOffUntil time.Time
}

// New returns a PDU for the named entry of [Profiles], or an error if the name is unknown.
func New(profile string) (*PDU, error) {
	p, ok := Profiles()[profile]
	if !ok {
		return nil, fmt.Errorf("unknown PDU profile %q", profile)
	}
	return NewFromProfile(p), nil
}

// NewFromProfile returns a PDU whose outlets are all on.
func NewFromProfile(p Profile) *PDU {
	pdu := &PDU{
		Profile:     p,
		outletSpecs: p.Outlets,
		objects:     p.buildObjects(p.Outlets),
		state:       State{Outlets: map[string]*Outlet{}},
	}
	for _, s := range p.Outlets {
		pdu.state.Outlets[s.Name] = &Outlet{On: true}
	}
	return pdu
}

// Configure replaces the PDU's delays and faults.
func (p *PDU) Configure(s Settings) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.settings = s
}

// SwitchOff switches an outlet off without a command from the driver, and leaves it off. It
// simulates an unused outlet.
func (p *PDU) SwitchOff(outlet string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.state.Outlets[outlet].On = false
}

// RebootOutlet simulates a power cycle by another client. The outlet is off at once, and switches
// on after the delay, regardless of the commands that arrive in between.
func (p *PDU) RebootOutlet(outlet string, after time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	o := p.state.Outlets[outlet]
	o.On = false
	o.RebootEndsAt = time.Now().Add(after)
}

// Restart simulates a restart of the PDU, which cancels all pending switches. The PDU does not
// respond for downtime. It then reports every outlet as off for falseOffFor, until it has queried
// its relays. Those of cycledOutlets that are on lose power at once, and get it back after
// powerOnAfter. The other outlets keep their state.
func (p *PDU) Restart(downtime, falseOffFor, powerOnAfter time.Duration, cycledOutlets ...string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.state.applyDueChanges(time.Now(), p.hasFault(RelaysWelded))
	p.started = time.Now().Add(downtime)
	p.reportsOffUntil = p.started.Add(falseOffFor)
	for name, o := range p.state.Outlets {
		o.SwitchAt = time.Time{}
		o.RebootEndsAt = time.Time{}
		if o.On && slices.Contains(cycledOutlets, name) {
			o.On = false
			o.RebootEndsAt = time.Now().Add(powerOnAfter)
		}
	}
}

// uptime returns how long the PDU has been running, and false if it is still restarting. A PDU that
// was never restarted reports 2^30 SNMP time ticks of 10 ms.
func (p *PDU) uptime() (time.Duration, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.started.IsZero() {
		return 1 << 30 * 10 * time.Millisecond, true
	}
	return time.Since(p.started), !time.Now().Before(p.started)
}

// MarkOutlet marks an outlet to be switched by the next command to any outlet (see
// Profile.TwoPhaseCommands). The value 1 marks it for on, other values mark it for off, and 0
// removes the mark.
func (p *PDU) MarkOutlet(outlet string, value int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.state.Outlets[outlet].Mark = value
}

// RemoveUnit removes a unit from a chain of PDUs. The table rows of the following units move up.
// Tests use it to verify that the driver does not switch another outlet that has moved into the old
// row.
func (p *PDU) RemoveUnit(unit int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.outletSpecs = slices.DeleteFunc(slices.Clone(p.outletSpecs), func(s OutletSpec) bool { return s.Unit == unit })
	for i := range p.outletSpecs {
		p.outletSpecs[i].Row = strconv.Itoa(i + 1)
	}
	p.objects = p.Profile.buildObjects(p.outletSpecs)
}

// PoweredOutlets returns the sorted names of the outlets that really have power. It first applies
// all pending switches, even those that are not yet due. Tests use the result to verify that a
// confirmed power-off cut the right outlets and no others.
func (p *PDU) PoweredOutlets() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.state.applyDueChanges(time.Now().Add(24*time.Hour), p.hasFault(RelaysWelded))
	var list []string
	for _, name := range slices.Sorted(maps.Keys(p.state.Outlets)) {
		if p.state.Outlets[name].On {
			list = append(list, name)
		}
	}
	return list
}

// SetRequests returns a copy of all writes that the PDU has received.
func (p *PDU) SetRequests() []SetRequest {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.state.Sets)
}

// hasFault reports whether f is active. The caller must hold p.mu.
func (p *PDU) hasFault(f Fault) bool { return slices.Contains(p.settings.Faults, f) }

// findObject returns the object at oid, or the first object after oid if next is true. It returns
// nil if there is none.
func (p *PDU) findObject(oid []int, next bool) *mibObject {
	i, found := slices.BinarySearchFunc(p.objects, oid, func(o mibObject, oid []int) int {
		return slices.Compare(o.oid, oid)
	})
	switch {
	case next && found:
		i++
	case !next && !found:
		return nil
	}
	if i >= len(p.objects) {
		return nil
	}
	return &p.objects[i]
}

// get returns the OID, the SNMP type and the value of the object at oid, or of the following object
// if next is true. The returned OID is nil if there is no such object.
func (p *PDU) get(oid []int, next bool) (at []int, kind, value string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.state.applyDueChanges(time.Now(), p.hasFault(RelaysWelded))
	o := p.findObject(oid, next)
	if o == nil {
		return nil, "", ""
	}
	switch {
	case p.hasFault(OutletDisappears) && o.outlet == p.settings.FaultyOutlet && len(p.state.Sets) > 0:
		return nil, "", ""
	case o.standalone != nil:
		return o.oid, o.standalone.Type, o.standalone.Value
	case o.kind == "name":
		return o.oid, "STRING", "Outlet " + o.outlet
	default:
		return o.oid, "INTEGER", strconv.Itoa(p.integerValue(o))
	}
}

// integerValue returns the current value of a numeric object of an outlet. The caller must hold
// p.mu.
//
// o.kind is the object's role: "watts" is the power meter, "number" and "unit" identify the outlet,
// "off" and "on" are separate command columns, and "command" is one column for both commands. Any
// other object, unless it is an extra column, holds the status.
func (p *PDU) integerValue(o *mibObject) int {
	outlet := p.state.Outlets[o.outlet]
	// Shortly after a restart, the PDU has not queried its relays, and reports every outlet as off.
	relaysKnown := !time.Now().Before(p.reportsOffUntil)
	view := outletView{
		on:         relaysKnown && outlet.On && !outlet.ReportsOff,
		switching:  relaysKnown && !outlet.SwitchAt.IsZero(),
		rebooting:  relaysKnown && !outlet.RebootEndsAt.IsZero(),
		relayStuck: outlet.ReportsOff,
	}
	switch {
	case o.kind == "watts":
		if outlet.On && relaysKnown {
			return 181
		}
		return 0
	case o.kind == "number" || o.kind == "unit":
		spec := p.outletSpecs[slices.IndexFunc(p.outletSpecs, func(s OutletSpec) bool { return s.Name == o.outlet })]
		if o.kind == "unit" {
			return spec.Unit
		}
		return spec.Number
	case o.extraColumn != nil:
		return p.extraColumnValue(o.extraColumn, view)
	case o.kind == "off" || o.kind == "on":
		// These columns read as the remaining delay of a command, and -1 means that none is
		// pending.
		return -1
	case o.kind == "command" && p.Profile.TwoPhaseCommands:
		// On a product with two-phase commands, the column shows the action that is marked for the
		// outlet.
		return outlet.Mark
	case o.kind == "command":
		if view.on {
			return p.Profile.On.Value
		}
		return p.Profile.Off.Value
	default:
		return p.statusValue(o.outlet, view)
	}
}

// outletView is the state of an outlet as the PDU sees it, which may differ from the real state.
type outletView struct {
	on         bool
	switching  bool // A command has not taken effect yet.
	rebooting  bool // The outlet is in the off phase of a power cycle.
	relayStuck bool // The relay did not open after an off command.
}

// extraColumnValue returns the value of an additional status column for an outlet. The caller must
// hold p.mu.
func (p *PDU) extraColumnValue(column *ExtraColumn, view outletView) int {
	stuckPending := view.switching && p.hasFault(StuckPending)
	pending := view.rebooting || p.hasFault(ReportsPending) || stuckPending
	switch {
	case view.relayStuck && column.Failed != 0:
		return column.Failed
	case pending && column.Pending != 0:
		return column.Pending
	case view.on:
		return column.On
	default:
		return column.Off
	}
}

// statusValue returns the value of the status column for the named outlet. It reports a special
// state only if the product has a value for that state. The caller must hold p.mu.
func (p *PDU) statusValue(outlet string, view outletView) int {
	status := p.Profile.Status
	receivedSet := len(p.state.Sets) > 0
	locked := p.hasFault(OutletReportsLocked) && outlet == p.settings.FaultyOutlet && receivedSet
	switch {
	case locked && status.Locked != 0:
		return status.Locked
	case p.hasFault(UnknownStatus) && receivedSet:
		return undefinedStatus
	case view.rebooting && status.Rebooting != 0:
		return status.Rebooting
	case view.switching && status.Transitioning != 0:
		return status.Transitioning
	case view.on:
		return status.On
	default:
		return status.Off
	}
}

// These are the results of a Set request, as snmpd's pass_persist protocol spells them.
const (
	resultDone         = "DONE"
	resultNotWritable  = "not-writable"
	resultWrongType    = "wrong-type"
	resultWrongValue   = "wrong-value"
	resultInconsistent = "inconsistent-value"
)

// set writes a value of the SNMP type kind to the object at oid, and records the request. It
// returns one of the result constants, and the time for which the caller must delay the response.
func (p *PDU) set(oid []int, kind string, value int) (result string, responseDelay time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.state.applyDueChanges(time.Now(), p.hasFault(RelaysWelded))
	record := SetRequest{OID: formatOID(oid), Value: strconv.Itoa(value), At: time.Now()}
	o := p.findObject(oid, false)
	switch {
	case o == nil:
		result, record.ForbiddenReason = resultNotWritable, "there is no such object"
	case !strings.EqualFold(kind, "integer"):
		result, record.ForbiddenReason = resultWrongType, "it is of type "+kind
	case o.standalone != nil:
		// A standalone object belongs to no outlet. It is, for example, a threshold or the firmware
		// name.
		result, record.ForbiddenReason = resultNotWritable, "it is not an outlet's command"
		if o.standalone.Writable {
			o.standalone.Value, result = strconv.Itoa(value), resultDone
		}
	default:
		record.Outlet = o.outlet
		result, record.ForbiddenReason = p.applyCommand(o, value)
	}
	record.Refused = result != resultDone
	p.state.Sets = append(p.state.Sets, record)
	if p.hasFault(SlowSet) {
		responseDelay = p.settings.SlowSetDelay
	}
	return result, responseDelay
}

// applyCommand handles a write to an object of an outlet, and returns one of the result constants.
// An executed command also switches all marked outlets (see Profile.TwoPhaseCommands). If a correct
// driver would never have sent the write, forbiddenReason explains why. The caller must hold p.mu.
func (p *PDU) applyCommand(o *mibObject, value int) (result, forbiddenReason string) {
	outlet, isFaulty := p.state.Outlets[o.outlet], o.outlet == p.settings.FaultyOutlet
	on, ok := p.decodeCommand(o, value)
	switch {
	// Only command columns are writable. The kind "both" is a column that also reports the status.
	case !slices.Contains([]string{"off", "on", "command", "both"}, o.kind):
		return resultNotWritable, "it is read-only"
	case p.hasFault(OutletNotWritable) && isFaulty:
		return resultNotWritable, ""
	case !ok:
		return resultWrongValue, "it is no immediate command"
	case p.hasFault(Busy):
		return resultInconsistent, ""
	case p.hasFault(IgnoreSet):
		return resultDone, ""
	case isFaulty && (p.hasFault(IgnoreSetOnFaultyOutlet) || p.hasFault(OutletReportsLocked)):
		return resultDone, ""
	}
	outlet.Mark = 0
	p.scheduleSwitch(outlet, on)
	for _, other := range p.state.Outlets {
		if other.Mark != 0 {
			p.scheduleSwitch(other, other.Mark == 1)
			other.Mark, forbiddenReason = 0, "it carries out what others have marked"
		}
	}
	return resultDone, forbiddenReason
}

// scheduleSwitch makes an outlet switch on or off after the configured delay. It does nothing if
// the outlet already reports that state and no switch is pending. The caller must hold p.mu.
func (p *PDU) scheduleSwitch(outlet *Outlet, on bool) {
	if (outlet.On && !outlet.ReportsOff) == on && outlet.SwitchAt.IsZero() {
		return
	}
	outlet.WantOn = on
	outlet.SwitchAt = time.Now().Add(p.settings.SwitchDelay)
	if p.hasFault(StuckPending) {
		outlet.SwitchAt = time.Now().Add(time.Hour)
	}
	p.state.applyDueChanges(time.Now(), p.hasFault(RelaysWelded))
}

// decodeCommand reports whether writing value to o means on or off. The result ok is false if the
// value is neither of the product's commands to switch immediately.
func (p *PDU) decodeCommand(o *mibObject, value int) (on, ok bool) {
	offValue, onValue := p.Profile.Off.Value, p.Profile.On.Value
	switch o.kind {
	case "off":
		return false, value == offValue
	case "on":
		return true, value == onValue
	default:
		return value == onValue, value == onValue || value == offValue
	}
}
