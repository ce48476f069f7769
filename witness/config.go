package witness

import (
	"fmt"
	"iter"
	"slices"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/audit"
	"github.com/quorate/quorate/witness/change"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/hardware"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/membership"
	"github.com/quorate/quorate/witness/pool"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/drill"
	"github.com/quorate/quorate/witness/routing"
	"github.com/quorate/quorate/witness/service"
	"github.com/quorate/quorate/witness/zone"
)

// Config is the configuration that operators define: the sites, hosts and clusters, and the
// policies for them. It is applied as a whole, versioned in the Raft log, and the same on every
// witness.
type Config struct {
	Sites           []host.Site           `json:"sites,omitempty" yaml:"sites,omitempty"`
	Devices         []host.Device         `json:"devices,omitempty" yaml:"devices,omitempty"`
	Hosts           []host.Host           `json:"hosts,omitempty" yaml:"hosts,omitempty"`
	Clusters        []cluster.ClusterSpec `json:"clusters,omitempty" yaml:"clusters,omitempty"`
	Tiers           []Tier                `json:"tiers,omitempty" yaml:"tiers,omitempty"`
	Zones           []zone.ZoneSpec       `json:"zones,omitempty" yaml:"zones,omitempty"`
	Pools           []pool.PoolSpec       `json:"pools,omitempty" yaml:"pools,omitempty"`
	ExternalRecords []zone.ExternalSpec   `json:"external_records,omitempty" yaml:"external_records,omitempty"`

	// Providers are the DNS services that host the zones of ExternalRecords.
	Providers []zone.Provider `json:"providers,omitempty" yaml:"providers,omitempty"`

	// BGP and Routers configure how the service addresses and the anycast addresses are announced.
	BGP     routing.BGPSpec      `json:"bgp,omitzero" yaml:"bgp,omitempty"`
	Routers []routing.RouterSpec `json:"routers,omitempty" yaml:"routers,omitempty"`

	Witnesses []membership.WitnessSpec `json:"witnesses,omitempty" yaml:"witnesses,omitempty"`
	Backup    BackupSpec               `json:"backup,omitzero" yaml:"backup,omitempty"`

	// Collectors receive every event.
	Collectors []audit.Collector `json:"collectors,omitempty" yaml:"collectors,omitempty"`

	// Endpoints are the external systems that the steps of recovery plans call.
	Endpoints []recovery.EndpointSpec `json:"endpoints,omitempty" yaml:"endpoints,omitempty"`
	Plans     []recovery.PlanSpec     `json:"plans,omitempty" yaml:"plans,omitempty"`
	Freezes   []recovery.FreezeSpec   `json:"freezes,omitempty" yaml:"freezes,omitempty"`
	Rules     []recovery.RuleSpec     `json:"rules,omitempty" yaml:"rules,omitempty"`
	Drills    []drill.Spec            `json:"drills,omitempty" yaml:"drills,omitempty"`

	Alerts alert.Policy `json:"alerts,omitzero" yaml:"alerts,omitempty"`
	// Receivers are notified of alerts.
	Receivers []alert.Receiver `json:"receivers,omitempty" yaml:"receivers,omitempty"`
	Checks    []alert.Check    `json:"checks,omitempty" yaml:"checks,omitempty"`

	HardwareHealth hardware.HealthPolicy `json:"hardware_health,omitzero" yaml:"hardware_health,omitempty"`
	// Contracts are the warranties, licenses and support contracts whose end dates are tracked.
	Contracts []hardware.Contract `json:"contracts,omitempty" yaml:"contracts,omitempty"`

	// ThirdParties are the dependencies of services and hosts that Quorate does not manage.
	ThirdParties []service.ThirdParty `json:"third_parties,omitempty" yaml:"third_parties,omitempty"`
	// Services are the business services that depend on the clusters.
	Services []service.Spec `json:"services,omitempty" yaml:"services,omitempty"`

	// ChangeReview states what a change of this configuration requires.
	ChangeReview change.Policy `json:"change_review,omitzero" yaml:"change_review,omitempty"`

	index *configIndex // index is set by [Config.Indexed].
}

func hostName(h *host.Host) string { return h.Name }

func deviceName(d *host.Device) string { return d.Name }

func clusterName(c *cluster.ClusterSpec) string { return c.Name }

func zoneName(z *zone.ZoneSpec) string { return z.Name }

func poolName(p *pool.PoolSpec) string { return p.Name }

// HasZone reports whether a DNS zone is configured. The name must be in lowercase and end with a
// dot.
func (c *Config) HasZone(name string) bool {
	return slices.ContainsFunc(c.Zones, func(z zone.ZoneSpec) bool { return textutil.FQDN(z.Name) == name })
}

