package witness

import (
	"fmt"
	"iter"
	"slices"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/audit"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/membership"
	"github.com/quorate/quorate/witness/pool"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/drill"
	"github.com/quorate/quorate/witness/zone"
)

// Config is what operators declare: who is there and which policy holds. It is
// applied as a whole, versioned in the log, and the same on every witness.
type Config struct {
	Sites           []host.Site           `json:"sites,omitempty" yaml:"sites,omitempty"`
	Devices         []host.Device         `json:"devices,omitempty" yaml:"devices,omitempty"`
	Hosts           []host.Host           `json:"hosts,omitempty" yaml:"hosts,omitempty"`
	Clusters        []cluster.ClusterSpec `json:"clusters,omitempty" yaml:"clusters,omitempty"`
	Tiers           []Tier                `json:"tiers,omitempty" yaml:"tiers,omitempty"`
	Zones           []zone.ZoneSpec       `json:"zones,omitempty" yaml:"zones,omitempty"`
	Pools           []pool.PoolSpec       `json:"pools,omitempty" yaml:"pools,omitempty"`
	ExternalRecords []zone.ExternalSpec   `json:"external_records,omitempty" yaml:"external_records,omitempty"`

	Providers []zone.Provider `json:"providers,omitempty" yaml:"providers,omitempty"` // who serve the zones of external records

	Witnesses []membership.WitnessSpec `json:"witnesses,omitempty" yaml:"witnesses,omitempty"`
	Backup    BackupSpec               `json:"backup,omitzero" yaml:"backup,omitempty"`

	Collectors []audit.Collector `json:"collectors,omitempty" yaml:"collectors,omitempty"` // that are sent every event

	Endpoints []recovery.EndpointSpec `json:"endpoints,omitempty" yaml:"endpoints,omitempty"` // that steps of plans speak to
	Plans     []recovery.PlanSpec     `json:"plans,omitempty" yaml:"plans,omitempty"`
	Freezes   []recovery.FreezeSpec   `json:"freezes,omitempty" yaml:"freezes,omitempty"`
	Rules     []recovery.RuleSpec     `json:"rules,omitempty" yaml:"rules,omitempty"`
	Drills    []drill.Spec            `json:"drills,omitempty" yaml:"drills,omitempty"`

	Alerts    alert.Policy     `json:"alerts,omitzero" yaml:"alerts,omitempty"`
	Receivers []alert.Receiver `json:"receivers,omitempty" yaml:"receivers,omitempty"` // who are told of alerts
	Checks    []alert.Check    `json:"checks,omitempty" yaml:"checks,omitempty"`

	index *configIndex // see Indexed
}

func hostName(h *host.Host) string { return h.Name }

func deviceName(d *host.Device) string { return d.Name }

func clusterName(c *cluster.ClusterSpec) string { return c.Name }

func zoneName(z *zone.ZoneSpec) string { return z.Name }

func poolName(p *pool.PoolSpec) string { return p.Name }

// HasZone says whether a zone is declared; its name is in lower case, with a final dot.
func (c *Config) HasZone(name string) bool {
	return slices.ContainsFunc(c.Zones, func(z zone.ZoneSpec) bool { return textutil.FQDN(z.Name) == name })
}

// HasDNSNames says whether DNS answers for anything, here or elsewhere.
func (c *Config) HasDNSNames() bool { return len(c.Zones)+len(c.ExternalRecords) > 0 }

// configIndex finds the things of one configuration by name.
type configIndex struct {
	of *Config // a copy is made to be changed, so the index does not hold for it

	hosts, devices, clusters, pools map[string]int32
}

// Indexed returns the same configuration, in which things are found by name without a search. It
// must not be changed; a copy of it may, and is searched again. That of a [State] is indexed.
func (c *Config) Indexed() *Config {
	if c.lookup().of != nil {
		return c
	}
	out := *c
	out.index = &configIndex{
		of: &out, hosts: positions(c.Hosts, hostName), devices: positions(c.Devices, deviceName),
		clusters: positions(c.Clusters, clusterName), pools: positions(c.Pools, poolName),
	}
	return &out
}

func (c *Config) lookup() configIndex {
	if c.index == nil || c.index.of != c {
		return configIndex{}
	}
	return *c.index
}

// positions says where each name stands first.
func positions[T any](list []T, key func(*T) string) map[string]int32 {
	at := make(map[string]int32, len(list))
	for i := len(list) - 1; i >= 0; i-- {
		at[key(&list[i])] = int32(i)
	}
	return at
}

func findNamed[T any](list []T, at map[string]int32, key func(*T) string, name string) *T {
	if i, ok := at[name]; ok {
		return &list[i]
	}
	for i := 0; at == nil && i < len(list); i++ {
		if key(&list[i]) == name {
			return &list[i]
		}
	}
	return nil
}

// Host returns the declared host called name, or nil.
func (c *Config) Host(name string) *host.Host {
	return findNamed(c.Hosts, c.lookup().hosts, hostName, name)
}

// Device returns the declared device called name, or nil.
func (c *Config) Device(name string) *host.Device {
	return findNamed(c.Devices, c.lookup().devices, deviceName, name)
}

// Cluster returns the declared cluster called name, or nil.
func (c *Config) Cluster(name string) *cluster.ClusterSpec {
	return findNamed(c.Clusters, c.lookup().clusters, clusterName, name)
}

// Pool returns the declared pool called name, or nil.
func (c *Config) Pool(name string) *pool.PoolSpec {
	return findNamed(c.Pools, c.lookup().pools, poolName, name)
}

