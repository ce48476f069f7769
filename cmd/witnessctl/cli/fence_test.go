package cli

import (
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/httpapi"
)

// The word "refused" is reserved for a safety rule, for which a command exits with ExitRefused.
func TestFenceTablesNameOutcomesAsTheCommandsDo(t *testing.T) {
	for want, act := range map[string]*api.Action{
		"| confirmed ":                     {Outcome: api.OutcomeConfirmed, ExecutedBy: "w1"},
		"| unconfirmed ":                   {Outcome: api.OutcomeUnknown, ExecutedBy: "w1"},
		"| unconfirmed (not carried out) ": {Outcome: api.OutcomeRefused, ExecutedBy: "w1"},
		"| not carried out ":               {Outcome: api.OutcomeRefused},
	} {
		var history, status strings.Builder
		writeFenceHistory(&history, &api.FenceHistoryBody{Records: []api.FenceRecord{{Action: act}}})
		writeFences(&status, &adminapi.FencesBody{Actions: []*api.Action{act}})
		must.Contain(t, history.String(), want)
		must.Contain(t, status.String(), want)
	}
}

func TestFenceStatusPrintsTheWarningOfASharedDeviceOnce(t *testing.T) {
	const shared = "bmc-kvm1: the session uses cipher suite 3"
	body := &adminapi.FencesBody{Hosts: make([]adminapi.HostView, 2)}
	body.Hosts[0].Warnings = []string{shared}
	body.Hosts[1].Warnings = []string{shared, "vm2: the VM starts at boot"}
	var out strings.Builder
	writeFencingProblems(&out, body)
	must.Equal(t, out.String(), "? "+shared+"\n? vm2: the VM starts at boot\n")
}

func TestDryRunWarnsAboutThePowerOffOfAHypervisor(t *testing.T) {
	fx := newFixture(t)
	cfg := *fx.mem.State().Config
	cfg.Devices = append(slices.Clone(cfg.Devices),
		host.Device{Name: "vm", Driver: "proxmox"}, host.Device{Name: "bmc-pve1", Driver: "ipmi", Hypervisor: "pve1"})
	cfg.Hosts = append(slices.Clone(cfg.Hosts), host.Host{
		Name: "vm1", Addresses: []string{"10.7.0.1"},
		Fence: []host.FenceStep{{Level: 1, Device: "vm"}, {Level: 2, Device: "bmc-pve1"}},
	})
	fx.applyCommand(witness.Configure{Config: cfg})
	for command, warns := range map[string]bool{
		"off vm1": true, "reboot vm1": true, "on vm1": false, "off db3": false,
	} {
		line := "--server " + fx.urls["UP"] + " fence " + command + " --by anna --reason test --dry-run"
		code, out, errs := runCLI(t, strings.Fields(line)...)
		must.Equal(t, code, ExitOK, errs)
		must.Equal(t, strings.Contains(out, "may power off the whole hypervisor (pve1)"), warns, out)
	}
}

func TestOnlineValidationNamesTheDevicesThatWereNotChecked(t *testing.T) {
	fx := newFixture(t)
	// The fixture's device with the serial number CZ0 does not respond.
	for serial, isUnchecked := range map[string]bool{"CZ0": true, "CZ1": false} {
		file := `devices: [{name: b9, driver: redfish, settings: ` +
			`{url: "https://10.0.9.9", user: u, password: p, serial: ` + serial + `}}]`
		var out, errs strings.Builder
		args := []string{"--server", fx.urls["UP"], "config", "validate", "--online", "-f", "-"}
		must.Equal(t, Run(t.Context(), args, strings.NewReader(file), &out, &errs), ExitOK, errs.String())
		const summary = "stdin is valid, but 1 fence device could not be checked (b9)."
		must.Equal(t, strings.HasPrefix(out.String(), summary), isUnchecked, out.String())
	}
}

func TestAdoptionOfAPairOnVMsExplainsTheWatchdog(t *testing.T) {
	for file, warns := range map[string]bool{"platforms.yaml": true, "": false} {
		o := &adoptOptions{vm: vmOptions{platformFile: file}}
		o.pair.mariadb = []string{"db1", "db2"}
		o.pair.ssh = "ssh"
		var plan strings.Builder
		must.Get(new(app).newPairAdoption(o))(t).report.writePlan(&plan)
		must.Equal(t, strings.Contains(plan.String(), "`guest_watchdog: assume`"), warns, plan.String())
	}
}

func TestRefusalByTheRateLimitNamesTheOverride(t *testing.T) {
	fx := newFixture(t, func(fx *fixture, o *httpapi.Options) {
		o.Backend = afterProposalBackend{fx.mem, fx.runUntilIdle}
	})
	cfg := *fx.mem.State().Config
	cfg.Devices = append(slices.Clone(cfg.Devices), host.Device{Name: "bmc9", Driver: "ipmi"})
	cfg.Hosts = append(slices.Clone(cfg.Hosts), host.Host{
		Name: "solo", Addresses: []string{"10.7.0.1"}, Fence: []host.FenceStep{{Level: 1, Device: "bmc9"}},
	})
	fx.applyCommand(witness.Configure{Config: cfg})
	command := strings.Fields("--server " + fx.urls["UP"] + " fence off solo --by anna --reason x --yes --timeout 5s")
	for range 3 {
		code, _, errs := runCLI(t, command...)
		must.Equal(t, code, ExitOK, errs)
	}
	code, _, errs := runCLI(t, command...)
	must.Equal(t, code, ExitRefused, errs)
	must.Equal(t, strings.Contains(errs, "fence_limit"), false, "the host has no cluster:", errs)
	must.Contain(t, errs, "add `--override fence.rate`")
	code, _, errs = runCLI(t, append(command, "--override", "fence.rate")...)
	must.Equal(t, code, ExitOK, errs)
}
