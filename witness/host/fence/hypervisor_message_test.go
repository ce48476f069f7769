package fence

import (
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

func TestResultSaysThatAWholeHypervisorWasPoweredOff(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(*platform)
		isOff   bool
	}{
		"the VM driver works":    {func(p *platform) { p.silent["h1"] = true }, false},
		"the level is skipped":   {func(p *platform) { p.unreachable["kvm1"] = true }, false},
		"the hypervisor is dead": {func(p *platform) { p.crash("kvm1") }, true},
		"the VM is not confirmed off": {func(p *platform) {
			p.crash("kvm1")
			p.afterPowerOff = func() { p.locations["h1"] = "kvm3" }
		}, true},
	} {
		memlog.RunInVirtualTime(t, func(t *testing.T, node *memlog.Node) {
			p := newPlatform(t, node)
			c.prepare(p)
			p.reportNoContact(t, "w2", "w3")
			reason := powerOff(t, p.fencer, node.State()).Reason
			time.Sleep(longLivenessWindow) // The first check for signs of life runs in the background.
			must.Equal(t, strings.Contains(reason, "The whole hypervisor kvm1 was powered off"), c.isOff, name, reason)
			must.Equal(t, strings.Contains(reason, "whole hypervisor kvm2"), false, name, reason)
		})
	}
}

func TestFailedPowerOnSaysWhetherTheHypervisorIsOff(t *testing.T) {
	for _, off := range []string{"kvm1", "kvm2"} {
		memlog.RunInVirtualTime(t, func(t *testing.T, node *memlog.Node) {
			p := newPlatform(t, node)
			p.crash("kvm1")
			p.bmcs[off].state = fencing.PowerOff
			action := &cluster.Action{Kind: cluster.ActionFenceOn, Host: "h1"}
			reason := p.fencer.Execute(t.Context(), node.State(), action, nil).Reason
			must.Equal(t, strings.HasPrefix(reason, "h1 cannot start, because its hypervisor"), off == "kvm1", reason)
		})
	}
}

func TestDriverGetsTheConfiguredNameOfItsDevice(t *testing.T) {
	var got string
	f := &Fencer{Drivers: map[string]Driver{"x": func(settings map[string]string) (fencing.Device, error) {
		got = settings["name"]
		return &bmc{}, nil
	}}}
	for want, settings := range map[string]map[string]string{
		"bmc1": {"url": "https://10.0.1.121"}, "rack 7": {"name": "rack 7"},
	} {
		stored := maps.Clone(settings)
		f.openDevice(&witness.Config{Devices: []host.Device{{Name: "bmc1", Driver: "x", Settings: stored}}}, "bmc1")
		must.Equal(t, got, want)
		must.Equal(t, maps.Equal(stored, settings), true, "the stored settings are unchanged")
	}
}