// Provider returns the declared provider called name, or nil.
func (c *Config) Provider(name string) *zone.Provider {
	for i := range c.Providers {
		if c.Providers[i].Name == name {
			return &c.Providers[i]
		}
	}
	return nil
}

// Collector returns the declared collector called name, or nil.
func (c *Config) Collector(name string) *audit.Collector {
	for i := range c.Collectors {
		if c.Collectors[i].Name == name {
			return &c.Collectors[i]
		}
	}
	return nil
}

// AlertConfig returns what is declared about alerts.
func (c *Config) AlertConfig() alert.Config {
	return alert.Config{Policy: c.Alerts, Receivers: c.Receivers, Checks: c.Checks}
}

// HasReceivers says whether anybody is told of alerts.
func (c *Config) HasReceivers() bool { return len(c.Receivers) > 0 }

// Settings returns all settings that may have secrets, by the place that they are sealed for:
// the name of a device, or the place of anything else. They must not be changed.
func (c *Config) Settings() iter.Seq2[string, map[string]string] {
	return func(yield func(string, map[string]string) bool) {
		for i := range c.Devices {
			if !yield(c.Devices[i].Name, c.Devices[i].Settings) {
				return
			}
		}
		for i := range c.Providers {
			if !yield(c.Providers[i].SecretScope(), c.Providers[i].Settings) {
				return
			}
		}
		for i := range c.Endpoints {
			if !yield(c.Endpoints[i].SecretScope(), c.Endpoints[i].Settings) {
				return
			}
		}
		for i := range c.Receivers {
			if !yield(c.Receivers[i].SecretScope(), c.Receivers[i].Settings) {
				return
			}
		}
		for i := range c.Checks {
			if !yield(c.Checks[i].SecretScope(), c.Checks[i].Settings) {
				return
			}
		}
	}
}

// WithSettings returns a copy in which the settings of every place are what change returns.
func (c Config) WithSettings(change func(place string, settings map[string]string) map[string]string) Config {
	c.Devices, c.Providers, c.Endpoints = slices.Clone(c.Devices), slices.Clone(c.Providers), slices.Clone(c.Endpoints)
	for i := range c.Devices {
		c.Devices[i].Settings = change(c.Devices[i].Name, c.Devices[i].Settings)
	}
	for i := range c.Providers {
		c.Providers[i].Settings = change(c.Providers[i].SecretScope(), c.Providers[i].Settings)
	}
	for i := range c.Endpoints {
		c.Endpoints[i].Settings = change(c.Endpoints[i].SecretScope(), c.Endpoints[i].Settings)
	}
	c.Receivers, c.Checks = slices.Clone(c.Receivers), slices.Clone(c.Checks)
	for i := range c.Receivers {
		c.Receivers[i].Settings = change(c.Receivers[i].SecretScope(), c.Receivers[i].Settings)
	}
	for i := range c.Checks {
		c.Checks[i].Settings = change(c.Checks[i].SecretScope(), c.Checks[i].Settings)
	}
	return c
}

// Redacted returns a copy of the configuration with secret settings masked.
func (c Config) Redacted() Config {
	return c.WithSettings(func(_ string, settings map[string]string) map[string]string {
		masked := make(map[string]string, len(settings))
		for k, v := range settings {
			if entry.IsSecretSetting(k) {
				v = "********"
			}
			masked[k] = v
		}
		return masked
	})
}

// Validate returns every fault of the configuration, in the order of the
// document, or nothing when it can be applied. drivers are the fence drivers
// that this program has; nil accepts any.
func (c *Config) Validate(drivers map[string]bool) []host.ValidationError {
	c = c.Indexed()
	v := &host.Validator{Config: c, Drivers: drivers}
	v.CheckSites(c.Sites)
	v.CheckDevices(c.Devices)
	v.CheckHosts(c.Hosts)
	v.CheckOutlets(c.Hosts)
	membership.ValidateWitnesses(v, c.Witnesses)
	validateBackup(v, &c.Backup)
	zone.Validate(v, c.Zones)
	cluster.Validate(v, c.Clusters, AllKinds)
	validateTiers(v, c)
	recovery.Validate(v, c, c.Clusters)
	drill.Validate(v, c, c.Drills, c.leased)
	alert.Validate(v, c.AlertConfig())
	audit.ValidateCollectors(v, c.Collectors)
	pool.Validate(v, c.Pools)
	zone.ValidateProviders(v, c.Providers)
	zone.ValidateExternal(v, c.ExternalRecords)
	return v.Errors
}

// WitnessSite returns the configured site of a witness, or "".
func (c *Config) WitnessSite(name string) string {
	for i := range c.Witnesses {
		if c.Witnesses[i].Name == name {
			return c.Witnesses[i].Site
		}
	}
	return ""
}

// FencingRisks returns, by host, what a single failure would take away from its fencing.
func (c *Config) FencingRisks() map[string][]host.Risk {
	powers := map[string][]string{} // device → witnesses
	for _, w := range c.Witnesses {
		for _, d := range w.PoweredBy {
			powers[d] = append(powers[d], w.Name)
		}
	}
	return host.Risks(c.Devices, c.Hosts, powers)
}

// Warnings returns the risks as places in the document.
func (c *Config) Warnings() []host.ValidationError {
	risks := c.FencingRisks()
	out := append(host.InsecureDeviceWarnings(c.Devices), membership.PlacementWarnings(c.Witnesses)...)
	for i := range c.Hosts {
		for _, r := range risks[c.Hosts[i].Name] {
			out = append(out, host.ValidationError{Path: fmt.Sprintf("hosts[%d].fence", i), Msg: r.Text})
		}
	}
	return out
}
