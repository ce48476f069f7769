//go:build integration && vmclients

package vsphere

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/vmware/govmomi/simulator"
	"github.com/vmware/govmomi/vim25/methods"
	"github.com/vmware/govmomi/vim25/mo"
	"github.com/vmware/govmomi/vim25/soap"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/fencetest"
	"github.com/quorate/quorate/fencing/vm"
	"github.com/quorate/quorate/test/must"
)

// simulation is govmomi's simulator behind TLS. Tests change its objects between calls, to set the
// states that the simulator does not model.
type simulation struct {
	registry  *simulator.Registry
	settings  map[string]string
	vm, other *simulator.VirtualMachine
	// faults makes the calls of a method fail.
	faults map[string]types.BaseMethodFault

	mu    sync.Mutex
	calls []string
}

func startVCenter(t *testing.T) *simulation {
	model := simulator.VPX()
	model.Host = 0
	model.ClusterHost = 2
	return startSimulation(t, model)
}

func startSimulation(t *testing.T, model *simulator.Model) *simulation {
	must.NoError(t, model.Create())
	t.Cleanup(model.Remove)
	const password = fencetest.PasswordPrefix + "<&>"
	model.Service.TLS = new(tls.Config)
	model.Service.Listen = &url.URL{Host: "127.0.0.1:0", User: url.UserPassword("fence", password)}
	server := model.Service.NewServer()
	t.Cleanup(server.Close)

	s := &simulation{registry: model.Map(), faults: map[string]types.BaseMethodFault{}}
	vms := s.registry.All("VirtualMachine")
	s.vm, s.other = vms[0].(*simulator.VirtualMachine), vms[1].(*simulator.VirtualMachine)
	s.vm.Name, s.other.Name = "db1", "other"
	if s.registry.IsESX() {
		s.vmHost().Summary.ManagementServerIp = "" // The simulator sets its own address, even for ESXi.
	}
	s.settings = map[string]string{
		"url": "https://" + server.URL.Host, "user": "fence", "password": password, "uuid": s.vm.Config.InstanceUuid,
		"cert_sha256": fmt.Sprintf("%x", sha256.Sum256(server.Certificate().Raw)),
	}
	s.registry.Handler = func(_ *simulator.Context, method *simulator.Method) (mo.Reference, types.BaseMethodFault) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.calls = append(s.calls, method.Name)
		return nil, s.faults[method.Name]
	}
	// This runs after the devices are closed.
	t.Cleanup(func() { must.Equal(t, s.countCalls("Logout"), s.countCalls("Login"), "logins without a logout") })
	return s
}

func openDevice(t *testing.T, settings map[string]string) *Device {
	device := New(must.Get(vm.ParseVSphere(settings, vm.ForSearch))(t).(*vm.VSphereConfig))
	t.Cleanup(func() { must.NoError(t, device.Close(context.Background())) })
	return device
}

func (s *simulation) countCalls(suffix string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(slices.DeleteFunc(slices.Clone(s.calls), func(c string) bool { return !strings.HasSuffix(c, suffix) }))
}

func (s *simulation) vmHost() *simulator.HostSystem {
	return s.registry.Get(*s.vm.Runtime.Host).(*simulator.HostSystem)
}

// enableHA enables vSphere HA with a default restart priority, and an override for the VM.
func (s *simulation) enableHA(defaultPriority, override string) {
	cluster := s.registry.Any("ClusterComputeResource").(*simulator.ClusterComputeResource)
	config := cluster.ConfigurationEx.(*types.ClusterConfigInfoEx)
	config.DasConfig.Enabled = new(true)
	config.DasConfig.DefaultVmSettings = &types.ClusterDasVmSettings{RestartPriority: defaultPriority}
	config.DasVmConfig = []types.ClusterDasVmConfigInfo{
		{Key: s.other.Self, DasSettings: &types.ClusterDasVmSettings{RestartPriority: "disabled"}},
		{Key: s.vm.Self, DasSettings: &types.ClusterDasVmSettings{RestartPriority: override}},
	}
}