// HasDNSNames reports whether any DNS zone or any record at an external provider is configured.
func (c *Config) HasDNSNames() bool { return len(c.Zones)+len(c.ExternalRecords) > 0 }

// configIndex maps names to their positions in the lists of one Config.
type configIndex struct {
	// owner is the Config for which the index was built. A copy of a Config may be modified, so the
	// index is not valid for the copy.
	owner *Config

	hosts, devices, clusters, pools map[string]int32
	services, thirdParties          map[string]int32

	inheritedTiers map[string]Tier // inheritedTiers is the result of [Config.inheritTiers].
	graph          *graphCache
	features       ClusterFeatures
}

// Indexed returns an equal configuration in which lookups by name use an index. It returns c itself
// if c is already indexed. The configuration of a [State] is always indexed.
//
// The result must not be modified. A copy of it may be modified, and falls back to linear searches.
func (c *Config) Indexed() *Config {
	if c.validIndex().owner != nil {
		return c
	}
	out := *c
	out.index = &configIndex{
		owner: &out, hosts: indexByName(c.Hosts, hostName), devices: indexByName(c.Devices, deviceName),
		clusters: indexByName(c.Clusters, clusterName), pools: indexByName(c.Pools, poolName),
		services: indexByName(c.Services, serviceName), thirdParties: indexByName(c.ThirdParties, thirdPartyName),
		inheritedTiers: c.inheritTiers(), graph: &graphCache{}, features: c.ClusterFeatures(),
	}
	return &out
}

// validIndex returns the index of c. It returns an index with nil maps if c has none, or if c is a
// copy of the Config for which the index was built.
func (c *Config) validIndex() configIndex {
	if c.index == nil || c.index.owner != c {
		return configIndex{}
	}
	return *c.index
}

// ClusterFeatures lists the clusters that use optional features, in the order of the configuration.
// A periodic job for such a feature then need not visit all clusters.
type ClusterFeatures struct {
	Drift, ServiceAddresses []*cluster.ClusterSpec
}

// ClusterFeatures returns the clusters that use optional features. The lists must not be modified.
func (c *Config) ClusterFeatures() (features ClusterFeatures) {
	if index := c.validIndex(); index.owner != nil {
		return index.features
	}
	for i := range c.Clusters {
		spec := &c.Clusters[i]
		if spec.Drift.Enabled {
			features.Drift = append(features.Drift, spec)
		}
		if len(spec.ServiceAddresses) > 0 {
			features.ServiceAddresses = append(features.ServiceAddresses, spec)
		}
	}
	return features
}

// indexByName maps each name to the position of the first item with that name.
func indexByName[T any](list []T, key func(*T) string) map[string]int32 {
	index := make(map[string]int32, len(list))
	for i := len(list) - 1; i >= 0; i-- {
		index[key(&list[i])] = int32(i)
	}
	return index
}

// findNamed returns the first item with the given name, or nil. It uses the index, or searches the
// list if the index is nil.
func findNamed[T any](list []T, index map[string]int32, key func(*T) string, name string) *T {
	if i, ok := index[name]; ok {
		return &list[i]
	}
	if index != nil {
		return nil
	}
	for i := range list {
		if key(&list[i]) == name {
			return &list[i]
		}
	}
	return nil
}

// Host returns the configured host with the given name, or nil.
func (c *Config) Host(name string) *host.Host {
	return findNamed(c.Hosts, c.validIndex().hosts, hostName, name)
}

// Device returns the configured fence device with the given name, or nil.
func (c *Config) Device(name string) *host.Device {
	return findNamed(c.Devices, c.validIndex().devices, deviceName, name)
}

// Cluster returns the configured cluster with the given name, or nil.
func (c *Config) Cluster(name string) *cluster.ClusterSpec {
	return findNamed(c.Clusters, c.validIndex().clusters, clusterName, name)
}

// Pool returns the configured DNS pool with the given name, or nil.
func (c *Config) Pool(name string) *pool.PoolSpec {
	return findNamed(c.Pools, c.validIndex().pools, poolName, name)
}

// Provider returns the configured DNS provider with the given name, or nil.
func (c *Config) Provider(name string) *zone.Provider {
	for i := range c.Providers {
		if c.Providers[i].Name == name {
			return &c.Providers[i]
		}
	}
	return nil
}

// Collector returns the configured event collector with the given name, or nil.
func (c *Config) Collector(name string) *audit.Collector {
	for i := range c.Collectors {
		if c.Collectors[i].Name == name {
			return &c.Collectors[i]
		}
	}
	return nil
}

