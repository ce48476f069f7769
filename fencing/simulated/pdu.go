package simulated

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"
)

// PDU describes a rack power distribution unit behind the same Redfish service (DSP8010:
// PowerDistribution, Outlet, OutletGroup). Its outlets are switched like systems. In Power,
// SetPower, Commands and the hooks, an outlet is named by the PDU's ID and its own, as in "1/A1".
type PDU struct {
	// ID is the last element of the path. It defaults to the PDU's position, starting at "1".
	ID           string
	SerialNumber string
	Outlets      []string            // Outlets lists the outlet IDs. The default is A1 to A4.
	Groups       map[string][]string // Groups maps group IDs to outlet IDs.
	// BareTargets omits /Actions/ from the targets of actions, as some published PDUs do.
	BareTargets bool
}

// These are the faults of PDUs. The faults of systems also apply to outlets, where they make sense.
const (
	// OutletLocked reports PowerControlLocked, and responds with 409 to every PowerControl.
	OutletLocked Fault = "outlet-locked"
	// LastOutletStaysOn makes the last outlet of a group, or the last of all outlets, accept
	// commands without executing them.
	LastOutletStaysOn Fault = "last-outlet-on"
	// GroupReportsOff makes a group report Off even if one of its outlets is on.
	GroupReportsOff Fault = "group-lies"
	// ForeignTarget publishes PowerControl targets on another server.
	ForeignTarget Fault = "foreign-target"
	// OutletWelded reports Off, while the outlet's meter shows that the machine draws power.
	OutletWelded Fault = "outlet-welded"
	// SwappedTarget responds with 404 at the usual path of an outlet's PowerControl. Only the
	// published target works.
	SwappedTarget Fault = "swapped-target"
)

func pduFaults() []Fault {
	return []Fault{OutletLocked, LastOutletStaysOn, GroupReportsOff, ForeignTarget, OutletWelded, SwappedTarget}
}

// addPDUs applies the defaults to the configured PDUs, and creates a machine for each outlet. It
// rejects duplicate outlets, and groups that contain unknown outlets.
func (b *BMC) addPDUs() error {
	b.config.PDUs = slices.Clone(b.config.PDUs)
	for i := range b.config.PDUs {
		p := &b.config.PDUs[i]
		if p.ID == "" {
			p.ID = fmt.Sprint(i + 1)
		}
		if p.Outlets == nil {
			p.Outlets = []string{"A1", "A2", "A3", "A4"}
		}
		for _, o := range p.Outlets {
			id := p.ID + "/" + o
			if b.findMachine(id) != nil {
				return fmt.Errorf("simulated BMC: outlet %q is defined twice", id)
			}
			b.outlets = append(b.outlets, &machine{
				System: System{ID: id, AllowableValues: []string{On, "ForceOff"}}, on: true, reported: On,
			})
		}
		for group, outlets := range p.Groups {
			for _, o := range outlets {
				if !slices.Contains(p.Outlets, o) {
					return fmt.Errorf("simulated BMC: group %q contains outlet %q, which PDU %q does not have",
						group, o, p.ID)
				}
			}
		}
	}
	return nil
}

// resourcePath returns the PDU's path below the service root.
func (p *PDU) resourcePath() string { return "/PowerEquipment/RackPDUs/" + p.ID }

// findPDU returns the PDU with the given ID, or nil.
func (b *BMC) findPDU(id string) *PDU {
	for i := range b.config.PDUs {
		if b.config.PDUs[i].ID == id {
			return &b.config.PDUs[i]
		}
	}
	return nil
}

