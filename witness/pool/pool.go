package pool

import (
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
)

// Table is the replicated state of all pools.
type Table struct {
	*host.Inventory
	Config interface{ Pool(name string) *PoolSpec }

	pools kv.Map[string, *Pool]
}

// Tx applies one Raft log entry to the pools.
type Tx struct {
	host.Tx
	State *Table
}

// Commands lists the handlers for the Raft leader's decisions and for operators' overrides. Health
// check results arrive with the other observations of a witness, through [Tx.ObservePool].
var Commands = []entry.Handler[Tx]{
	entry.NewHandler(Tx.applyDecision),
	entry.NewHandler(Tx.applyOverride),
}

// View is the input for decisions about pools: the state, the time, and the witnesses that are
// reachable.
type View struct {
	State *Table
	host.Presence
}

// SamePools reports whether two states share the same pool data, which means that no pool has
// changed between them.
func (s *Table) SamePools(o *Table) bool { return s.pools == o.pools }

// Load restores the pools from a Raft snapshot, and links each to its configuration. It returns an
// error if a pool or a target is not configured.
func (s *Table) Load(pools []*Pool) error {
	for _, p := range pools {
		if p == nil || s.Config.Pool(p.Name) == nil {
			return fmt.Errorf("the data is damaged (it refers to a DNS pool that is not configured)")
		}
		p.Spec = s.Config.Pool(p.Name)
		for i := range p.Targets {
			if p.Spec.Target(p.Targets[i].Name) == nil {
				return fmt.Errorf("the data is damaged (it refers to a target that is not configured in DNS pool %s)",
					p.Name)
			}
		}
		s.pools = s.pools.Set(p.Name, p)
	}
	return nil
}

// Pool is the replicated state of one pool: the health of its targets, the targets that DNS
// returns, and the overrides.
type Pool struct {
	Name string    `json:"name"`
	Spec *PoolSpec `json:"-"`
	// Version is the index of the last log entry that a decision must take into account.
	Version uint64        `json:"version"`
	Targets []TargetState `json:"targets"` // Targets is in the order of the configuration.
	// Chosen lists the targets that DNS returns.
	Chosen []string `json:"chosen,omitempty"`
	// LastChosen is the latest earlier value of Chosen that was not empty.
	LastChosen []string `json:"last,omitempty"`
	// Index is the log index of the last decision, or 0 if there has been none.
	Index  uint64     `json:"index,omitempty"`
	Since  entry.Time `json:"since,omitempty"`
	Reason string     `json:"why,omitempty"`
	// LowTTL selects the shorter TTL, for a failure or a planned change.
	LowTTL bool `json:"low,omitempty"`
	// Overrides lists the operators' overrides, the latest last.
	Overrides []entry.Override `json:"overrides,omitempty"`
}

// TargetState is the health of one target.
type TargetState struct {
	Name  string     `json:"name"`
	Up    bool       `json:"up"`
	Since entry.Time `json:"since,omitempty"`
	// Evaluated is true if Up comes from a decision, and not from the initial state.
	Evaluated bool `json:"judged,omitempty"`
	// Results has one item for each witness that has reported, sorted by witness name.
	Results []ProbeResult `json:"results,omitempty"`
}

// ProbeResult is the health check result of one witness, as of its last change between up and down.
type ProbeResult struct {
	Witness string     `json:"witness"`
	Down    bool       `json:"down,omitempty"`
	Since   entry.Time `json:"since,omitempty"`
	Detail  string     `json:"detail,omitempty"`
}

var overrideStates = []string{
	entry.OverrideUp, entry.OverrideDown, entry.OverridePrimary, entry.OverridePrepare, entry.OverrideHold,
	entry.OverrideRelease, entry.OverrideClear,
}

// overrideOf returns the latest unexpired override of a target, or nil. An override that marks the
// target as up or down takes precedence over its health checks.
func (p *Pool) overrideOf(target string, now entry.Time) *entry.Override {
	for i := len(p.Overrides) - 1; i >= 0; i-- {
		if override := &p.Overrides[i]; override.Target == target && !override.IsExpired(now) {
			return override
		}
	}
	return nil
}

// Pool returns the state of the named pool, or nil.
func (s *Table) Pool(name string) *Pool { p, _ := s.pools.Get(name); return p }

// Pools iterates over all pools in the order of their names.
func (s *Table) Pools() iter.Seq2[string, *Pool] { return s.pools.All() }

// IsTargetFenced reports whether the target's host is fenced (confirmed off). DNS must never return
// such a target.
func (s *Table) IsTargetFenced(t *TargetSpec) bool { return t.Host != "" && s.Host(t.Host).Fenced }

