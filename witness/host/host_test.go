package host_test

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/host"
)

// TestOneOutletTwoHosts checks that two hosts cannot share an outlet or a BMC, however the settings
// spell it.
func TestOneOutletTwoHosts(t *testing.T) {
	type set = map[string]string
	for _, c := range []struct {
		name   string
		a, b   set
		shared bool
	}{
		{
			"the same outlet",
			set{"address": "10.0.3.1", "outlets": "1,7"},
			set{"address": "10.0.3.1", "outlets": "7"},
			true,
		},
		{
			"unit 1 left out",
			set{"address": "10.0.3.1", "outlets": "1.7"},
			set{"address": "10.0.3.1", "outlets": "7"},
			true,
		},
		{
			"unit 0 left out",
			set{"model": "eaton-epdu", "address": "10.0.3.1", "outlets": "0.7"},
			set{"model": "eaton-epdu", "address": "10.0.3.1", "outlets": "7"},
			true,
		},
		{
			"units from 0 on",
			set{"model": "eaton-epdu", "address": "10.0.3.1", "outlets": "1.7"},
			set{"model": "eaton-epdu", "address": "10.0.3.1", "outlets": "7"},
			false,
		},
		{
			"two ports of one address",
			set{"option.ip": "10.0.3.1", "option.ipport": "6230"},
			set{"option.ip": "10.0.3.1", "option.ipport": "6231"},
			false,
		},
		{
			"two switches behind one",
			set{"option.ip": "10.0.3.1", "option.switch": "1", "plug": "7"},
			set{"option.ip": "10.0.3.1", "option.switch": "2", "plug": "7"},
			false,
		},
		{
			"another outlet",
			set{"address": "10.0.3.1", "outlets": "1"},
			set{"address": "10.0.3.1", "outlets": "7"},
			false,
		},
		{"another PDU", set{"address": "10.0.3.1", "outlets": "7"}, set{"address": "10.0.3.2", "outlets": "7"}, false},
		{"the same BMC", set{"url": "https://10.0.1.1/"}, set{"url": "https://10.0.1.1"}, true},
		{
			"two blades of one BMC",
			set{"url": "https://10.0.1.1", "system": "/redfish/v1/Systems/1"},
			set{"url": "https://10.0.1.1", "system": "/redfish/v1/Systems/2"},
			false,
		},
		{"a manual device for each", set{"text": "ask the desk"}, set{"text": "ask the desk"}, false},
	} {
		cfg := witness.Config{
			Devices: []host.Device{{Name: "a", Driver: "x", Settings: c.a}, {Name: "b", Driver: "x", Settings: c.b}},
			Hosts: []host.Host{
				{Name: "h1", Addresses: []string{"10.0.0.1"}, Fence: []host.FenceStep{{Level: 1, Device: "a"}}},
				{Name: "h2", Addresses: []string{"10.0.0.2"}, Fence: []host.FenceStep{{Level: 1, Device: "b"}}},
			},
		}
		errs := cfg.Validate(nil)
		shared := len(errs) == 1 && strings.Contains(errs[0].Msg, `and "h1" are both fenced through`)
		hasOtherErrors := !shared && len(errs) > 0
		if shared != c.shared || hasOtherErrors {
			t.Errorf("%s: %v", c.name, errs)
		}
	}
}