// registerPDURoutes registers the handlers for the resources and actions of all PDUs.
func (b *BMC) registerPDURoutes(handleAuthenticated func(pattern string, h http.HandlerFunc)) {
	var ids []string
	for i := range b.config.PDUs {
		p := &b.config.PDUs[i]
		ids = append(ids, p.ID)
		groups := slices.Sorted(maps.Keys(p.Groups))
		path := p.resourcePath()
		pdu := newResource(path, "#PowerDistribution.v1_3_3.PowerDistribution", p.ID, object{
			"EquipmentType": "RackPDU", "SerialNumber": p.SerialNumber, "Manufacturer": "Quorate", "Model": "simulated",
			"Outlets": linkTo(path + "/Outlets"), "OutletGroups": linkTo(path + "/OutletGroups"),
		})
		outletList := newCollection(path+"/Outlets", "OutletCollection", p.Outlets...)
		groupList := newCollection(path+"/OutletGroups", "OutletGroupCollection", groups...)
		handleAuthenticated("GET "+serviceRoot+path, staticHandler(pdu))
		handleAuthenticated("GET "+serviceRoot+path+"/Outlets", staticHandler(outletList))
		handleAuthenticated("GET "+serviceRoot+path+"/OutletGroups", staticHandler(groupList))
	}
	handleAuthenticated("GET "+serviceRoot+"/PowerEquipment", staticHandler(
		newResource("/PowerEquipment", "#PowerEquipment.v1_2_1.PowerEquipment", "PowerEquipment", object{
			"RackPDUs": linkTo("/PowerEquipment/RackPDUs"),
		}),
	))
	handleAuthenticated("GET "+serviceRoot+"/PowerEquipment/RackPDUs",
		staticHandler(newCollection("/PowerEquipment/RackPDUs", "PowerDistributionCollection", ids...)))
	base := serviceRoot + "/PowerEquipment/RackPDUs/{pdu}"
	handleAuthenticated("GET "+base+"/Outlets/{id}", b.serveOutlet)
	handleAuthenticated("GET "+base+"/OutletGroups/{id}", b.serveGroup)
	for _, actions := range []string{"/Actions", ""} {
		handleAuthenticated("POST "+base+"/Outlets/{id}"+actions+"/Outlet.PowerControl", b.controlOutlet)
		handleAuthenticated("POST "+base+"/OutletGroups/{id}"+actions+"/OutletGroup.PowerControl", b.controlGroup)
	}
	handleAuthenticated("POST "+base+"/Switch/{id}", b.controlOutlet)
}

// actionTarget returns the JSON object that publishes the target of an action of the resource at
// path. The target depends on the active faults. The caller must hold b.mu.
func (b *BMC) actionTarget(p *PDU, path, action string) object {
	switch {
	case b.faults[ForeignTarget]:
		return object{"target": "https://192.0.2.1" + serviceRoot + path + "/Actions/" + action}
	case b.faults[SwappedTarget] && action == "Outlet.PowerControl":
		return object{
			"target": serviceRoot + p.resourcePath() + "/Switch/" +
				strings.TrimPrefix(path, p.resourcePath()+"/Outlets/"),
		}
	case p.BareTargets:
		return object{"target": serviceRoot + path + "/" + action}
	default:
		return object{"target": serviceRoot + path + "/Actions/" + action}
	}
}

// serveOutlet responds with an Outlet resource, as modified by the active faults.
func (b *BMC) serveOutlet(w http.ResponseWriter, r *http.Request) {
	b.mu.Lock()
	pdu, outlet := b.findPDU(r.PathValue("pdu")), b.findMachine(r.PathValue("pdu")+"/"+r.PathValue("id"))
	if pdu == nil || outlet == nil {
		b.mu.Unlock()
		notFound(w, r)
		return
	}
	// The fault FlickersOff reports Off on every second read, so reads are counted.
	outlet.reads++
	path := pdu.resourcePath() + "/Outlets/" + r.PathValue("id")
	control := b.actionTarget(pdu, path, "Outlet.PowerControl")
	if !b.faults[NoResetTypes] {
		control["PowerState@Redfish.AllowableValues"] = b.outletPowerStates()
	}
	body := newResource(path, "#Outlet.v1_4_4.Outlet", r.PathValue("id"), object{
		"PowerState":           b.reportedPowerState(outlet),
		"PowerEnabled":         outlet.on,
		"PowerControlLocked":   b.faults[OutletLocked],
		"PowerOffDelaySeconds": 0,
		"Status":               object{"State": "Enabled", "Health": "OK"},
		"Actions":              object{"#Outlet.PowerControl": control},
	})
	if b.faults[OutletWelded] {
		body["PowerState"], body["PowerWatts"] = Off, object{"Reading": 181.5}
	}
	etag, empty := outlet.etag(), b.faults[EmptyBodyAlways]
	b.mu.Unlock()
	writeWithETag(w, body, etag, empty)
}

// outletPowerStates returns the allowable values of PowerControl. The caller must hold b.mu.
func (b *BMC) outletPowerStates() []string {
	if b.faults[NoForceOff] {
		return []string{On, "PowerCycle"}
	}
	return []string{On, Off, "PowerCycle"}
}

