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

const oddNumber = 99

// PDU holds the outlets of a product. It is safe for concurrent use.
type PDU struct {
	Profile Profile

	mu       sync.Mutex
	sockets  []OutletSpec
	objects  []object
	state    State
	settings Settings
	started  time.Time // zero: long ago
	blind    time.Time // until then it says off
}

// New makes a PDU of one of the Profiles.
func New(profile string) (*PDU, error) {
	p, ok := Profiles()[profile]
	if !ok {
		return nil, fmt.Errorf("unknown PDU profile %q", profile)
	}
	return NewFromProfile(p), nil
}

// NewFromProfile makes a PDU of which every outlet is on.
func NewFromProfile(p Profile) *PDU {
	pdu := &PDU{Profile: p, sockets: p.Outlets, objects: p.objects(p.Outlets), state: State{Outlets: map[string]*Outlet{}}}
	for _, s := range p.Outlets {
		pdu.state.Outlets[s.Name] = &Outlet{On: true}
	}
	return pdu
}

// Configure changes how it behaves.
func (p *PDU) Configure(s Settings) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.settings = s
}

// SwitchOff is somebody else's, and lasts: an outlet that nobody uses.
func (p *PDU) SwitchOff(outlet string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.state.Outlets[outlet].On = false
}

// RebootOutlet is somebody else's: the outlet is off now, and goes on after a while, whatever is ordered meanwhile.
func (p *PDU) RebootOutlet(outlet string, after time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	o := p.state.Outlets[outlet]
	o.On, o.RebootEndsAt = false, time.Now().Add(after)
}

// Restart makes the PDU forget what is under way. It answers nothing for a while, and then says off of every outlet until it has
// asked its relays. Those outlets that it switches itself are without power until it gives it again; the others stay as they are.
func (p *PDU) Restart(silent, blind, back time.Duration, switches ...string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.state.settle(time.Now(), p.has(RelaysWelded))
	p.started = time.Now().Add(silent)
	p.blind = p.started.Add(blind)
	for name, o := range p.state.Outlets {
		o.SwitchAt, o.RebootEndsAt = time.Time{}, time.Time{}
		if o.On && slices.Contains(switches, name) {
			o.On, o.RebootEndsAt = false, time.Now().Add(back)
		}
	}
}

// uptime is how long it has run; false: it does not yet.
func (p *PDU) uptime() (time.Duration, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.started.IsZero() {
		return 1 << 30 * 10 * time.Millisecond, true
	}
	return time.Since(p.started), !time.Now().Before(p.started)
}

// MarkOutlet prepares an outlet to be switched by the next command (Profile.TwoPhaseCommands); 0 takes it back.
func (p *PDU) MarkOutlet(outlet string, value int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.state.Outlets[outlet].Mark = value
}

// RemoveUnit takes a unit out of the chain. The rows of those behind it move up.
func (p *PDU) RemoveUnit(unit int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sockets = slices.DeleteFunc(slices.Clone(p.sockets), func(s OutletSpec) bool { return s.Unit == unit })
	for i := range p.sockets {
		p.sockets[i].Row = strconv.Itoa(i + 1)
	}
	p.objects = p.Profile.objects(p.sockets)
}

// PoweredOutlets says which outlets are on once all that is under way has happened.
func (p *PDU) PoweredOutlets() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.state.settle(time.Now().Add(24*time.Hour), p.has(RelaysWelded))
	var list []string
	for _, name := range slices.Sorted(maps.Keys(p.state.Outlets)) {
		if p.state.Outlets[name].On {
			list = append(list, name)
		}
	}
	return list
}

// SetRequests are all writes that arrived.
func (p *PDU) SetRequests() []SetRequest {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.state.Sets)
}

func (p *PDU) has(f Fault) bool { return slices.Contains(p.settings.Faults, f) }

func (p *PDU) find(oid []int, after bool) *object {
	i, found := slices.BinarySearchFunc(p.objects, oid, func(o object, oid []int) int { return slices.Compare(o.oid, oid) })
	switch {
	case after && found:
		i++
	case !after && !found:
		return nil
	}
	if i >= len(p.objects) {
		return nil
	}
	return &p.objects[i]
}

// get reads an object, or the one that follows; nil if there is none.
func (p *PDU) get(oid []int, after bool) (at []int, kind, value string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.state.settle(time.Now(), p.has(RelaysWelded))
	o := p.find(oid, after)
	switch {
	case o == nil || p.has(OutletDisappears) && o.outlet == p.settings.FaultyOutlet && len(p.state.Sets) > 0:
		return nil, "", ""
	case o.more != nil:
		return o.oid, o.more.Type, o.more.Value
	case o.kind == "name":
		return o.oid, "STRING", "Outlet " + o.outlet
	default:
		return o.oid, "INTEGER", strconv.Itoa(p.value(o))
	}
}

func pick(yes bool, a, b int) int {
	if yes {
		return a
	}
	return b
}