// placeVCenter makes the other VM the vCenter appliance.
func (s *simulation) placeVCenter(host reference) {
	s.other.Guest.IpAddress = "127.0.0.1"
	s.other.Runtime.Host = &host
}

func (s *simulation) setLicense(edition string, features ...string) {
	license := types.LicenseManagerLicenseInfo{EditionKey: edition}
	for _, feature := range features {
		license.Properties = append(license.Properties,
			types.KeyAnyValue{Key: "feature", Value: types.KeyValue{Key: feature}})
	}
	manager := s.registry.AllReference("LicenseManager")[0].(*simulator.LicenseManager)
	manager.Licenses = []types.LicenseManagerLicenseInfo{license}
}

// limitedRole grants all privileges except one. The simulator itself grants every privilege.
type limitedRole struct {
	mo.AuthorizationManager
	missing string
}

func (r *limitedRole) HasPrivilegeOnEntities(request *types.HasPrivilegeOnEntities) soap.HasFault {
	result := types.EntityPrivilege{Entity: request.Entity[0]}
	for _, id := range request.PrivId {
		result.PrivAvailability = append(result.PrivAvailability,
			types.PrivilegeAvailability{PrivId: id, IsGranted: id != r.missing})
	}
	return &methods.HasPrivilegeOnEntitiesBody{
		Res: &types.HasPrivilegeOnEntitiesResponse{Returnval: []types.EntityPrivilege{result}},
	}
}

func (s *simulation) revokePrivilege(id string) {
	manager := mo.AuthorizationManager{Self: s.registry.AllReference("AuthorizationManager")[0].Reference()}
	s.registry.Put(&limitedRole{manager, id})
}

func startESXi(t *testing.T) *simulation { return startSimulation(t, simulator.ESX()) }

func TestSimulatorPowerCycle(t *testing.T) {
	for name, start := range map[string]func(*testing.T) *simulation{"vCenter": startVCenter, "ESXi": startESXi} {
		t.Run(name, func(t *testing.T) {
			s := start(t)
			// A copy keeps the name and the BIOS UUID.
			s.other.Name = s.vm.Name
			s.other.Config.Uuid = s.vm.Config.Uuid
			device := openDevice(t, s.settings)
			for range 2 { // The second round finds the VM already off.
				fencetest.ExpectOutcome(t, fencetest.LongTiming, fencing.Confirmed, "", device)
				must.Equal(t, s.vm.Runtime.PowerState, poweredOff)
				must.Equal(t, s.other.Runtime.PowerState, poweredOn)
			}
			must.Equal(t, device.Off(t.Context()), fencing.ErrAlreadyInState)
			must.Contain(t, must.Get(device.Read(t.Context()))(t).Identity, "db1", s.settings["uuid"])
			result := fencing.On(t.Context(), fencetest.NewHost(device), fencetest.LongTiming)
			must.Equal(t, result.Outcome, fencing.Confirmed, result.Reason)
			must.Equal(t, s.vm.Runtime.PowerState, poweredOn)
		})
	}
}

func TestSimulatorSuspendedVMIsPoweredOffAndNeverResumed(t *testing.T) {
	s := startVCenter(t)
	device := openDevice(t, s.settings)
	s.vm.Runtime.PowerState = suspended
	fencetest.ExpectPowerState(t, device, fencing.PowerTransition)
	fencetest.ExpectOutcome(t, fencetest.LongTiming, fencing.Confirmed, "", device)
	must.Equal(t, s.vm.Runtime.PowerState, poweredOff)

	s.vm.Runtime.PowerState = suspended
	s.calls = nil
	result := fencing.On(t.Context(), fencetest.NewHost(device), fencetest.LongTiming)
	must.Equal(t, result.Outcome, fencing.Confirmed, result.Reason)
	commands := slices.DeleteFunc(slices.Clone(s.calls), func(c string) bool { return !strings.HasSuffix(c, "_Task") })
	must.Equal(t, strings.Join(commands, " "), "PowerOffVM_Task PowerOnVM_Task")
}

