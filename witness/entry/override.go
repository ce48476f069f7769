package entry

// Override is an operator's instruction for a DNS pool or one of its targets. It takes precedence
// over health checks, but not over the confirmation that a host is off.
type Override struct {
	Target  string `json:"target,omitempty"`
	State   string `json:"state"`
	Expires Time   `json:"expires,omitempty"` // The cluster time of the expiry, or 0 for none.
	By      string `json:"by"`
	Reason  string `json:"reason"`
	Wall    int64  `json:"wall"`
}

// These are the states that an operator can force.
const (
	OverrideUp      = "up"
	OverrideDown    = "down"
	OverridePrimary = "primary" // DNS returns only this target, as long as it is healthy.
	OverridePrepare = "prepare" // The TTL of the pool is lowered before a planned change.
	OverrideHold    = "hold"    // Neither checks nor other operators can change the pool.
	OverrideRelease = "release" // The hold on the pool ends.
	OverrideClear   = "clear"   // The override is removed.
)

// IsExpired reports whether the override has expired at the cluster time now. An expired override
// stays in the state until the leader removes it.
func (f *Override) IsExpired(now Time) bool { return f.Expires != 0 && now >= f.Expires }
