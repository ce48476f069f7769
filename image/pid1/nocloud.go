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

// cloudConfig holds the keys that the appliance uses from cloud-init's user-data, vendor-data and
// meta-data.
type cloudConfig struct {
	Quorate        map[string]yaml.Node
	Hostname, FQDN string
	Local          string `yaml:"local-hostname"`
	NTP            struct{ Servers, Pools []string }
}

// fromNoCloud reads settings from the NoCloud disk that a hypervisor creates for cloud-init. It
// takes the host name, the time servers and the network from the standard keys, as any other guest
// does. Values under the key "quorate" override them. It returns nil if the disk has no settings,
// and may return usable settings together with an error.
func fromNoCloud(seed fs.FS) (*machineSettings, error) {
	var config cloudConfig
	// Later files override earlier ones.
	for _, name := range []string{"meta-data", "vendor-data", "user-data"} {
		if err := readCloudFile(seed, name, &config); err != nil {
			return nil, err
		}
	}
	standard := map[string]string{"ntp": strings.Join(slices.Concat(config.NTP.Servers, config.NTP.Pools), ",")}
	standard["name"], _, _ = strings.Cut(cmp.Or(config.Hostname, config.FQDN, config.Local), ".")
	var networkErr error
	// If the key "quorate" configures the network, network-config is ignored, because a mixture of
	// two network configurations would not work.
	isSet := func(key string) bool { return config.Quorate[key].Kind != 0 }
	if !slices.ContainsFunc([]string{"address", "interface", "bond", "vlan"}, isSet) {
		var network map[string]string
		network, networkErr = cloudNetwork(seed)
		maps.Copy(standard, network)
	}
	merged := map[string]any{}
	for key, text := range standard {
		if text != "" {
			merged[key] = text
		}
	}
	for key, value := range config.Quorate {
		merged[key] = &value
	}
	if networkErr != nil {
		delete(merged, "join") // Do not join with an address that the operator did not intend.
	}
	raw, err := yaml.Marshal(merged)
	if err != nil || len(merged) == 0 {
		return nil, errors.Join(networkErr, err)
	}
	s, err := parseSettings(raw)
	return s, cmp.Or(networkErr, err)
}

// readCloudFile decodes one YAML file of the NoCloud disk. It ignores a file that is missing or is
// a script.
func readCloudFile(seed fs.FS, name string, into any) error {
	raw, err := fs.ReadFile(seed, name)
	if err == nil && !bytes.HasPrefix(raw, []byte("#!")) {
		err = yaml.Unmarshal(raw, into)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("cannot read %s from the cloud-init (NoCloud) disk: %w", name, err)
	}
	return nil
}
