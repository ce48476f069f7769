package metrics

import (
	"maps"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/host"
)

func TestMetricsOfFenceDevices(t *testing.T) {
	cfg := witness.Config{Hosts: []host.Host{{Name: "db1", Addresses: []string{"10.0.0.1"}}}}
	for i, name := range []string{"own", "other", "new", "person"} {
		cfg.Devices = append(cfg.Devices, host.Device{Name: name, Driver: "fake"})
		cfg.Hosts[0].Fence = append(cfg.Hosts[0].Fence, host.FenceStep{Level: i + 1, Device: name})
	}
	l := memlog.New()
	l.Must(t, witness.Configure{Config: cfg}, host.Observe{Witness: "w1", Items: []host.Observation{
		{Host: "db1", Kind: host.SignalPower, Device: "own", FollowsHost: true},
		{Host: "db1", Kind: host.SignalPower, Device: "other", Down: true, Detail: "it answers"},
		{Host: "db1", Kind: host.SignalFence, Device: "person", Down: true, Detail: host.PathPassive},
	}})
	reg := prometheus.NewRegistry()
	reg.MustRegister(NewStateCollector(l.View))
	families := must.Get(reg.Gather())(t)
	got := map[string]float64{}
	for _, f := range families {
		if what, ok := strings.CutPrefix(f.GetName(), "quorate_fence_device_"); ok {
			for _, m := range f.Metric {
				got[m.Label[0].GetValue()+" "+what] = m.Gauge.GetValue()
			}
		}
	}
	want := map[string]float64{
		"own tested": 1, "own wrong": 0, "other tested": 0, "other wrong": 1, "new tested": 0, "new wrong": 0,
		"person ready": 0,
	}
	if !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
