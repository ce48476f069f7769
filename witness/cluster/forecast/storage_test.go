package forecast_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/host"
)

func TestCephDeviceAfterTestedBMC(t *testing.T) {
	for site, want := range map[string]string{
		"":  "automatic storage untested, site: manual",
		"c": "automatic storage untested, site: automatic storage untested",
	} {
		l := assignSites(newDemo(t, nil, deviceTested), "abc", "abc")
		cfg := l.Config()
		cfg.Clusters[0].DataOnCeph = "f1"
		cfg.Devices = append(slices.Clone(cfg.Devices),
			host.Device{Name: "ceph", Driver: "ceph", Site: site, Settings: map[string]string{"fsid": "f1"}})
		cfg.Hosts[0].Fence = append(slices.Clone(cfg.Hosts[0].Fence), host.FenceStep{Level: 2, Device: "ceph"})
		l.MustApply(witness.Configure{Config: cfg},
			observationFrom("w2", host.Observation{Kind: host.SignalFence, Device: "ceph"}))
		got := describeOutcomes(l.View())
		if !strings.HasPrefix(got, "host: automatic observed-off,") || !strings.Contains(got, want) {
			t.Errorf("site %q: got %q, want %q", site, got, want)
		}
	}
}
