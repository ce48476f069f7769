//go:build linux

package pid1

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// cloudConfig is what an appliance can use of user-data, vendor-data and meta-data.
type cloudConfig struct {
	Quorate        map[string]yaml.Node
	Hostname, FQDN string
	Local          string `yaml:"local-hostname"`
	NTP            struct{ Servers, Pools []string }
}

// fromNoCloud reads the disk that a hypervisor makes for cloud-init: host name, time servers
// and network as for any other guest, and above them what is below the key "quorate".
func fromNoCloud(seed fs.FS) (*machineSettings, error) {
	var c cloudConfig
	for _, name := range []string{"meta-data", "vendor-data", "user-data"} { // the later one wins
		if err := readCloud(seed, name, &c); err != nil {
			return nil, err
		}
	}
	usual := map[string]string{"ntp": strings.Join(slices.Concat(c.NTP.Servers, c.NTP.Pools), ",")}
	usual["name"], _, _ = strings.Cut(cmp.Or(c.Hostname, c.FQDN, c.Local), ".")
	var fault error
	// Half of one network and half of another would be none.
	if !slices.ContainsFunc([]string{"address", "interface", "bond", "vlan"}, func(key string) bool { return c.Quorate[key].Kind != 0 }) {
		var network map[string]string
		network, fault = cloudNetwork(seed)
		maps.Copy(usual, network)
	}
	all := map[string]any{}
	for key, text := range usual {
		if text != "" {
			all[key] = text
		}
	}
	for key, value := range c.Quorate {
		all[key] = &value
	}
	if fault != nil {
		delete(all, "join") // not with an address that nobody meant
	}
	raw, err := yaml.Marshal(all)
	if err != nil || len(all) == 0 {
		return nil, errors.Join(fault, err)
	}
	s, err := parseSettings(raw)
	return s, cmp.Or(fault, err)
}

// readCloud reads one file of that disk, if it is there and is no script.
func readCloud(seed fs.FS, name string, into any) error {
	raw, err := fs.ReadFile(seed, name)
	if err == nil && !bytes.HasPrefix(raw, []byte("#!")) {
		err = yaml.Unmarshal(raw, into)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("cannot read %s from the cloud-init (NoCloud) disk: %w", name, err)
	}
	return nil
}
