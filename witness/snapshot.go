package witness

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"iter"
	"slices"

	"quorate/witness/kv"
)

// snapshot is the stored form of a State. Its fields keep their order, and
// lists are sorted by key, so equal states have equal bytes.
type snapshot struct {
	Format    int             `json:"format"`
	Index     uint64          `json:"index"`
	Term      uint64          `json:"term"`
	Now       Time            `json:"now"`
	Wall      int64           `json:"wall"`
	ClusterID uint64          `json:"cluster_id"`
	Level     int             `json:"level,omitempty"`
	Digest    uint64          `json:"digest"`
	EventSeq  uint64          `json:"event_seq"`
	ConfigVer uint64          `json:"config_version"`
	DNSIndex  uint64          `json:"dns_index"`
	DNSWall   int64           `json:"dns_wall,omitempty"`
	Config    *Config         `json:"config"`
	Clusters  []*Cluster      `json:"clusters,omitempty"`
	Hosts     []*HostState    `json:"hosts,omitempty"`
	Actions   []*Action       `json:"actions,omitempty"`
	Requests  []*Request      `json:"requests,omitempty"`
	Events    []*Event        `json:"events,omitempty"`
	Born      []leaseBirth    `json:"born,omitempty"`
	Rests     []LeaseRest     `json:"rests,omitempty"`
	Retired   []*Retired      `json:"retired,omitempty"`
	NodeKeys  []NodeKey       `json:"node_keys,omitempty"`
	DataKeys  []DataKey       `json:"data_keys,omitempty"`
	Former    []FormerAddress `json:"former,omitempty"`
	Removed   []removedName   `json:"removed,omitempty"`
	Life      int             `json:"life,omitempty"`
	Signers   []*Signer       `json:"signers,omitempty"`
	Pools     []*Pool         `json:"pools,omitempty"`
	ZoneKeys  []ZoneKey       `json:"zone_keys,omitempty"`
	Written   []Written       `json:"written,omitempty"`
	Foreign   []*Foreign      `json:"foreign,omitempty"`
	Head      string          `json:"head,omitempty"`
	Base      string          `json:"base,omitempty"`
	Forwards  []*Forward      `json:"forwards,omitempty"`
	Authority *Authority      `json:"authority,omitempty"`
	Invites   []*Invitation   `json:"invites,omitempty"`
	Certs     []*Certificate  `json:"certificates,omitempty"`
	KV        *kv.Store       `json:"kv"`

	Principals []*Principal `json:"principals,omitempty"`
	Glass      []GlassCode  `json:"glass,omitempty"`
	Open       []string     `json:"open_clusters,omitempty"`
	Reports    []reportMark `json:"access_reports,omitempty"`
	Leaderless Time         `json:"leaderless,omitempty"`
	Budgets    []budget     `json:"budgets,omitempty"`
	serials
	rollCall
	configChanges
}

type leaseBirth struct {
	ID    int64  `json:"id"`
	Index uint64 `json:"index"`
}

const snapshotFormat = 1

// Marshal returns the whole state as JSON: equal states give equal bytes.
func (s *State) Marshal() ([]byte, error) {
	snap := snapshot{
		Format: snapshotFormat, Index: s.Index, Term: s.Term, Now: s.Now, Wall: s.Wall, ClusterID: s.ClusterID, Life: s.Life, Level: s.Level,
		Digest: s.digest, EventSeq: s.eventSeq, ConfigVer: s.ConfigVersion, DNSIndex: s.DNSIndex, DNSWall: s.DNSWall, Config: s.Config,
		Clusters: values(s.clusters.All()), Hosts: values(s.hosts.All()), Actions: values(s.actions.All()),
		Requests: values(s.requests.All()), Events: values(s.events.All()), Rests: values(s.rests.All()), KV: s.KV,
		Forwards: s.Forwards(),
		Pools:    values(s.pools.All()), ZoneKeys: s.zoneKeys, Foreign: values(s.foreign.All()), Signers: s.Signers(), Head: s.head, Base: s.base,
	}
	for id, index := range s.born.All() {
		snap.Born = append(snap.Born, leaseBirth{id, index})
	}
	snap.DataKeys, snap.configChanges = s.dataKeys, s.changes
	for _, byKey := range s.written.All() {
		snap.Written = append(snap.Written, byKey...)
	}
	snap.Authority, snap.Invites, snap.Certs = s.authority, values(s.invites.All()), values(s.certificates.All())
	snap.Principals, snap.Glass, snap.Open, snap.Reports = values(s.principals.All()), s.glass, s.openClusters, values(s.reports.All())
	snap.Leaderless, snap.rollCall, snap.serials = s.Leaderless, s.rollCall, s.serials
	for name, public := range s.nodeKeys.All() {
		snap.NodeKeys = append(snap.NodeKeys, NodeKey{name, public})
	}
	snap.Former = s.former
	for name, index := range s.removed.All() {
		snap.Removed = append(snap.Removed, removedName{name, index})
	}
	snap.Retired, snap.Budgets = values(s.retired.All()), values(s.budgets.All())
	return json.Marshal(snap)
}

func values[K cmp.Ordered, V any](seq iter.Seq2[K, V]) []V {
	var out []V
	for _, v := range seq {
		out = append(out, v)
	}
	return out
}

