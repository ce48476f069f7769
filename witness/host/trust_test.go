package host_test

import (
	"testing"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// TestFeedThatWasOffBefore covers a host that runs on one feed while its other feed is off for
// maintenance. A power-off counts only if the host stops responding when the remaining feed is
// switched off.
func TestFeedThatWasOffBefore(t *testing.T) {
	spec := &host.Host{
		Name: "h1", Addresses: []string{"10.0.0.1"},
		Fence: []host.FenceStep{{Level: 1, Device: "feed-a"}, {Level: 1, Device: "feed-b"}},
	}
	l := memlog.NewBootstrapped(t)
	l.MustApply(witness.Configure{Config: witness.Config{
		Devices: []host.Device{{Name: "feed-a", Driver: "pdu"}, {Name: "feed-b", Driver: "pdu"}},
		Hosts:   []host.Host{*spec},
	}})
	wrong := host.Observation{Host: "h1", Kind: host.SignalPower, Device: "feed-a", Down: true, Detail: "it said off"}
	l.MustApply(host.Observe{Witness: "w1", Items: []host.Observation{wrong}})
	s := l.State()
	powerOffReports := func(follows ...string) []host.Observation {
		var paths []host.Observation
		for _, step := range spec.Fence {
			paths = append(paths, host.Observation{Host: "h1", Kind: host.SignalFence, Device: step.Device})
		}
		for _, device := range follows {
			paths = append(paths, host.Observation{
				Host:        "h1",
				Kind:        host.SignalPower,
				Device:      device,
				FollowsHost: true,
			})
		}
		return paths
	}
	if s.WrongDeviceReason("h1", powerOffReports()) == message.None {
		t.Error("the device is trusted although the host was not seen to become unreachable")
	}
	if reason := s.WrongDeviceReason("h1", powerOffReports("feed-b")); reason != message.None {
		t.Error(reason)
	}
}
