// Package hardware defines the settings for monitoring the hardware of hosts, and tracks the end
// dates of warranties, licenses and support contracts. Its adapter monitor reads the BMCs and
// raises the alerts. No failover decision depends on either package.
//
// The user guide is docs/guides/hardware.md.
package hardware

import (
	"fmt"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/service"
)

// HealthPolicy configures how the witnesses read the hardware health of the hosts.
type HealthPolicy struct {
	// Interval is a pointer, so that a file can turn the monitoring off with 0s. A section with
	// only zero values would leave the applied configuration unchanged.
	Interval *entry.Duration `json:"interval,omitempty" yaml:"interval,omitempty"`
}

// EffectiveInterval returns the time between two readings of a host, or 0 if monitoring is off.
func (p HealthPolicy) EffectiveInterval() time.Duration {
	if p.Interval == nil {
		return 0
	}
	return time.Duration(*p.Interval)
}

// Contract is the configuration of a warranty, a license or a support contract.
type Contract struct {
	Name      string              `json:"name" yaml:"name"`
	Kind      string              `json:"kind" yaml:"kind"`
	Vendor    string              `json:"vendor,omitempty" yaml:"vendor,omitempty"`
	Reference string              `json:"reference,omitempty" yaml:"reference,omitempty"`
	Covers    []service.Component `json:"covers,omitempty" yaml:"covers,omitempty"`

	// Ends is the last valid day in UTC, in the format of [time.DateOnly].
	Ends string `json:"ends" yaml:"ends"`
	// WarnBefore is how long before its end the contract is due. The default is 90 days.
	WarnBefore entry.Duration `json:"warn_before,omitempty" yaml:"warn_before,omitempty"`

	// Cost is the cost of the renewal, or 0 if that cost is unknown.
	Cost     float64 `json:"cost,omitempty" yaml:"cost,omitempty"`
	Currency string  `json:"currency,omitempty" yaml:"currency,omitempty"`
}

// These constants limit the configuration.
const (
	minInterval  = 10 * time.Second
	maxInterval  = 24 * time.Hour
	maxContracts = 1000
	maxCovered   = 500
	maxTextBytes = 200
	maxCost      = 1e15
)

// coverableKinds lists the kinds of components that a contract can cover.
var coverableKinds = []service.Kind{
	service.KindHost, service.KindSite, service.KindCluster, service.KindService, service.KindThirdParty,
}

// Validate adds all errors in the policy and the contracts to v. It must run after the components
// that a contract can cover have been validated.
func Validate(v *host.Validator, policy HealthPolicy, contracts []Contract) {
	if interval := policy.EffectiveInterval(); interval != 0 && (interval < minInterval || interval > maxInterval) {
		v.Add("hardware_health.interval",
			"`hardware_health.interval` is %s, but must be between 10s and 24h. "+
				"Use 0s to turn hardware monitoring off", interval)
	}
	if len(contracts) > maxContracts {
		v.Add("contracts", "%d contracts are configured, but the limit is %d", len(contracts), maxContracts)
	}
	for i := range contracts {
		contracts[i].validateFields(v, fmt.Sprintf("contracts[%d]", i))
		contracts[i].validateCovers(v, fmt.Sprintf("contracts[%d].covers", i))
	}
}

// validateFields checks everything except Covers. path is the location of the contract.
func (c *Contract) validateFields(v *host.Validator, path string) {
	v.CheckName(v.DefinedNames("contract"), path+".name", c.Name, "contract")
	if c.Kind == "" {
		v.Add(path+".kind", "contract %q must set `kind` to `warranty`, `license` or `support`", c.Name)
	}
	v.OneOf(path+".kind", c.Kind, "", "warranty", "license", "support")
	if len(c.Vendor) > maxTextBytes {
		v.Add(path+".vendor", "`vendor` must be at most %d bytes long", maxTextBytes)
	}
	if len(c.Reference) > maxTextBytes {
		v.Add(path+".reference", "`reference` must be at most %d bytes long", maxTextBytes)
	}
	if _, err := time.Parse(time.DateOnly, c.Ends); err != nil {
		v.Add(path+".ends", "contract %q must set `ends` to its last valid day, such as 2027-03-31", c.Name)
	}
	if c.WarnBefore != 0 && time.Duration(c.WarnBefore) < day {
		v.Add(path+".warn_before", "`warn_before` must be at least 1d")
	}
	if c.Cost < 0 || c.Cost > maxCost {
		v.Add(path+".cost", "`cost` must be between 0 and %.0f", maxCost)
	}
	needsCurrency := c.Cost != 0 || c.Currency != ""
	if needsCurrency && !service.IsCurrency(c.Currency) {
		v.Add(path+".currency", "`currency` must be a three-letter code, such as EUR or USD. "+
			"It is the currency of `cost`")
	}
}

// validateCovers checks that each covered component is configured. path is the location of the
// list.
func (c *Contract) validateCovers(v *host.Validator, path string) {
	if len(c.Covers) > maxCovered {
		v.Add(path, "contract %q covers %d components, but the limit is %d", c.Name, len(c.Covers), maxCovered)
	}
	for i, covered := range c.Covers {
		itemPath := fmt.Sprintf("%s[%d]", path, i)
		kind := string(covered.Kind())
		if _, err := service.ParseComponent(string(covered), coverableKinds...); err != nil {
			v.Add(itemPath, "%v", err)
		} else if !v.DefinedNames(kind)[covered.Name()] {
			v.AddMissing(kind, covered.Name(), itemPath, "contract %q covers %s, which is not configured",
				c.Name, covered.Describe())
		}
	}
}
