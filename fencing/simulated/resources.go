package simulated

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"
)

// object is a JSON object in a response.
type object map[string]any

// linkTo returns a Redfish link to a path below the service root.
func linkTo(path string) object { return object{"@odata.id": serviceRoot + path} }

// newResource returns a Redfish resource with the given path, @odata.type and ID, and the
// properties in more.
func newResource(path, kind, id string, more object) object {
	o := object{"@odata.id": serviceRoot + path, "@odata.type": kind, "Id": id, "Name": id}
	maps.Copy(o, more)
	return o
}

// newCollection returns a Redfish collection of the given type, which links to each member ID below
// path.
func newCollection(path, kind string, members ...string) object {
	links := make([]object, len(members))
	for i, m := range members {
		links[i] = linkTo(path + "/" + m)
	}
	return object{
		"@odata.id": serviceRoot + path, "@odata.type": "#" + kind + "." + kind, "Name": kind,
		"Members": links, "Members@odata.count": len(links),
	}
}

func (b *BMC) serveRoot(w http.ResponseWriter, _ *http.Request) {
	o := object{
		"@odata.id": serviceRoot + "/", "@odata.type": "#ServiceRoot.v1_16_0.ServiceRoot",
		"Id": "RootService", "Name": "simulated BMC", "RedfishVersion": "1.18.0",
		"Systems": linkTo("/Systems"), "Chassis": linkTo("/Chassis"), "Managers": linkTo("/Managers"),
		"SessionService": linkTo("/SessionService"), "AccountService": linkTo("/AccountService"),
		"Links": object{"Sessions": linkTo("/SessionService/Sessions")},
	}
	if len(b.config.PDUs) > 0 {
		o["PowerEquipment"] = linkTo("/PowerEquipment")
	}
	if b.hasFault(NoSessions) {
		delete(o, "Links")
		delete(o, "SessionService")
	}
	writeJSON(w, http.StatusOK, o)
}

// staticResources returns the resources that never change, keyed by their path below the service
// root.
func (b *BMC) staticResources() map[string]object {
	var ids []string
	resources := map[string]object{
		"/Managers": newCollection("/Managers", "ManagerCollection", "BMC"),
		"/AccountService": newResource("/AccountService", "#AccountService.v1_15_0.AccountService", "AccountService",
			object{
				"Accounts": linkTo("/AccountService/Accounts"), "Roles": linkTo("/AccountService/Roles"),
			}),
		"/AccountService/Accounts": newCollection("/AccountService/Accounts", "ManagerAccountCollection", "1"),
		"/AccountService/Accounts/1": newResource("/AccountService/Accounts/1",
			"#ManagerAccount.v1_12_0.ManagerAccount", "1", object{
				"UserName": b.config.User, "RoleId": b.config.Role, "Enabled": true, "Locked": false,
				"Links": object{"Role": linkTo("/AccountService/Roles/" + b.config.Role)},
			}),
		"/AccountService/Roles": newCollection("/AccountService/Roles", "RoleCollection", b.config.Role),
		"/AccountService/Roles/" + b.config.Role: newResource("/AccountService/Roles/"+b.config.Role,
			"#Role.v1_3_1.Role", b.config.Role, object{
				"RoleId": b.config.Role, "IsPredefined": true, "AssignedPrivileges": rolePrivileges(b.config.Role),
			}),
	}
	for _, m := range b.systems {
		if len(ids) == 0 || !b.config.SharedChassis {
			ids = append(ids, m.ID)
		}
	}
	resources["/Chassis"] = newCollection("/Chassis", "ChassisCollection", ids...)
	return resources
}

