package drivers

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/vm"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/host/fence"
)

// serverList is the configuration of a VM driver that has only addresses.
type serverList []string

func (serverList) DeviceName() string     { return "VM" }
func (s serverList) Addresses() []string  { return s }
func (serverList) Timing() fencing.Timing { return fencing.Timing{} }

// The test binary has no witness-vmfence in its directory.
func TestVMDriverWithoutItsProgram(t *testing.T) {
	vm.Parsers["test"] = func(settings map[string]string, _ vm.Purpose) (vm.Config, error) {
		if settings["url"] == "" {
			return nil, errors.New("url is required")
		}
		return serverList(strings.Fields(settings["url"])), nil
	}
	defer delete(vm.Parsers, "test")
	device := host.Device{Name: "vm-db1", Driver: "test"}
	must.Contain(t, fmt.Sprint(ValidateOffline(device)), "url is required")

	device.Settings = map[string]string{"url": "https://198.51.100.1/ https://169.254.169.254/ https://localhost/"}
	must.NoError(t, ValidateOffline(device))
	fencer := &fence.Fencer{Drivers: All("w1", nil)}
	must.Contain(t, fmt.Sprint(fencer.CheckSettings(device)), "169.254.169.254 is a link-local", "is a local address")

	cfg := &witness.Config{}
	cfg.Devices = []host.Device{device}
	check := fencer.CheckDevices(t.Context(), cfg, []string{device.Name})[device.Name]
	must.Equal(t, check.Definitive, true)
	must.Contain(t, fmt.Sprint(check.Errors), "witness-vmfence is not installed")
}