func TestSimulatorStatesThatAreNotOff(t *testing.T) {
	s := startVCenter(t)
	s.enableHA("medium", "")
	device := openDevice(t, s.settings)
	must.NoError(t, device.Off(t.Context()))
	off := s.vm.Runtime
	task := s.registry.Get(s.vm.RecentTask[len(s.vm.RecentTask)-1]).(*simulator.Task)
	for want, change := range map[string]func(*types.VirtualMachineRuntimeInfo){
		"disconnected":    func(r *types.VirtualMachineRuntimeInfo) { r.ConnectionState = "disconnected" },
		"orphaned":        func(r *types.VirtualMachineRuntimeInfo) { r.ConnectionState = "orphaned" },
		"inaccessible":    func(r *types.VirtualMachineRuntimeInfo) { r.ConnectionState = "inaccessible" },
		"invalid":         func(r *types.VirtualMachineRuntimeInfo) { r.ConnectionState = "invalid" },
		"newState":        func(r *types.VirtualMachineRuntimeInfo) { r.PowerState = "newState" },
		"Fault Tolerance": func(r *types.VirtualMachineRuntimeInfo) { r.FaultToleranceState = "enabled" },
		"vSphere HA":      func(r *types.VirtualMachineRuntimeInfo) { r.VmFailoverInProgress = new(true) },
		"may restart": func(r *types.VirtualMachineRuntimeInfo) {
			r.DasVmProtection = &types.VirtualMachineRuntimeInfoDasProtectionState{DasProtected: true}
			r.CleanPowerOff = new(false)
		},
		"VirtualMachine.powerOn": func(*types.VirtualMachineRuntimeInfo) {
			task.Info.DescriptionId = "VirtualMachine.powerOn"
			task.Info.State = types.TaskInfoStateQueued
		},
	} {
		fencetest.ExpectPowerState(t, device, fencing.PowerOff)
		change(&s.vm.Runtime)
		reading := must.Get(device.Read(t.Context()))(t)
		must.Equal(t, reading.State == fencing.PowerOff, false, want)
		must.Contain(t, reading.Raw, want)
		s.vm.Runtime = off
		task.Info.State = types.TaskInfoStateSuccess
	}
}

func TestSimulatorRefusedCommands(t *testing.T) {
	s := startVCenter(t)
	device := openDevice(t, s.settings)
	for _, tc := range []struct {
		fault       types.BaseMethodFault
		isPermanent bool
		want        string
	}{
		{&types.NoPermission{PrivilegeId: powerOffPrivilege}, true, powerOffPrivilege},
		{&types.RestrictedVersion{}, true, "license"},
		{&types.MethodDisabled{}, true, "backup"},
		{&types.HostNotConnected{}, false, "HostNotConnected"},
		{&types.TaskInProgress{}, false, "TaskInProgress"},
		{&types.InvalidPowerState{ExistingState: suspended}, false, "InvalidPowerState"},
	} {
		s.faults["PowerOffVM_Task"] = tc.fault
		err := device.Off(t.Context())
		must.Contain(t, fmt.Sprint(err), tc.want)
		must.Equal(t, errors.Is(err, fencing.ErrPermanent), tc.isPermanent, err)
	}
}

