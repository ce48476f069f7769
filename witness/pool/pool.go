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

// Table is what the witnesses know of all pools.
type Table struct {
	*host.Inventory
	Config interface{ Pool(name string) *PoolSpec }

	pools kv.Map[string, *Pool]
}

// Tx is an entry that changes pools.
type Tx struct {
	host.Tx
	State *Table
}

// Commands are the leader's verdict and the word of a person. What witnesses saw comes with their other observations.
var Commands = []entry.Handler[Tx]{
	entry.NewHandler(Tx.poolVerdict),
	entry.NewHandler(Tx.poolOrder),
}

// View is what pools are judged from.
type View struct {
	State *Table
	host.Presence
}

// SamePools says whether nothing about pools has changed from one state to another.
func (s *Table) SamePools(o *Table) bool { return s.pools == o.pools }

// Load takes the pools of a snapshot.
func (s *Table) Load(pools []*Pool) error {
	for _, p := range pools {
		if p == nil || s.Config.Pool(p.Name) == nil {
			return fmt.Errorf("the Raft snapshot is inconsistent and cannot be loaded. " +
				"It has state for a DNS pool, but no configuration for that pool")
		}
		p.Spec = s.Config.Pool(p.Name)
		for i := range p.Targets {
			if p.Spec.Target(p.Targets[i].Name) == nil {
				return fmt.Errorf("the Raft snapshot is inconsistent and cannot be loaded. "+
					"It has state for a target of pool %s, but no configuration for that target", p.Name)
			}
		}
		s.pools = s.pools.Set(p.Name, p)
	}
	return nil
}

// Pool is what the witnesses know of a pool, and what they decided to answer for it.
type Pool struct {
	Name       string           `json:"name"`
	Spec       *PoolSpec        `json:"-"`
	Version    uint64           `json:"version"` // index of the last entry that a decision must not ignore
	Targets    []TargetState    `json:"targets"` // in the order of the declaration
	Chosen     []string         `json:"chosen,omitempty"`
	LastChosen []string         `json:"last,omitempty"`  // what was chosen before nothing was left
	Index      uint64           `json:"index,omitempty"` // of the entry that chose; 0 = nobody has looked yet
	Since      entry.Time       `json:"since,omitempty"`
	Reason     string           `json:"why,omitempty"`
	LowTTL     bool             `json:"low,omitempty"`       // the TTL for bad days holds
	Overrides  []entry.Override `json:"overrides,omitempty"` // what people said, the latest last
}

// TargetState is what is known of one target.
type TargetState struct {
	Name      string        `json:"name"`
	Up        bool          `json:"up"`
	Since     entry.Time    `json:"since,omitempty"`
	Evaluated bool          `json:"judged,omitempty"`  // Up is a verdict, not an assumption
	Results   []ProbeResult `json:"results,omitempty"` // one for each witness that has looked, by name
}

// ProbeResult is what one witness saw when it last changed its mind.
type ProbeResult struct {
	Witness string     `json:"witness"`
	Down    bool       `json:"down,omitempty"`
	Since   entry.Time `json:"since,omitempty"`
	Detail  string     `json:"detail,omitempty"`
}

var overrideStates = []string{entry.OverrideUp, entry.OverrideDown, entry.OverridePrimary, entry.OverridePrepare, entry.OverrideHold, entry.OverrideRelease, entry.OverrideClear}

// overrideOf returns the latest word about a target that is not over.
func (p *Pool) overrideOf(target string, now entry.Time) *entry.Override {
	for i := len(p.Overrides) - 1; i >= 0; i-- {
		if f := &p.Overrides[i]; f.Target == target && !f.IsExpired(now) {
			return f
		}
	}
	return nil
}

// Pool returns what is known of the pool called name, or nil.
func (s *Table) Pool(name string) *Pool { p, _ := s.pools.Get(name); return p }

// Pools returns all pools by name.
func (s *Table) Pools() iter.Seq2[string, *Pool] { return s.pools.All() }

// IsTargetFenced says whether a target can be answered on no account: its host is proven off.
func (s *Table) IsTargetFenced(t *TargetSpec) bool { return t.Host != "" && s.Host(t.Host).Fenced }

const (
	minInterval     = entry.Duration(100 * time.Millisecond)
	failbackDefault = 5 * time.Minute
)

// usual are the targets that are answered before anybody has looked: what the first
// verdict says as well if all are up.
func (p *PoolSpec) usual() []string {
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

// Configure gives every declared pool its new spec, makes new ones, and drops those that
// are declared no more.
func (tx Tx) Configure(specs []PoolSpec) {
	for name := range tx.State.pools.All() {
		if tx.State.Config.Pool(name) == nil {
			tx.State.pools = tx.State.pools.Delete(name)
		}
	}
	for i := range specs {
		spec := &specs[i]
		p := Pool{Name: spec.Name, Chosen: spec.usual()}
		old := tx.State.Pool(spec.Name)
		if old != nil {
			p = *old
		}
		p.Spec, p.Version, p.Targets = spec, tx.Entry.Index, nil
		for _, t := range spec.Targets {
			state := TargetState{Name: t.Name, Up: spec.InitialState != "down", Since: tx.State.Now}
			if old != nil {
				if j := slices.IndexFunc(old.Targets, func(o TargetState) bool { return o.Name == t.Name }); j >= 0 {
					state = old.Targets[j]
				}
			}
			p.Targets = append(p.Targets, state)
		}
		gone := func(name string) bool { return spec.Target(name) == nil }
		p.Chosen, p.LastChosen = slices.DeleteFunc(slices.Clone(p.Chosen), gone), slices.DeleteFunc(slices.Clone(p.LastChosen), gone)
		p.Overrides = slices.DeleteFunc(slices.Clone(p.Overrides), func(f entry.Override) bool { return f.Target != "" && gone(f.Target) })
		tx.State.pools = tx.State.pools.Set(p.Name, &p)
	}
}

// PoolAddresses returns the addresses that a pool answers, and those of its policy for when there are none.
func (s *Table) PoolAddresses(name string) (now, otherwise []string) {
	p := s.Pool(name)
	if p == nil {
		return nil, nil
	}
	of := func(chosen func(name string) bool) (out []string) {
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
		otherwise = of(func(name string) bool { return slices.Contains(p.LastChosen, name) })
	case "all":
		otherwise = of(func(string) bool { return true })
	case "fixed":
		otherwise = p.Spec.DNSPolicy.Fixed
	}
	return of(func(name string) bool { return slices.Contains(p.Chosen, name) }), otherwise
}

// AddPoolRemovals adds the pools whose names would end with the next configuration.
func (s *Table) AddPoolRemovals(l *host.LossCollector, next []PoolSpec) {
	owners := make(map[string]string, len(next))
	for i := range next {
		owners[next[i].Name] = next[i].owner()
	}
	for name, p := range s.pools.All() {
		if len(p.Chosen) == 0 || owners[name] == p.Spec.owner() {
			continue
		}
		l.Kind, l.Name, l.CurrentState = "pool", name, "DNS returns "+strings.Join(p.Chosen, ", ")
		l.Add(host.LossNames, "the DNS name %s will be removed, so clients can no longer resolve it", p.Spec.owner())
	}
}
