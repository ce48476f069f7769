package service

import (
	"time"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

// Spec is the configuration of a business service, such as an online checkout.
type Spec struct {
	Name  string `json:"name" yaml:"name"`
	Owner string `json:"owner,omitempty" yaml:"owner,omitempty"`
	// Tier names the tier that supplies the defaults of the service. See [Spec.Objectives].
	Tier string `json:"tier,omitempty" yaml:"tier,omitempty"`
	// DependsOn lists the clusters, services and third parties without which the service stops.
	DependsOn []Component `json:"depends_on" yaml:"depends_on"`
	// Environment is [Production], which is the default, or [NonProduction].
	Environment string `json:"environment,omitempty" yaml:"environment,omitempty"`

	// RTO and RPO replace the objectives of the tier, and must not be weaker than those. An RPO of
	// 0 allows no loss, and nil selects the RPO of the tier.
	RTO entry.Duration  `json:"rto,omitempty" yaml:"rto,omitempty"`
	RPO *entry.Duration `json:"rpo,omitempty" yaml:"rpo,omitempty"`
	// AvailabilityTarget is the required availability per month in percent, or 0 for none.
	AvailabilityTarget float64   `json:"availability_target,omitempty" yaml:"availability_target,omitempty"`
	ObjectivesAgreed   Agreement `json:"objectives_agreed,omitzero" yaml:"objectives_agreed,omitempty"`

	Impact Impact `json:"impact,omitzero" yaml:"impact,omitempty"`
	// OutageDeclaredBy names the people or teams who may declare an outage. They need not be
	// principals, and the list grants no permission.
	OutageDeclaredBy []string         `json:"outage_declared_by,omitempty" yaml:"outage_declared_by,omitempty"`
	Escalation       []EscalationStep `json:"escalation,omitempty" yaml:"escalation,omitempty"`
	Residency        Residency        `json:"residency,omitzero" yaml:"residency,omitempty"`
}

// These are the values of [Spec.Environment].
const (
	Production    = "production"
	NonProduction = "non-production"
)

// Agreement records who agreed to the RTO and the RPO of a service.
type Agreement struct {
	By string `json:"by" yaml:"by"`
	On string `json:"on" yaml:"on"` // On is a date in the format of [time.DateOnly].
}

// Impact describes the consequences of the downtime of a service.
type Impact struct {
	// CostPerHour is the financial loss per hour of downtime, or 0 if the loss is unknown.
	CostPerHour float64 `json:"cost_per_hour,omitempty" yaml:"cost_per_hour,omitempty"`
	// Currency is the ISO 4217 code for CostPerHour.
	Currency    string `json:"currency,omitempty" yaml:"currency,omitempty"`
	Operational string `json:"operational,omitempty" yaml:"operational,omitempty"`
	Regulatory  string `json:"regulatory,omitempty" yaml:"regulatory,omitempty"`
}

// EscalationStep names who must be informed once an outage has lasted for some time.
type EscalationStep struct {
	Contact string         `json:"contact" yaml:"contact"`
	After   entry.Duration `json:"after,omitempty" yaml:"after,omitempty" zero:"ok"`
}

// Residency lists the jurisdictions (see [host.Site]) in which the data of a service may be. An
// empty Replicas allows every jurisdiction, and an empty Primary allows the same ones as Replicas.
type Residency struct {
	Primary  []string `json:"primary,omitempty" yaml:"primary,omitempty"`
	Replicas []string `json:"replicas,omitempty" yaml:"replicas,omitempty"`
}

// ThirdParty is the configuration of a dependency that Quorate does not manage, such as an identity
// provider.
type ThirdParty struct {
	Name string `json:"name" yaml:"name"`
	// Kind is one of [ThirdPartyKinds], or "" for other.
	Kind string `json:"kind,omitempty" yaml:"kind,omitempty"`
	// RTO is the recovery time that the provider has committed to, or 0 if that time is unknown.
	RTO     entry.Duration `json:"rto,omitempty" yaml:"rto,omitempty"`
	Contact string         `json:"contact,omitempty" yaml:"contact,omitempty"`
	// Check names the health check that shows whether the third party is up. Without a check, the
	// status of the third party is unknown.
	Check string `json:"check,omitempty" yaml:"check,omitempty"`
}

// ThirdPartyKinds lists the values of [ThirdParty.Kind].
var ThirdPartyKinds = []string{"identity", "dns", "network", "payment", "cloud", "storage", "other"}

// Specs is the part of the configuration that this package reads.
type Specs struct {
	Services     []Spec
	ThirdParties []ThirdParty
	Clusters     []cluster.ClusterSpec
	Hosts        []host.Host
	Sites        []host.Site
	// Tiers holds the objectives of each tier, by name.
	Tiers map[string]Objectives
}

// Objectives holds the requirements of a tier or a service. A duration of 0 sets no requirement.
type Objectives struct {
	RTO time.Duration
	// RPO is nil if there is no objective. 0 allows no loss.
	RPO             *time.Duration
	DrillInterval   time.Duration // DrillInterval is the longest allowed time between two drills.
	MaxBackupAge    time.Duration // MaxBackupAge is how old the newest backup may be.
	BackupRetention time.Duration // BackupRetention is how far back a restore must be possible.
}

// Objectives returns the effective objectives of the service, given those of its tier.
func (s *Spec) Objectives(tier Objectives) Objectives {
	if s.RTO > 0 {
		tier.RTO = time.Duration(s.RTO)
	}
	if s.RPO != nil {
		tier.RPO = (*time.Duration)(s.RPO)
	}
	return tier
}

// IsProduction reports whether the service is not marked as non-production.
func (s *Spec) IsProduction() bool { return s.Environment != NonProduction }

// OwnClusters returns the names of the clusters that the service lists in DependsOn. See
// [Graph.ClustersOf] for all clusters that the service needs.
func (s *Spec) OwnClusters() []string { return NamesOf(KindCluster, s.DependsOn) }