const (
	minInterval     = entry.Duration(100 * time.Millisecond)
	failbackDefault = 5 * time.Minute
)

// initialTargets returns the targets that DNS returns before any health check has run. The first
// decision chooses the same targets if all are healthy. There are none if the initial state is
// down.
func (p *PoolSpec) initialTargets() []string {
	if p.InitialState == "down" {
		return nil
	}
	best := 1 << 30
	if p.RoutingPolicy == "" || p.RoutingPolicy == RoutingOrdered {
		for i := range p.Targets {
			best = min(best, p.Targets[i].Priority)
		}
	}
	var out []string
	for i := range p.Targets {
		if best == 1<<30 || p.Targets[i].Priority == best {
			out = append(out, p.Targets[i].Name)
		}
	}
	return out
}

// Configure applies a new configuration. It creates new pools, and deletes those that are no longer
// configured. An existing pool keeps the state and the overrides of its remaining targets.
func (tx Tx) Configure(specs []PoolSpec) {
	for name := range tx.State.pools.All() {
		if tx.State.Config.Pool(name) == nil {
			tx.State.pools = tx.State.pools.Delete(name)
		}
	}
	for i := range specs {
		spec := &specs[i]
		p := Pool{Name: spec.Name, Chosen: spec.initialTargets()}
		old := tx.State.Pool(spec.Name)
		if old != nil {
			p = *old
		}
		p.Spec = spec
		p.Version = tx.Entry.Index
		p.Targets = nil
		for _, t := range spec.Targets {
			state := TargetState{Name: t.Name, Up: spec.InitialState != "down", Since: tx.State.Now}
			if old != nil {
				if j := slices.IndexFunc(old.Targets, func(o TargetState) bool { return o.Name == t.Name }); j >= 0 {
					state = old.Targets[j]
				}
			}
			p.Targets = append(p.Targets, state)
		}
		isRemoved := func(name string) bool { return spec.Target(name) == nil }
		isForRemoved := func(override entry.Override) bool {
			return override.Target != "" && isRemoved(override.Target)
		}
		p.Chosen = slices.DeleteFunc(slices.Clone(p.Chosen), isRemoved)
		p.LastChosen = slices.DeleteFunc(slices.Clone(p.LastChosen), isRemoved)
		p.Overrides = slices.DeleteFunc(slices.Clone(p.Overrides), isForRemoved)
		tx.State.pools = tx.State.pools.Set(p.Name, &p)
	}
}

// PoolAddresses returns the addresses of the chosen targets of the named pool, and the fallback
// addresses that its when_empty policy uses if there are none. Targets on fenced hosts are omitted.
// Both results are nil for an unknown pool. The external records that follow the pool publish these
// addresses at their DNS providers.
func (s *Table) PoolAddresses(name string) (current, fallback []string) {
	p := s.Pool(name)
	if p == nil {
		return nil, nil
	}
	addressesOf := func(chosen func(name string) bool) (out []string) {
		for i := range p.Spec.Targets {
			t := &p.Spec.Targets[i]
			switch {
			case !chosen(t.Name) || s.IsTargetFenced(t):
			case len(t.Addresses) > 0:
				out = append(out, t.Addresses...)
			default:
				out = append(out, s.HostAddresses(t.Host)...)
			}
		}
		return out
	}
	switch p.Spec.DNSPolicy.WhenEmpty {
	case "last-good":
		fallback = addressesOf(func(name string) bool { return slices.Contains(p.LastChosen, name) })
	case "all":
		fallback = addressesOf(func(string) bool { return true })
	case "fixed":
		fallback = p.Spec.DNSPolicy.Fixed
	}
	return addressesOf(func(name string) bool { return slices.Contains(p.Chosen, name) }), fallback
}

// AddPoolRemovals adds a loss for each pool that has chosen targets and whose DNS name the next
// configuration would remove or change. An operator must confirm such a loss, because clients could
// no longer resolve the name.
func (s *Table) AddPoolRemovals(losses *host.LossCollector, next []PoolSpec) {
	dnsNames := make(map[string]string, len(next))
	for i := range next {
		dnsNames[next[i].Name] = next[i].dnsName()
	}
	for name, p := range s.pools.All() {
		if len(p.Chosen) == 0 || dnsNames[name] == p.Spec.dnsName() {
			continue
		}
		losses.Kind = "pool"
		losses.Name = name
		losses.CurrentState = "DNS returns " + strings.Join(p.Chosen, ", ")
		losses.Add(host.LossNames, "the DNS name %s will be removed, so clients can no longer resolve it",
			p.Spec.dnsName())
	}
}