// serveGroup responds with an OutletGroup resource. The group reports On if any of its outlets
// does, and otherwise the state of its first outlet.
func (b *BMC) serveGroup(w http.ResponseWriter, r *http.Request) {
	b.mu.Lock()
	defer b.mu.Unlock()
	pdu := b.findPDU(r.PathValue("pdu"))
	if pdu == nil || pdu.Groups[r.PathValue("id")] == nil {
		notFound(w, r)
		return
	}
	path := pdu.resourcePath() + "/OutletGroups/" + r.PathValue("id")
	state, links := any(nil), []object{}
	for i, outlet := range pdu.Groups[r.PathValue("id")] {
		links = append(links, linkTo(pdu.resourcePath()+"/Outlets/"+outlet))
		if s := b.reportedPowerState(b.findMachine(pdu.ID + "/" + outlet)); i == 0 || s == On {
			state = s
		}
	}
	if b.faults[GroupReportsOff] {
		state = Off
	}
	control := b.actionTarget(pdu, path, "OutletGroup.PowerControl")
	control["PowerState@Redfish.AllowableValues"] = b.outletPowerStates()
	writeJSON(w, http.StatusOK, newResource(path, "#OutletGroup.v1_2_0.OutletGroup", r.PathValue("id"), object{
		"PowerState": state, "Links": object{"Outlets": links, "Outlets@odata.count": len(links)},
		"Actions": object{"#OutletGroup.PowerControl": control},
	}))
}

// controlOutlet handles the PowerControl action of one outlet.
func (b *BMC) controlOutlet(w http.ResponseWriter, r *http.Request) {
	if b.hasFault(SwappedTarget) && !strings.Contains(r.URL.Path, "/Switch/") {
		notFound(w, r)
		return
	}
	b.servePowerControl(w, r, r.PathValue("pdu")+"/"+r.PathValue("id"))
}

// controlGroup handles the PowerControl action of a group, by applying it to each member.
func (b *BMC) controlGroup(w http.ResponseWriter, r *http.Request) {
	var members []string
	if p := b.findPDU(r.PathValue("pdu")); p != nil {
		for _, o := range p.Groups[r.PathValue("id")] {
			members = append(members, p.ID+"/"+o)
		}
	}
	b.servePowerControl(w, r, members...)
}

// servePowerControl applies one PowerControl request to the outlets in order, and records a command
// for each. It stops at the first refusal, and responds with the last result. The request's
// parameter is PowerState, as in Outlet.v1_4_4.
func (b *BMC) servePowerControl(w http.ResponseWriter, r *http.Request, outlets ...string) {
	var action struct{ PowerState string }
	if rejectIfMalformed(w, r, &action) {
		return
	}
	b.mu.Lock()
	status, message := http.StatusNotFound, "The outlet does not exist."
	for i, id := range outlets {
		m := b.findMachine(id)
		if m == nil {
			break
		}
		ignore := b.faults[LastOutletStaysOn] && i == len(outlets)-1 && m == b.lastOutlet(outlets)
		status, message = b.applyPowerControl(m, action.PowerState, r.Header.Get("If-Match"), ignore)
		b.commands = append(b.commands, Command{
			System: id, ResetType: action.PowerState, IfMatch: r.Header.Get("If-Match"), Status: status, At: time.Now(),
		})
		if status >= 300 {
			break
		}
	}
	// These two faults take effect only after a command. From now on, the BMC drops every
	// connection or stops responding.
	b.vanishedAfterPost = b.faults[VanishAfterPost]
	b.stalledAfterPost = b.faults[StallAfterPost]
	b.mu.Unlock()
	b.writeActionResult(w, r, status, message)
}

// lastOutlet returns the outlet that LastOutletStaysOn affects. That is the last member for a
// command to several outlets, and otherwise the last outlet of all PDUs. The caller must hold b.mu.
func (b *BMC) lastOutlet(outlets []string) *machine {
	if len(outlets) > 1 {
		return b.findMachine(outlets[len(outlets)-1])
	}
	return b.outlets[len(b.outlets)-1]
}

// applyPowerControl switches one outlet to state, and returns the HTTP status and the message of a
// refusal. If ignore is true, it accepts the command without executing it. Otherwise it handles the
// command as the equivalent reset of a system, so that the faults of systems apply too. The caller
// must hold b.mu.
func (b *BMC) applyPowerControl(m *machine, state, ifMatch string, ignore bool) (int, string) {
	resetType := map[string]string{On: On, Off: "ForceOff"}[state]
	switch {
	case resetType == "":
		return http.StatusBadRequest, fmt.Sprintf(
			"The value %q for the parameter PowerState is not in the list of acceptable values.", state,
		)
	case b.faults[OutletLocked]:
		return http.StatusConflict, "The outlet is locked."
	case ignore:
		return http.StatusNoContent, ""
	default:
		return b.applyReset(m, resetType, ifMatch)
	}
}