func TestSimulatorBadInputSwitchesNothing(t *testing.T) {
	for want, change := range map[string]func(*simulation){
		"refused the login":     func(s *simulation) { s.settings["password"] += "x" },
		"pinned fingerprint":    func(s *simulation) { s.settings["cert_sha256"] = strings.Repeat("0", 64) },
		"is not trusted":        func(s *simulation) { delete(s.settings, "cert_sha256") },
		"not the BIOS UUID":     func(s *simulation) { s.settings["uuid"] = s.vm.Config.Uuid },
		"2 VMs have":            func(s *simulation) { s.other.Config.InstanceUuid = s.vm.Config.InstanceUuid },
		"Fault Tolerance":       func(s *simulation) { s.vm.Runtime.FaultToleranceState = "running" },
		"vCenter at 192.0.2.10": func(s *simulation) { s.vmHost().Summary.ManagementServerIp = "192.0.2.10" },
	} {
		t.Run(want, func(t *testing.T) {
			s := startESXi(t)
			change(s)
			device := openDevice(t, s.settings)
			readiness, _ := device.Check(t.Context())
			must.Contain(t, strings.Join(readiness.Errors, "\n"), want)
			must.Equal(t, errors.Is(device.Off(t.Context()), fencing.ErrPermanent), true)
			must.Equal(t, fencetest.Fence(t, fencetest.LongTiming, device).Outcome == fencing.Confirmed, false)
			must.Equal(t, s.countCalls("_Task"), 0)
		})
	}
}

func TestSimulatorExpiredPasswordIsNotRetried(t *testing.T) {
	s := startESXi(t)
	s.faults["Login"] = &types.PasswordExpired{}
	result := fencetest.Fence(t, fencetest.LongTiming, openDevice(t, s.settings))
	must.Contain(t, result.Reason, "not locked or expired")
	must.Equal(t, s.countCalls("Login"), 1)
}

