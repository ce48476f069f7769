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

// machineSettings is what the owner tells a new appliance.
type machineSettings struct {
	settings.Settings `yaml:",inline"`

	known    netip.Addr               // by which the others know this witness, if it is one
	port     string                   // the card to take if several have a cable
	uplink   atomic.Pointer[uplink]   // nil until the network is up
	yielded  atomic.Pointer[conflict] // the address that a new machine has given up
	renewNow atomic.Bool              // DHCP is asked before its time
	work     sync.WaitGroup           // whoever changes the network in the background
	clock    sync.Once
}

// uplink is the network as it is set up, with what DHCP or routers have told.
type uplink struct {
	settings.Settings
	link netlink.Link
}

// timeServers are those of the owner, or else of the network, or else everybody's.
func (s *machineSettings) timeServers() []string {
	if len(s.NTP) > 0 {
		return s.NTP
	}
	if now := s.uplink.Load(); now != nil && len(now.NTP) > 0 {
		return now.NTP
	}
	return pool
}

// parseSettings reads the file of an owner, or finds every fault; the settings beside
// an error are those that can be used.
func parseSettings(raw []byte) (*machineSettings, error) { return wrap(settings.Parse(raw)) }

func wrap(s *settings.Settings, err error) (*machineSettings, error) {
	if s == nil {
		return nil, err
	}
	return &machineSettings{Settings: *s}, err
}

// fromCloud takes the settings out of the user data of cloud-init's NoCloud: the
// key "quorate" holds them. Everything else there is for others.
func fromCloud(raw []byte) (*machineSettings, error) {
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

// fromKernel takes them from the kernel's command line: quorate.name=w2.
func fromKernel(line string) (*machineSettings, error) {
	values := map[string]string{}
	for _, word := range strings.Fields(line) {
		if key, value, ok := strings.Cut(strings.TrimPrefix(word, "quorate."), "="); ok && strings.HasPrefix(word, "quorate.") {
			values[key] = value
		}
	}
	if len(values) == 0 {
		return nil, nil
	}
	return wrap(settings.ParseMap(values))
}

func (s *machineSettings) hostname() string { return cmp.Or(s.Name, "quorate") }
