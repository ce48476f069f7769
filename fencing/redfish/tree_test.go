package redfish_test

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/fencetest"
	"github.com/quorate/quorate/fencing/redfish"
	"github.com/quorate/quorate/fencing/simulated"
	"github.com/quorate/quorate/test/must"
)

// loadTree reads a BMC configuration from testdata/trees. Its systems behave like recorded real
// ones, but have made-up names and numbers.
func loadTree(t *testing.T, name string) simulated.Config {
	t.Helper()
	data := must.ReadFile(t, filepath.Join("testdata", "trees", name+".json"))
	var file struct {
		About   string
		Systems []simulated.System
	}
	d := json.NewDecoder(strings.NewReader(string(data)))
	d.DisallowUnknownFields()
	must.NoError(t, d.Decode(&file))
	return simulated.Config{Systems: file.Systems}
}

// TestRecordedResourceTrees fences every kind of machine found in recorded Redfish trees, and
// checks that either the intended machine is powered off or none is.
func TestRecordedResourceTrees(t *testing.T) {
	t.Parallel()
	const path = "/redfish/v1/Systems/"
	for name, c := range map[string]struct {
		tree    string
		pin     redfish.Config
		off     string // off is the system that is off at the start.
		goes    string // goes is the system that is off afterward, or empty for none.
		says    string // says must appear in the reason of the result.
		checked string // checked must appear in the errors or warnings of the check.
		unready bool   // unready means that the check finds an error.
	}{
		"A: a silent GPU board, pinned": {
			tree: "gpu-board",
			pin:  redfish.Config{Serial: "NODE-1"},
			off:  "Node",
			goes: "Node",
		},
		"A: the same, on": {
			tree: "gpu-board",
			pin:  redfish.Config{UUID: "7F9D0002-0000-4000-8000-000000000002"},
			goes: "Node",
		},
		"A: a restarting blade": {
			tree: "restarting-blade",
			pin:  redfish.Config{Serial: "BL-0003"},
			goes: "Blade3",
		},
		"A: the restarting blade itself": {
			tree:    "restarting-blade",
			pin:     redfish.Config{Serial: "BL-0001"},
			says:    "Blade1",
			checked: "Blade1",
			unready: true,
		},
		"A: no pin, one cannot be read": {
			tree:    "restarting-blade",
			says:    "2 systems",
			checked: "Select one",
			unready: true,
		},
		"B: pinned, forgotten while off": {
			tree:    "forgets-identity",
			pin:     redfish.Config{Serial: "OPEN-1"},
			off:     "system",
			goes:    "system",
			checked: "while it is off",
		},
		"B: on": {
			tree: "forgets-identity",
			pin:  redfish.Config{Serial: "OPEN-1"},
			goes: "system",
		},
		"B: not pinned, off": {
			tree:    "forgets-identity",
			off:     "system",
			goes:    "system",
			checked: "again when the machine is on",
		},
		"B: another one, on": {
			tree:    "forgets-identity",
			pin:     redfish.Config{Serial: "OPEN-2"},
			says:    "wrong machine",
			checked: `serial "OPEN-1"`,
			unready: true,
		},
		"C: one serial for two": {
			tree:    "shared-serial",
			pin:     redfish.Config{Serial: "HALF-77"},
			says:    "2 systems",
			checked: "Node0 (Cirrus Twin",
			unready: true,
		},
		"C: one of them by path": {
			tree:    "shared-serial",
			pin:     redfish.Config{Serial: "HALF-77", System: path + "Node1"},
			goes:    "Node1",
			checked: "also belongs to /redfish/v1/Systems/Node0",
		},
		"C: placeholders": {
			tree:    "placeholders",
			pin:     redfish.Config{Serial: "01234567890123456789AB"},
			goes:    "Self",
			checked: "placeholder that many machines share",
		},
		"D: a network card": {
			tree:    "network-card",
			says:    "points to a network card",
			checked: "Nordlicht BlueField-9 DPU",
			unready: true,
		},
		"D: a network card, pinned": {
			tree:    "network-card",
			pin:     redfish.Config{Serial: "CARD-1"},
			says:    "points to a network card",
			checked: "network card",
			unready: true,
		},
		"D: a virtual machine, its host's": {
			tree:    "virtual-machine",
			pin:     redfish.Config{System: path + "VM1", UUID: "5e7f0001-0000-4000-8000-000000000001"},
			says:    "its physical host is /redfish/v1/Systems/Server",
			checked: "virtual machine",
			unready: true,
		},
		"D: the host of a virtual machine": {
			tree:    "virtual-machine",
			pin:     redfish.Config{UUID: "5e7f0001-0000-4000-8000-000000000001"},
			goes:    "Server",
			checked: "also belongs to",
		},
		"D: the virtual machine": {
			tree:    "virtual-machine",
			pin:     redfish.Config{System: path + "VM1"},
			goes:    "VM1",
			checked: "is a virtual machine",
		},
		"F: blanks":                      {tree: "padded-serial", pin: redfish.Config{Serial: "PAD-1"}, goes: "1"},
		"F: blanks in the settings, too": {tree: "padded-serial", pin: redfish.Config{Serial: " PAD-1 "}, goes: "1"},
		"G: no PowerState": {
			tree:    "no-power-state",
			pin:     redfish.Config{Serial: "IPC-1"},
			goes:    "IPC",
			says:    "may still be running",
			checked: "reports no PowerState",
			unready: true,
		},
		"H: a GPU board is no choice": {tree: "gpu-board", goes: "Node", checked: `serial "NODE-1"`},
		"H: nor while it is silent":   {tree: "gpu-board", off: "Node", goes: "Node", checked: "the right machine"},
		"H: a network card put in":    {tree: "card-beside-server", goes: "1", checked: "the right machine"},
		"H: the board itself": {
			tree:    "gpu-board",
			pin:     redfish.Config{System: path + "HGX_Baseboard_0"},
			says:    "no action",
			checked: "no action",
			unready: true,
		},
		"J: On is not offered": {
			tree:    "no-on",
			pin:     redfish.Config{Serial: "OLT-1"},
			goes:    "1",
			checked: "cannot power it on again",
		},
		"no such system": {
			tree:    "card-beside-server",
			pin:     redfish.Config{System: path + "3"},
			says:    "Available systems: /redfish/v1/Systems/1 (",
			checked: "RACK-1",
			unready: true,
		},
		"no such serial": {
			tree:    "card-beside-server",
			pin:     redfish.Config{Serial: "RACK-9"},
			says:    "Available systems: /redfish/v1/Systems/1 (",
			checked: "RACK-1",
			unready: true,
		},
		"lists what fits the present state": {
			tree: "offers-what-fits",
			pin:  redfish.Config{Serial: "FIT-1"},
			off:  "0",
			goes: "0",
		},
	} {
		runInVirtualTime(t, name, loadTree(t, c.tree), nil, func(t *testing.T, bmc *simulated.BMC) {
			if c.off != "" {
				must.NoError(t, bmc.SetPower(c.off, simulated.Off))
			}
			cfg := deviceConfig(bmc)
			cfg.System = c.pin.System
			cfg.UUID = c.pin.UUID
			cfg.Serial = c.pin.Serial

			ready := fencing.Check(t.Context(), fencetest.NewHost(openDevice(t, cfg).Via(bmc)),
				fencetest.LongTiming).Devices[0].Readiness
			text := strings.Join(append(ready.Errors, ready.Warnings...), "; ")
			unexpectedText := c.checked == "" && text != ""
			if ready.Ready() == c.unready || !strings.Contains(text, c.checked) || unexpectedText {
				t.Errorf("check: ready %v: %s", ready.Ready(), text)
			}
			if strings.Contains(text, `""`) {
				t.Errorf("the check speaks of nothing: %s", text)
			}
			if len(bmc.Commands()) > 0 {
				t.Errorf("the check sent %v", bmc.Commands())
			}

			r := fencetest.Fence(t, virtualTiming(), openDevice(t, cfg).Via(bmc))
			if (r.Outcome == fencing.Confirmed) != (c.goes != "" && c.says == "") ||
				!strings.Contains(r.Reason, c.says) {
				t.Errorf("%s: %s", r.Outcome, r.Reason)
			}
			claimsCommands := strings.Contains(r.Reason, "commands sent:") &&
				!strings.Contains(r.Reason, "commands sent: 0")
			if len(bmc.Commands()) == 0 && (r.Outcome == fencing.Unknown || claimsCommands) {
				t.Errorf("nothing was sent, and yet %s: %s", r.Outcome, r.Reason)
			}
			for _, s := range bmc.SystemIDs() {
				if off := bmc.Power(s) == simulated.Off; off != (s == c.goes) {
					t.Errorf("%s is off: %v", s, off)
				}
			}
		})
	}
}