func TestSimulatorCheck(t *testing.T) {
	for name, tc := range map[string]struct {
		isESXi                 bool
		change                 func(*simulation)
		wantError, wantWarning string
	}{
		"vCenter": {change: func(*simulation) {}},
		"ESXi":    {isESXi: true, change: func(*simulation) {}},
		"no power-off privilege": {
			change: func(s *simulation) { s.revokePrivilege(powerOffPrivilege) }, wantError: powerOffPrivilege,
		},
		"no power-on privilege": {
			change: func(s *simulation) { s.revokePrivilege(powerOnPrivilege) }, wantWarning: powerOnPrivilege,
		},
		"privileges unknown": {
			change:      func(s *simulation) { s.faults["HasPrivilegeOnEntities"] = &types.NotSupported{} },
			wantWarning: "cannot check whether the account is allowed",
		},
		"HA by default": {
			change:      func(s *simulation) { s.enableHA("medium", "clusterRestartPriority") },
			wantWarning: "HA would restart",
		},
		"HA by override": {
			change: func(s *simulation) { s.enableHA("disabled", "high") }, wantWarning: "HA would restart",
		},
		"HA disabled by override": {change: func(s *simulation) { s.enableHA("medium", "disabled") }},
		"HA disabled by default":  {change: func(s *simulation) { s.enableHA("disabled", "") }},
		"power-off disabled": {
			change: func(s *simulation) { s.vm.DisabledMethod = []string{"PowerOffVM_Task"} }, wantError: "backup",
		},
		"other methods disabled": {
			change: func(s *simulation) { s.vm.DisabledMethod = []string{"PowerOnVM_Task", "RelocateVM_Task"} },
		},
		"powered off": {change: func(s *simulation) {
			s.vm.Runtime.PowerState = poweredOff
			s.vm.DisabledMethod = []string{"PowerOffVM_Task"}
		}},
		"disconnected": {
			change: func(s *simulation) { s.vm.Runtime.ConnectionState = "disconnected" }, wantError: "disconnected",
		},
		"question": {
			change:      func(s *simulation) { s.vm.Runtime.Question = &types.VirtualMachineQuestionInfo{Id: "1"} },
			wantWarning: "question",
		},
		"vCenter on the same host": {
			change: func(s *simulation) { s.placeVCenter(*s.vm.Runtime.Host) }, wantWarning: "vCenter (VM other)",
		},
		"vCenter on another host": {
			change: func(s *simulation) { s.placeVCenter(reference{Type: "HostSystem", Value: "host-0"}) },
		},
		"free license": {
			isESXi: true, wantError: "license",
			change: func(s *simulation) { s.setLicense("esx.hypervisor.cpuPackageCoreLimited", "vsmp:8") },
		},
		"license with the API": {isESXi: true, change: func(s *simulation) { s.setLicense("esxBasic", "vimapi") }},
		"autostart": {isESXi: true, wantWarning: "autostart", change: func(s *simulation) {
			s.vmHost().Config.AutoStart = &types.HostAutoStartManagerConfig{
				Defaults:  &types.AutoStartDefaults{Enabled: new(true)},
				PowerInfo: []types.AutoStartPowerInfo{{Key: s.vm.Self, StartAction: "PowerOn"}},
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			start := startVCenter
			if tc.isESXi {
				start = startESXi
			}
			s := start(t)
			tc.change(s)
			readiness := must.Get(openDevice(t, s.settings).Check(t.Context()))(t)
			expectOnly(t, readiness.Errors, tc.wantError)
			expectOnly(t, readiness.Warnings, tc.wantWarning)
			must.Equal(t, s.countCalls("_Task"), 0)

			wantHost := s.vmHost().Name
			if readiness.Reading.State != fencing.PowerOn {
				wantHost = ""
			} else if tc.isESXi {
				wantHost = "127.0.0.1"
			}
			must.Equal(t, readiness.Placement.Hypervisor, wantHost)
		})
	}
}

// expectOnly expects one message that contains want, or no message if want is empty.
func expectOnly(t *testing.T, messages []string, want string) {
	t.Helper()
	must.Equal(t, len(messages), min(len(want), 1), messages)
	must.Contain(t, strings.Join(messages, ""), want)
}

func TestSimulatorFindVMs(t *testing.T) {
	model := simulator.ESX()
	model.Machine = objectsPerPage + 1
	model.Autostart = false
	s := startSimulation(t, model)
	s.vm.Runtime.PowerState = poweredOn
	s.vm.Guest.HostName = "pg1.example"
	s.vm.Guest.Net = []types.GuestNicInfo{{IpAddress: []string{"10.0.1.21", "2001:db8:0::21"}}}
	// The simulator sometimes gives two VMs the same MAC address.
	for _, hardware := range s.vm.Config.Hardware.Device {
		if card, ok := hardware.(types.BaseVirtualEthernetCard); ok {
			card.GetVirtualEthernetCard().MacAddress = "00:50:56:00:00:21"
		}
	}
	s.other.Summary.Config.Template = true
	var everyName []string
	for _, entity := range s.registry.All("VirtualMachine") {
		everyName = append(everyName, entity.Entity().Name)
	}
	device := openDevice(t, s.settings)
	find := func(query fencing.VMQuery) []fencing.VM { return must.Get(device.FindVMs(t.Context(), query))(t) }

	want := find(fencing.VMQuery{Names: []string{"DB1"}})
	must.Equal(t, len(want), 1)
	must.Equal(t, want[0].Settings["uuid"], s.vm.Config.InstanceUuid)
	must.Equal(t, want[0].State, fencing.PowerOn)
	must.Equal(t, want[0].Placement.Hypervisor, "127.0.0.1")
	must.Equal(t, strings.Join(want[0].Addresses, " "), "10.0.1.21 2001:db8::21")
	for _, query := range []fencing.VMQuery{
		{Names: []string{"pg1.example"}}, {Addresses: []string{"2001:DB8::21"}}, {MACs: want[0].MACs},
	} {
		must.Equal(t, fmt.Sprint(find(query)), fmt.Sprint(want), query)
	}
	must.Equal(t, len(find(fencing.VMQuery{Names: []string{""}})), 0)
	must.Equal(t, len(find(fencing.VMQuery{Names: everyName})), len(everyName)-1, "all except the template")
	must.Equal(t, s.countCalls("Logout"), s.countCalls("Login"))

	s.faults["ContinueRetrievePropertiesEx"] = &types.SystemError{}
	_, err := device.FindVMs(t.Context(), fencing.VMQuery{Names: []string{"db1"}})
	must.Contain(t, fmt.Sprint(err), "SystemError")
}
