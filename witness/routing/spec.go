package routing

import (
	"cmp"
	"time"

	"github.com/quorate/quorate/witness/entry"
)

// These values of [BGPSpec.WithoutQuorum] select what a witness without a quorum does with its routes
// to the service addresses.
const (
	WithoutQuorumKeep     = "keep" // This is the default. The route of any current witness is preferred.
	WithoutQuorumWithdraw = "withdraw"
)

const (
	defaultHoldTime    = 30 * time.Second
	defaultRestartTime = 2 * time.Minute
	// anycastHoldTime is shorter, because a failed witness receives DNS queries until its session ends.
	anycastHoldTime = 9 * time.Second
)

// BGPSpec has the BGP settings that all witnesses share.
type BGPSpec struct {
	// LocalAS is the AS number of all witnesses. Routers compare the MED of two routes only if both
	// come from the same AS (RFC 4271, section 9.1.2.2).
	LocalAS uint32 `json:"local_as,omitempty" yaml:"local_as,omitempty"`
	// HoldTime is the hold time that the witnesses propose to the routers.
	HoldTime entry.Duration `json:"hold_time,omitempty" yaml:"hold_time,omitempty"`
	// GracefulRestart is "on" (the default) or "off". It is always off for an address family that has
	// an anycast address.
	GracefulRestart string `json:"graceful_restart,omitempty" yaml:"graceful_restart,omitempty"`
	// RestartTime is how long a router keeps the routes of a lost session (RFC 4724).
	RestartTime entry.Duration `json:"restart_time,omitempty" yaml:"restart_time,omitempty"`
	// WithoutQuorum is one of the WithoutQuorum constants.
	WithoutQuorum string `json:"without_quorum,omitempty" yaml:"without_quorum,omitempty"`
	// DNSAnycast has the IP addresses at which every witness answers DNS queries.
	DNSAnycast []string `json:"dns_anycast,omitempty" yaml:"dns_anycast,omitempty"`
}

// EffectiveHoldTime returns HoldTime or its default.
func (b *BGPSpec) EffectiveHoldTime() time.Duration {
	if len(b.DNSAnycast) > 0 {
		return cmp.Or(time.Duration(b.HoldTime), anycastHoldTime)
	}
	return cmp.Or(time.Duration(b.HoldTime), defaultHoldTime)
}

// EffectiveRestartTime returns RestartTime or its default, or 0 if graceful restart is off.
func (b *BGPSpec) EffectiveRestartTime() time.Duration {
	if b.GracefulRestart == "off" {
		return 0
	}
	return cmp.Or(time.Duration(b.RestartTime), defaultRestartTime)
}

// RouterSpec configures a router to which the witnesses announce routes.
type RouterSpec struct {
	Name string `json:"name" yaml:"name"`
	// Site is the site whose clients use the router.
	Site string `json:"site,omitempty" yaml:"site,omitempty"`
	// Addresses has at most one IPv4 and one IPv6 address. Each witness opens one session to each,
	// which carries the routes of that address family.
	Addresses []string `json:"addresses" yaml:"addresses"`
	// AS is the router's AS number. If it equals [BGPSpec.LocalAS], the sessions use iBGP.
	AS uint32 `json:"as" yaml:"as"`
	// Witnesses names the witnesses that connect to the router. By default, all do.
	Witnesses []string `json:"witnesses,omitempty" yaml:"witnesses,omitempty"`
	// Settings may have the secret "password", for the TCP MD5 signature option (RFC 2385).
	Settings map[string]string `json:"settings,omitempty" yaml:"settings,omitempty"`
}

// SecretScope returns the scope for which the router's password is encrypted.
func (r *RouterSpec) SecretScope() string { return "router " + r.Name }