// value is what a number reads as now.
func (p *PDU) value(o *object) int {
	outlet, s := p.state.Outlets[o.outlet], p.Profile.Status
	on, moving, back := outlet.On && !outlet.ReportsOff, !outlet.SwitchAt.IsZero(), !outlet.RebootEndsAt.IsZero()
	blind := time.Now().Before(p.blind)
	if blind {
		on, moving, back = false, false, false
	}
	switch {
	case o.kind == "watts":
		return pick(outlet.On && !blind, 181, 0)
	case o.kind == "number" || o.kind == "unit":
		socket := p.sockets[slices.IndexFunc(p.sockets, func(s OutletSpec) bool { return s.Name == o.outlet })]
		return pick(o.kind == "unit", socket.Unit, socket.Number)
	case o.beside != nil:
		switch b := o.beside; {
		case outlet.ReportsOff && b.Failed != 0:
			return b.Failed
		case b.Pending != 0 && (back || p.has(ReportsPending) || moving && p.has(StuckPending)):
			return b.Pending
		default:
			return pick(on, b.On, b.Off)
		}
	case o.kind == "off" || o.kind == "on": // what remains of the delay; -1: nothing waits
		return -1
	case o.kind == "command" && p.Profile.TwoPhaseCommands:
		return outlet.Mark
	case o.kind == "command":
		return pick(on, p.Profile.On.Value, p.Profile.Off.Value)
	case p.has(OutletReportsLocked) && o.outlet == p.settings.FaultyOutlet && s.Locked != 0 && len(p.state.Sets) > 0:
		return s.Locked
	case p.has(UnknownStatus) && len(p.state.Sets) > 0:
		return oddNumber
	case back && s.Rebooting != 0:
		return s.Rebooting
	case moving && s.Transitioning != 0:
		return s.Transitioning
	default:
		return pick(on, s.On, s.Off)
	}
}

// The answers to a Set, in the words of snmpd's pass_persist.
const (
	done         = "DONE"
	notWritable  = "not-writable"
	wrongType    = "wrong-type"
	wrongValue   = "wrong-value"
	inconsistent = "inconsistent-value"
)

// set writes an object, and returns how long the answer takes.
func (p *PDU) set(oid []int, kind string, n int) (answer string, slow time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.state.settle(time.Now(), p.has(RelaysWelded))
	write := SetRequest{OID: format(oid), Value: strconv.Itoa(n), At: time.Now()}
	o := p.find(oid, false)
	switch {
	case o == nil:
		answer, write.ForbiddenReason = notWritable, "there is no such object"
	case !strings.EqualFold(kind, "integer"):
		answer, write.ForbiddenReason = wrongType, "it is of type "+kind
	case o.more != nil:
		answer, write.ForbiddenReason = notWritable, "it is not an outlet's command"
		if o.more.Writable {
			o.more.Value, answer = strconv.Itoa(n), done
		}
	default:
		write.Outlet = o.outlet
		answer, write.ForbiddenReason = p.carryOut(o, n)
	}
	write.Refused = answer != done
	p.state.Sets = append(p.state.Sets, write)
	if p.has(SlowSet) {
		slow = p.settings.SlowSetDelay
	}
	return answer, slow
}

func (p *PDU) carryOut(o *object, n int) (answer, wrong string) {
	outlet, bad := p.state.Outlets[o.outlet], o.outlet == p.settings.FaultyOutlet
	on, ok := p.meaning(o, n)
	switch {
	case !slices.Contains([]string{"off", "on", "command", "both"}, o.kind):
		return notWritable, "it is read-only"
	case p.has(OutletNotWritable) && bad:
		return notWritable, ""
	case !ok:
		return wrongValue, "it is no immediate command"
	case p.has(Busy):
		return inconsistent, ""
	case p.has(IgnoreSet), p.has(IgnoreSetOnFaultyOutlet) && bad, p.has(OutletReportsLocked) && bad:
		return done, ""
	}
	outlet.Mark = 0
	p.order(outlet, on)
	for _, other := range p.state.Outlets {
		if other.Mark != 0 {
			p.order(other, other.Mark == 1)
			other.Mark, wrong = 0, "it carries out what others have marked"
		}
	}
	return done, wrong
}

func (p *PDU) order(outlet *Outlet, on bool) {
	if (outlet.On && !outlet.ReportsOff) == on && outlet.SwitchAt.IsZero() {
		return
	}
	outlet.WantOn, outlet.SwitchAt = on, time.Now().Add(p.settings.SwitchDelay)
	if p.has(StuckPending) {
		outlet.SwitchAt = time.Now().Add(time.Hour)
	}
	p.state.settle(time.Now(), p.has(RelaysWelded))
}

// meaning of a value that was written: on or off; false if it is none of the immediate commands.
func (p *PDU) meaning(o *object, n int) (on, ok bool) {
	off, switchOn := p.Profile.Off.Value, p.Profile.On.Value
	switch o.kind {
	case "off":
		return false, n == off
	case "on":
		return true, n == switchOn
	default:
		return n == switchOn, n == switchOn || n == off
	}
}