// serveManager responds with the Manager resource, which describes the BMC itself. Unless a fault
// changes it, LastResetTime is one day before the simulation was created. With
// RestartedWithOldClock it is an hour later, as after a restart with a saved clock: the value has
// changed, but does not look recent.
func (b *BMC) serveManager(w http.ResponseWriter, _ *http.Request) {
	now := time.Now()
	began := b.bootTime
	if b.hasFault(JustRestarted) {
		began = now.Add(-5 * time.Second)
	}
	if b.hasFault(RestartedWithOldClock) {
		began = began.Add(time.Hour)
	}
	manager := newResource("/Managers/BMC", "#Manager.v1_19_0.Manager", "BMC", object{
		"ManagerType": "BMC", "Status": object{"State": "Enabled", "Health": "OK"},
		"DateTime": now.Format(time.RFC3339), "LastResetTime": began.Format(time.RFC3339),
	})
	if b.hasFault(NoResetTime) {
		delete(manager, "LastResetTime")
	}
	writeJSON(w, http.StatusOK, manager)
}

// serveChassis responds with the chassis of one system, or with the shared chassis of all systems.
func (b *BMC) serveChassis(w http.ResponseWriter, r *http.Request) {
	b.mu.Lock()
	defer b.mu.Unlock()
	id := r.PathValue("id")
	m := b.findMachine(id)
	if m == nil || (b.config.SharedChassis && m != b.systems[0]) {
		notFound(w, r)
		return
	}
	var systems []object
	for _, other := range b.systems {
		if other == m || b.config.SharedChassis {
			systems = append(systems, linkTo("/Systems/"+other.ID))
		}
	}
	more := object{
		"ChassisType": "RackMount",
		"PowerState":  b.reportedPowerState(m),
		"Links":       object{"ComputerSystems": systems},
	}
	if m.ChassisReset {
		more["Actions"] = object{"#Chassis.Reset": object{
			"target":                            serviceRoot + "/Chassis/" + id + "/Actions/Chassis.Reset",
			"ResetType@Redfish.AllowableValues": b.listedResetTypes(m),
		}}
	}
	writeJSON(w, http.StatusOK, newResource("/Chassis/"+id, "#Chassis.v1_25_0.Chassis", id, more))
}

// rolePrivileges returns the privileges of a predefined role of DSP0266.
func rolePrivileges(role string) []string {
	all := []string{"Login", "ConfigureSelf", "ConfigureComponents", "ConfigureUsers", "ConfigureManager"}
	switch role {
	case "Administrator":
		return all
	case "Operator":
		return all[:3]
	default:
		return all[:2]
	}
}

func sessionServiceResource() object {
	return newResource("/SessionService", "#SessionService.v1_1_9.SessionService", "SessionService", object{
		"ServiceEnabled": true, "SessionTimeout": 1800, "Sessions": linkTo("/SessionService/Sessions"),
	})
}

func sessionResource(id, user string) object {
	return newResource("/SessionService/Sessions/"+id, "#Session.v1_7_2.Session", id, object{"UserName": user})
}

func (b *BMC) listSessions(w http.ResponseWriter, _ *http.Request) {
	b.mu.Lock()
	ids := slices.Sorted(maps.Keys(b.sessions))
	b.mu.Unlock()
	writeJSON(w, http.StatusOK, newCollection("/SessionService/Sessions", "SessionCollection", ids...))
}

func (b *BMC) listSystems(w http.ResponseWriter, _ *http.Request) {
	writeJSON(w, http.StatusOK, newCollection("/Systems", "ComputerSystemCollection", b.SystemIDs()...))
}

func (m *machine) etag() string { return fmt.Sprintf(`W/"%s-%d"`, m.ID, m.version) }

// serveSystem responds with a ComputerSystem resource. Depending on the system's configuration and
// the active faults, it instead responds with 503, hangs, or sends an empty body.
func (b *BMC) serveSystem(w http.ResponseWriter, r *http.Request) {
	b.mu.Lock()
	m := b.findMachine(r.PathValue("id"))
	if m == nil {
		b.mu.Unlock()
		notFound(w, r)
		return
	}
	// m.Needs names another system without which this one cannot be read.
	if needs := b.findMachine(m.Needs); needs != nil && !needs.on {
		b.mu.Unlock()
		writeError(w, http.StatusServiceUnavailable, "ServiceTemporarilyUnavailable",
			"The service is temporarily unavailable.")
		return
	}
	if m.Silent {
		b.mu.Unlock()
		<-r.Context().Done()
		return
	}
	m.reads++
	o, etag := b.systemResource(m), m.etag()
	inTransition := m.reported == PoweringOff || m.reported == PoweringOn
	empty := b.faults[EmptyBodyAlways] || (b.faults[EmptyBody] && inTransition)
	b.mu.Unlock()
	writeWithETag(w, o, etag, empty)
}