// AlertConfig returns the parts of the configuration that concern alerts.
func (c *Config) AlertConfig() alert.Config {
	return alert.Config{
		Policy:       c.Alerts,
		Receivers:    c.Receivers,
		Checks:       c.Checks,
		TierSeverity: c.clusterAlertSeverity,
	}
}

// HasReceivers reports whether any receiver of alerts is configured.
func (c *Config) HasReceivers() bool { return len(c.Receivers) > 0 }

// Settings iterates over all settings maps that may contain secrets. The key is the scope for which
// the secrets are encrypted: the name of a fence device, or the SecretScope of any other object.
// The maps must not be modified.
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
		for i := range c.Routers {
			if !yield(c.Routers[i].SecretScope(), c.Routers[i].Settings) {
				return
			}
		}
	}
}

// WithSettings returns a copy of the configuration in which each settings map is replaced by the
// result of change. The scopes are those of [Config.Settings].
func (c Config) WithSettings(change func(scope string, settings map[string]string) map[string]string) Config {
	c.Devices = slices.Clone(c.Devices)
	c.Providers = slices.Clone(c.Providers)
	c.Endpoints = slices.Clone(c.Endpoints)
	for i := range c.Devices {
		c.Devices[i].Settings = change(c.Devices[i].Name, c.Devices[i].Settings)
	}
	for i := range c.Providers {
		c.Providers[i].Settings = change(c.Providers[i].SecretScope(), c.Providers[i].Settings)
	}
	for i := range c.Endpoints {
		c.Endpoints[i].Settings = change(c.Endpoints[i].SecretScope(), c.Endpoints[i].Settings)
	}
	c.Receivers = slices.Clone(c.Receivers)
	c.Checks = slices.Clone(c.Checks)
	for i := range c.Receivers {
		c.Receivers[i].Settings = change(c.Receivers[i].SecretScope(), c.Receivers[i].Settings)
	}
	for i := range c.Checks {
		c.Checks[i].Settings = change(c.Checks[i].SecretScope(), c.Checks[i].Settings)
	}
	c.Routers = slices.Clone(c.Routers)
	for i := range c.Routers {
		c.Routers[i].Settings = change(c.Routers[i].SecretScope(), c.Routers[i].Settings)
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

// Validate returns all validation errors in the order of the document, or none if the configuration
// is valid. drivers is the set of fence drivers that this program supports. If it is nil, any
// driver name is accepted.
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
	drill.Validate(v, c, c.Drills, c.isPrimaryTracked)
	alert.Validate(v, c.AlertConfig())
	validateServices(v, c)
	validateStorageRules(v, c)
	validateResidency(v, c)
	change.Validate(v, c.ChangeReview)
	hardware.Validate(v, c.HardwareHealth, c.Contracts)
	audit.ValidateCollectors(v, c.Collectors)
	pool.Validate(v, c.Pools)
	zone.ValidateProviders(v, c.Providers)
	zone.ValidateExternal(v, c.ExternalRecords)
	routing.Validate(v, c.routingConfig(), AllKinds)
	return v.Errors
}

// WitnessSite returns the configured site of a witness, or "". The site determines which witnesses
// would be lost together with a database host.
func (c *Config) WitnessSite(name string) string {
	for i := range c.Witnesses {
		if c.Witnesses[i].Name == name {
			return c.Witnesses[i].Site
		}
	}
	return ""
}

// FencingRisks returns, for each host, the single failures that would impair its fencing.
func (c *Config) FencingRisks() map[string][]host.Risk {
	witnessesByDevice := map[string][]string{} // This maps each device to the witnesses that it powers.
	for _, w := range c.Witnesses {
		for _, d := range w.PoweredBy {
			witnessesByDevice[d] = append(witnessesByDevice[d], w.Name)
		}
	}
	return host.Risks(c.Devices, c.Hosts, witnessesByDevice)
}

// Warnings returns the problems that do not make the configuration invalid, each with its path in
// the document. They cover device settings, the placement of the witnesses, routers and
// fencing risks.
func (c *Config) Warnings() []host.ValidationError {
	risks := c.FencingRisks()
	out := append(host.InsecureDeviceWarnings(c.Devices), membership.PlacementWarnings(c.Witnesses)...)
	out = append(out, host.AttemptTimeoutWarnings(c.Devices, c.Hosts)...)
	out = append(out, routing.Warnings(c.routingConfig())...)
	for i := range c.Hosts {
		for _, r := range risks[c.Hosts[i].Name] {
			out = append(out, host.ValidationError{Path: fmt.Sprintf("hosts[%d].fence", i), Msg: r.Text})
		}
	}
	return out
}
