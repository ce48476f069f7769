package host

import (
	"testing"

	"github.com/quorate/quorate/witness/message"
)

// One feed of a host is off, for work on it, while the host is alive by the other: it proves nothing alone. When the other goes off
// and the host with it, all that feeds the host is off.
func TestFeedThatWasOffBefore(t *testing.T) {
	s := &Inventory{}
	spec := &Host{Name: "h1", Fence: []FenceStep{{Level: 1, Device: "feed-a"}, {Level: 1, Device: "feed-b"}}}
	s.hostSpec = map[string]*Host{"h1": spec}
	s.hosts = s.hosts.Set("h1", &HostState{Trust: []DeviceTrust{{Device: "feed-a", Wrong: "it said off"}}})
	ended := func(follows ...string) []Observation {
		var paths []Observation
		for _, step := range spec.Fence {
			paths = append(paths, Observation{Host: "h1", Kind: SignalFence, Device: step.Device})
		}
		for _, device := range follows {
			paths = append(paths, Observation{Host: "h1", Kind: SignalPower, Device: device, Follows: true})
		}
		return paths
	}
	if s.WhyMisled("h1", ended()) == message.None {
		t.Error("it counts although the host was not seen to fall silent")
	}
	if why := s.WhyMisled("h1", ended("feed-b")); why != message.None {
		t.Error(why)
	}
}
