package witness

import (
	"bytes"
	"encoding/json"
	"reflect"
	"slices"

	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/service"
)

// changeScope describes what a change of the configuration affects.
type changeScope struct {
	// affectsProtection is false if the change is limited to descriptions. Every other setting counts,
	// so that a setting which is added later cannot be forgotten here.
	affectsProtection bool
	// affectsAll is false if only clusters, hosts and fence devices change. clusters then has the
	// clusters that change, or that use a changed host or device before or after the change.
	affectsAll bool
	clusters   map[string]bool
}

// includes reports whether the change may affect a cluster.
func (s changeScope) includes(cluster string) bool { return s.affectsAll || s.clusters[cluster] }

// findChangeScope compares two configurations.
func findChangeScope(current, next *Config) changeScope {
	scope := changeScope{
		affectsAll: !isSameValue(current.sharedSettings(), next.sharedSettings()),
		clusters:   changedNames(current.Clusters, next.Clusters, clusterName),
	}
	hosts := changedNames(current.Hosts, next.Hosts, hostName)
	devices := changedNames(current.Devices, next.Devices, deviceName)
	scope.affectsProtection = scope.affectsAll || len(scope.clusters)+len(hosts)+len(devices) > 0
	for _, cfg := range []*Config{current, next} {
		for i := range cfg.Hosts {
			h := &cfg.Hosts[i]
			if slices.ContainsFunc(h.Fence, func(step host.FenceStep) bool { return devices[step.Device] }) {
				hosts[h.Name] = true
			}
		}
		for i := range cfg.Clusters {
			for _, m := range cfg.Clusters[i].Members {
				if hosts[m.Host] {
					scope.clusters[cfg.Clusters[i].Name] = true
				}
			}
		}
	}
	return scope
}

// sharedSettings returns a copy of the configuration without its clusters, hosts and fence devices,
// and without the descriptions on which no decision, alert or permission depends.
func (c Config) sharedSettings() *Config {
	c.index = nil
	c.Clusters = nil
	c.Hosts = nil
	c.Devices = nil
	c.Sites = slices.Clone(c.Sites)
	for i := range c.Sites {
		c.Sites[i].Region = ""
	}
	c.ThirdParties = slices.Clone(c.ThirdParties)
	for i := range c.ThirdParties {
		c.ThirdParties[i].Contact = ""
	}
	c.Services = slices.Clone(c.Services)
	for i := range c.Services {
		s := &c.Services[i]
		s.Owner = ""
		s.Impact = service.Impact{}
		s.ObjectivesAgreed = service.Agreement{}
		s.Escalation = nil
	}
	return &c
}

// changedNames returns the names of the items that are in only one of two lists, or that differ.
func changedNames[T any](before, after []T, key func(*T) string) map[string]bool {
	changed := map[string]bool{}
	remaining := indexByName(before, key)
	for i := range after {
		name := key(&after[i])
		if j, existed := remaining[name]; !existed || !isSameValue(&before[j], &after[i]) {
			changed[name] = true
		}
		delete(remaining, name)
	}
	for name := range remaining {
		changed[name] = true
	}
	return changed
}

// isSameValue reports whether two values have the same stored form. reflect.DeepEqual alone would
// make the witnesses disagree, because a snapshot turns an empty list into a missing one.
func isSameValue[T any](a, b *T) bool {
	if reflect.DeepEqual(a, b) {
		return true
	}
	rawA, errA := json.Marshal(a)
	rawB, errB := json.Marshal(b)
	return errA == nil && errB == nil && bytes.Equal(rawA, rawB)
}
