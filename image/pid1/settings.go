//go:build linux

package pid1

import (
	"cmp"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/vishvananda/netlink"
	"go.yaml.in/yaml/v3"

	"github.com/quorate/quorate/image/settings"
)

// machineSettings holds the operator's settings for the appliance, and the network state that
// results from them.
type machineSettings struct {
	settings.Settings `yaml:",inline"`

	// witnessAddr is the address at which the other witnesses know this one. It is set during
	// dynamic configuration, and is invalid on a machine that is not yet a witness.
	witnessAddr netip.Addr
	// preferredInterface names the interface to use if several have a link.
	preferredInterface string
	// uplink is nil until the network is up.
	uplink atomic.Pointer[uplink]
	// yielded is the conflict for which a new machine has recently given up its address.
	yielded atomic.Pointer[addressConflict]
	// renewNow requests an early renewal of the DHCP lease.
	renewNow atomic.Bool
	// workers tracks the goroutines that change the network in the background.
	workers sync.WaitGroup
	// clockOnce starts the clock synchronization.
	clockOnce sync.Once
}

// uplink is the network configuration that is in effect, including the values from DHCP or IPv6
// routers.
type uplink struct {
	settings.Settings
	link netlink.Link
}

// timeServers returns the operator's time servers, or else those that the network has provided, or
// else the public pool.
func (s *machineSettings) timeServers() []string {
	if len(s.NTP) > 0 {
		return s.NTP
	}
	if now := s.uplink.Load(); now != nil && len(now.NTP) > 0 {
		return now.NTP
	}
	return defaultTimeServers
}

// parseSettings parses an operator's settings file, and reports all its errors at once. If it
// returns settings together with an error, they contain the usable values.
func parseSettings(raw []byte) (*machineSettings, error) { return wrapSettings(settings.Parse(raw)) }

// wrapSettings converts the result of a settings parser to machineSettings. Nil settings stay nil.
func wrapSettings(s *settings.Settings, err error) (*machineSettings, error) {
	if s == nil {
		return nil, err
	}
	return &machineSettings{Settings: *s}, err
}

// fromUserData parses the settings under the key "quorate" in cloud-init's user-data, and ignores
// all other keys. It returns nil if that key is missing.
func fromUserData(raw []byte) (*machineSettings, error) {
	var doc struct {
		Quorate yaml.Node `yaml:"quorate"`
	}
	if err := yaml.Unmarshal(raw, &doc); err != nil || doc.Quorate.IsZero() {
		return nil, err
	}
	inner, err := yaml.Marshal(&doc.Quorate)
	if err != nil {
		return nil, err
	}
	return parseSettings(inner)
}

// fromKernelCmdline parses the settings on a kernel command line, such as quorate.name=w2. It
// returns nil if there are none.
func fromKernelCmdline(line string) (*machineSettings, error) {
	values := map[string]string{}
	for _, word := range strings.Fields(line) {
		setting, hasPrefix := strings.CutPrefix(word, "quorate.")
		key, value, hasValue := strings.Cut(setting, "=")
		if hasPrefix && hasValue {
			values[key] = value
		}
	}
	if len(values) == 0 {
		return nil, nil
	}
	return wrapSettings(settings.ParseMap(values))
}

func (s *machineSettings) hostname() string { return cmp.Or(s.Name, "quorate") }
