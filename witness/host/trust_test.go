package host_test

import (
	"testing"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// One feed of a host is off, for work on it, while the host is alive by the other: it proves nothing alone. When the other goes off
// and the host with it, all that feeds the host is off.
func TestFeedThatWasOffBefore(t *testing.T) {
	spec := &host.Host{
		Name: "h1", Addresses: []string{"10.0.0.1"},
		Fence: []host.FenceStep{{Level: 1, Device: "feed-a"}, {Level: 1, Device: "feed-b"}},
	}
	l := memlog.NewBootstrapped(t)
	l.Must(witness.Configure{Config: witness.Config{
		Devices: []host.Device{{Name: "feed-a", Driver: "pdu"}, {Name: "feed-b", Driver: "pdu"}},
		Hosts:   []host.Host{*spec},
	}})
	wrong := host.Observation{Host: "h1", Kind: host.SignalPower, Device: "feed-a", Down: true, Detail: "it said off"}
	l.Must(host.Observe{Witness: "w1", Items: []host.Observation{wrong}})
	s := l.State()
	ended := func(follows ...string) []host.Observation {
		var paths []host.Observation
		for _, step := range spec.Fence {
			paths = append(paths, host.Observation{Host: "h1", Kind: host.SignalFence, Device: step.Device})
		}
		for _, device := range follows {
			paths = append(paths, host.Observation{Host: "h1", Kind: host.SignalPower, Device: device, FollowsHost: true})
		}
		return paths
	}
	if s.WrongDeviceReason("h1", ended()) == message.None {
		t.Error("it counts although the host was not seen to fall silent")
	}
	if why := s.WrongDeviceReason("h1", ended("feed-b")); why != message.None {
		t.Error(why)
	}
}