// systemResource returns the ComputerSystem resource as the BMC currently reports it. The system's
// configuration can override properties: m.Overrides always, and m.OverridesWhenOff while the
// system is reported as off. A nil value removes the property. The caller must hold b.mu.
func (b *BMC) systemResource(m *machine) object {
	path := "/Systems/" + m.ID
	reset := object{"target": serviceRoot + path + "/Actions/ComputerSystem.Reset"}
	switch {
	case b.faults[NoResetTypes]:
	case m.ActionInfo:
		reset["@Redfish.ActionInfo"] = serviceRoot + path + "/ResetActionInfo"
	default:
		reset["ResetType@Redfish.AllowableValues"] = b.listedResetTypes(m)
	}
	actions := object{"#ComputerSystem.Reset": reset}
	if m.ChassisReset {
		actions = object{}
	}
	state := "Enabled"
	if b.faults[ReportsStarting] {
		state = "Starting"
	}
	o := newResource(path, "#ComputerSystem.v1_22_0.ComputerSystem", m.ID, object{
		"SystemType": "Physical", "UUID": m.UUID, "SerialNumber": m.SerialNumber, "HostName": m.HostName,
		"Manufacturer": "Quorate", "Model": "simulated", "PowerState": b.reportedPowerState(m),
		"Status":  object{"State": state, "Health": "OK"},
		"Actions": actions,
		"Links": object{
			"Chassis":   []object{linkTo("/Chassis/" + m.ID)},
			"ManagedBy": []object{linkTo("/Managers/BMC")},
		},
	})
	applyOverrides := func(properties map[string]any) {
		for name, value := range properties {
			if value == nil {
				delete(o, name)
			} else {
				o[name] = value
			}
		}
	}
	applyOverrides(m.Overrides)
	if m.reported == Off {
		applyOverrides(m.OverridesWhenOff)
	}
	return o
}

// reportedPowerState returns the JSON value of PowerState, which the active faults may falsify. The
// caller must hold b.mu.
func (b *BMC) reportedPowerState(m *machine) any {
	alwaysOff := b.faults[ReportsOff] || b.faults[JustRestarted] || b.faults[ReportsStarting]
	switch {
	case b.faults[StatePaused]:
		return "Paused"
	case b.faults[StateNull]:
		return nil
	case alwaysOff || (b.faults[FlickersOff] && m.reads%2 == 0):
		return Off
	default:
		return m.reported
	}
}

// listedResetTypes returns the reset types that the BMC lists for a machine. The caller must hold
// b.mu.
func (b *BMC) listedResetTypes(m *machine) []string {
	if b.faults[NoForceOff] {
		return []string{On, "GracefulShutdown", "PowerOffNonGraceful"}
	}
	return m.AllowableValues
}

func (b *BMC) serveActionInfo(w http.ResponseWriter, r *http.Request) {
	b.mu.Lock()
	defer b.mu.Unlock()
	m := b.findMachine(r.PathValue("id"))
	if m == nil || !m.ActionInfo {
		notFound(w, r)
		return
	}
	writeJSON(w, http.StatusOK,
		newResource("/Systems/"+m.ID+"/ResetActionInfo", "#ActionInfo.v1_4_2.ActionInfo", "ResetActionInfo", object{
			"Parameters": []object{
				{"Name": "ResetType", "Required": true, "DataType": "String", "AllowableValues": b.listedResetTypes(m)},
			},
		}))
}

// writeWithETag responds with a resource and its ETag. If empty is true, it omits the body.
func writeWithETag(w http.ResponseWriter, o object, etag string, empty bool) {
	w.Header().Set("ETag", etag)
	if !empty {
		writeJSON(w, http.StatusOK, o)
	}
}