// Unmarshal reads what Marshal wrote. It returns an error, and never panics,
// on any other bytes.
func Unmarshal(raw []byte) (*State, error) {
	snap := snapshot{KV: kv.New()}
	if err := json.Unmarshal(raw, &snap); err != nil {
		return nil, fmt.Errorf("read state: %w", err)
	}
	if snap.Format != snapshotFormat {
		return nil, fmt.Errorf("read state: format %d, this version reads %d: use the version of Quorate that wrote it", snap.Format, snapshotFormat)
	}
	if snap.Level > Level {
		return nil, fmt.Errorf("read state: it uses feature level %d, this version knows %d: start the newer version of Quorate again", snap.Level, Level)
	}
	if snap.Config == nil || snap.KV == nil {
		return nil, fmt.Errorf("read state: the configuration or the key space is missing")
	}
	s := &State{
		Index: snap.Index, Term: snap.Term, Now: snap.Now, Wall: snap.Wall, ClusterID: snap.ClusterID, Life: snap.Life, Level: snap.Level,
		digest: snap.Digest, eventSeq: snap.EventSeq, ConfigVersion: snap.ConfigVer, DNSIndex: snap.DNSIndex, DNSWall: snap.DNSWall,
		Config: snap.Config, KV: snap.KV, head: snap.Head, base: snap.Base, Leaderless: snap.Leaderless, rollCall: snap.rollCall, serials: snap.serials,
	}
	s.index()
	if err := s.restore(&snap); err != nil {
		return nil, fmt.Errorf("read state: %w", err)
	}
	return s, nil
}

func (s *State) restore(snap *snapshot) error {
	for _, h := range snap.Hosts {
		if h == nil {
			return fmt.Errorf("an empty host")
		}
		s.hosts = s.hosts.Set(h.Name, h)
	}
	for _, c := range snap.Clusters {
		if c == nil || s.Config.Cluster(c.Name) == nil {
			return fmt.Errorf("a cluster that is not declared")
		}
		c.Spec = s.Config.Cluster(c.Name)
		if (c.Quorum != nil) != (c.Spec.Kind == KindCorosync) {
			return fmt.Errorf("cluster %s is not what its kind says", c.Name)
		}
		s.clusters = s.clusters.Set(c.Name, c)
		(&applier{s: s}).attend(c)
	}
	for _, a := range snap.Actions {
		if a == nil {
			return fmt.Errorf("an empty action")
		}
		s.actions = s.actions.Set(a.ID, a)
		if a.Outcome == Pending {
			s.waiting = s.waiting.Set(a.ID, struct{}{})
		}
	}
	for _, r := range snap.Requests {
		if r == nil {
			return fmt.Errorf("an empty request")
		}
		s.requests = s.requests.Set(r.ID, r)
		if r.Open() {
			s.open = s.open.Set(r.ID, struct{}{})
		}
	}
	for _, ev := range snap.Events {
		if ev == nil {
			return fmt.Errorf("an empty event")
		}
		s.events = s.events.Set(ev.Seq, ev)
	}
	s.zoneKeys = snap.ZoneKeys
	for _, f := range snap.Foreign {
		at := slices.IndexFunc(s.Config.Foreign, func(spec ForeignSpec) bool { return f != nil && spec.Name == f.Name })
		if at < 0 {
			return fmt.Errorf("a foreign name that is not declared")
		}
		f.Spec = &s.Config.Foreign[at]
		s.foreign = s.foreign.Set(f.Name, f)
	}
	for _, w := range snap.Written {
		s.setWritten(w)
	}
	for _, p := range snap.Pools {
		if p == nil || s.Config.Pool(p.Name) == nil {
			return fmt.Errorf("a pool that is not declared")
		}
		p.Spec = s.Config.Pool(p.Name)
		for i := range p.Targets {
			if p.Spec.Target(p.Targets[i].Name) == nil {
				return fmt.Errorf("pool %s has a target that is not declared", p.Name)
			}
		}
		s.pools = s.pools.Set(p.Name, p)
	}
	for _, b := range snap.Born {
		s.born = s.born.Set(b.ID, b.Index)
	}
	for _, r := range snap.Rests {
		s.rests = s.rests.Set(r.ID, r)
	}
	for _, g := range snap.Signers {
		if g == nil {
			return fmt.Errorf("an empty signer")
		}
		s.signers = s.signers.Set(g.Node, g)
	}
	for _, f := range snap.Forwards {
		if f == nil {
			return fmt.Errorf("an empty collector")
		}
		s.forwards = s.forwards.Set(f.Collector, f)
	}
	s.dataKeys, s.changes = snap.DataKeys, snap.configChanges
	if err := s.restoreIdentity(snap); err != nil {
		return err
	}
	s.glass, s.openClusters = snap.Glass, snap.Open
	for _, p := range snap.Principals {
		if p == nil {
			return fmt.Errorf("an empty principal")
		}
		s.storePrincipal(p.Name, p)
	}
	for _, m := range snap.Reports {
		s.reports = s.reports.Set(m.Witness, m)
	}
	for _, b := range snap.Budgets {
		s.budgets = s.budgets.Set(b.Name, b)
	}
	for _, k := range snap.NodeKeys {
		s.nodeKeys = s.nodeKeys.Set(k.Node, k.Public)
	}
	s.former = snap.Former
	for _, r := range snap.Removed {
		s.removed = s.removed.Set(r.Name, r.Index)
	}
	for _, r := range snap.Retired {
		if r == nil {
			return fmt.Errorf("an empty cluster of the past")
		}
		s.retired = s.retired.Set(r.Name, r)
	}
	return nil
}

// Hash returns the SHA-256 of Marshal in hexadecimal: equal on two witnesses
// that have applied the same log to the same index.
func (s *State) Hash() string {
	raw, err := s.Marshal()
	if err != nil {
		panic(fmt.Sprintf("witness: state cannot be encoded: %v", err))
	}
	return HashOf(raw)
}

// HashOf returns the hash of the state that Marshal wrote raw for.
func HashOf(raw []byte) string {
	sum := sha256.Sum256(raw)
	return hex.EncodeToString(sum[:])
}
