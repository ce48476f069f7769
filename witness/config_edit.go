package witness

import (
	"encoding/json"
	"reflect"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/pool"
	"github.com/quorate/quorate/witness/zone"
)

// ConfigEdit makes the long lists of a configuration out of those of the one before, so that the
// log carries what changes and not what exists.
type ConfigEdit struct {
	Devices  []Splice[host.Device]         `json:"devices,omitempty"`
	Hosts    []Splice[host.Host]           `json:"hosts,omitempty"`
	Clusters []Splice[cluster.ClusterSpec] `json:"clusters,omitempty"`
	Zones    []Splice[zone.ZoneSpec]       `json:"zones,omitempty"`
	Pools    []Splice[pool.PoolSpec]       `json:"pools,omitempty"`
}

// Splice is the next stretch of a list: Keep things of the old one, beginning at From, and then Add.
type Splice[T any] struct {
	From int `json:"from,omitempty"`
	Keep int `json:"keep,omitempty"`
	Add  *T  `json:"add,omitempty"`
}

// Sizes in the log, in bytes.
const (
	partBytes   = 256 << 10 // after which an entry is full: others wait while it is sent, stored and read
	spliceBytes = 32        // of a splice without what it adds, at most
)

// ConfigCommands returns the commands that do what c does to this state, in their order; the last one
// puts all of it into effect. They have only what differs, and each may be proposed again if its
// answer was lost: id, which nobody has used, makes it count once.
func (s *State) ConfigCommands(c Configure, id string) []entry.Command {
	old, next, e := s.Config.Indexed(), &c.Config, &editor{}
	at := old.lookup()
	editList(e, &e.last.Devices, old.Devices, next.Devices, at.devices, deviceName)
	editList(e, &e.last.Hosts, old.Hosts, next.Hosts, at.hosts, hostName)
	editList(e, &e.last.Clusters, old.Clusters, next.Clusters, at.clusters, clusterName)
	editList(e, &e.last.Zones, old.Zones, next.Zones, positions(old.Zones, zoneName), zoneName)
	editList(e, &e.last.Pools, old.Pools, next.Pools, at.pools, poolName)
	next.Devices, next.Hosts, next.Clusters, next.Zones, next.Pools, next.index = nil, nil, nil, nil, nil, nil
	var out []entry.Command
	for i, edit := range e.full {
		out = append(out, ConfigPart{ID: id, BaseVersion: s.ConfigVersion, Number: i, Edit: edit})
	}
	c.BaseVersion, c.LastPart = s.ConfigVersion, &ConfigPart{ID: id, BaseVersion: s.ConfigVersion, Number: len(e.full), Edit: e.last}
	return append(out, c)
}

// editor cuts an edit into parts.
type editor struct {
	full []ConfigEdit
	last ConfigEdit
	size int // of last
}

// editList adds what makes next of old to a list of e.last.
func editList[T any](e *editor, to *[]Splice[T], old, next []T, at map[string]int32, key func(*T) string) {
	for i := range next {
		sp, size := Splice[T]{Add: &next[i]}, spliceBytes
		if j, ok := at[key(&next[i])]; ok && reflect.DeepEqual(&old[j], &next[i]) {
			if n := len(*to) - 1; n >= 0 && (*to)[n].Add == nil && (*to)[n].From+(*to)[n].Keep == int(j) {
				(*to)[n].Keep++
				continue
			}
			sp = Splice[T]{From: int(j), Keep: 1}
		} else {
			raw, _ := json.Marshal(sp.Add) // whoever proposes it is told of an error
			size += len(raw)
		}
		if e.size > 0 && e.size+size > partBytes {
			*e = editor{full: append(e.full, e.last)}
		}
		*to, e.size = append(*to, sp), e.size+size
	}
}

// edited returns c with the long lists that edits make of those of old; ok is false if they do not fit it.
func (c Config) edited(old *Config, edits []ConfigEdit) (_ Config, ok bool) {
	ok = len(c.Devices)+len(c.Hosts)+len(c.Clusters)+len(c.Zones)+len(c.Pools) == 0 &&
		splice(&c.Devices, old.Devices, edits, func(e ConfigEdit) []Splice[host.Device] { return e.Devices }) &&
		splice(&c.Hosts, old.Hosts, edits, func(e ConfigEdit) []Splice[host.Host] { return e.Hosts }) &&
		splice(&c.Clusters, old.Clusters, edits, func(e ConfigEdit) []Splice[cluster.ClusterSpec] { return e.Clusters }) &&
		splice(&c.Zones, old.Zones, edits, func(e ConfigEdit) []Splice[zone.ZoneSpec] { return e.Zones }) &&
		splice(&c.Pools, old.Pools, edits, func(e ConfigEdit) []Splice[pool.PoolSpec] { return e.Pools })
	return c, ok
}

// splice makes one list. No more is kept than there was, so a short entry cannot make a long list.
func splice[T any](to *[]T, old []T, edits []ConfigEdit, list func(ConfigEdit) []Splice[T]) bool {
	var all []Splice[T]
	for _, e := range edits {
		all = append(all, list(e)...)
	}
	if len(all) == 1 && all[0] == (Splice[T]{Keep: len(old)}) {
		*to = old
		return true
	}
	kept := 0
	for _, sp := range all {
		if sp.From < 0 || sp.Keep < 0 || sp.Keep > len(old)-max(sp.From, kept) {
			return false
		}
		kept += sp.Keep
	}
	*to = slices.Grow([]T(nil), kept+len(all))
	for _, sp := range all {
		*to = append(*to, old[sp.From:sp.From+sp.Keep]...)
		if sp.Add != nil {
			*to = append(*to, *sp.Add)
		}
	}
	*to = slices.Clip(*to)
	return true
}

// ConfigPart is a piece of a change of the configuration. It has no effect until a [Configure] brings
// the last one; see [State.ConfigCommands].
type ConfigPart struct {
	ID          string     `json:"id"`               // of the change
	BaseVersion uint64     `json:"base,omitempty"`   // the version that is edited; 0 = none was ever set
	Number      int        `json:"number,omitempty"` // how many parts came before
	Edit        ConfigEdit `json:"edit"`
}

func (ConfigPart) CommandName() string { return "config-part" }

// configChanges is what a state knows of changes by their ids. Its lists are replaced, never changed.
type configChanges struct {
	Drafts  []configDraft   `json:"config_drafts,omitempty"` // the one that has waited longest first
	Applied []configReceipt `json:"config_taken,omitempty"`  // the latest ones that took effect
}

type configDraft struct {
	ID    string       `json:"id"`
	At    entry.Time   `json:"at"` // of its latest part
	Edits []ConfigEdit `json:"edits"`
}

type configReceipt struct {
	ID      string `json:"id"`
	Version uint64 `json:"version"`
}

const (
	maxDrafts    = 4
	maxParts     = 512         // of one change: the largest file that is read, with its secrets sealed
	draftTime    = time.Minute // without a further part: its author has given up
	keepReceipts = 256
)

// partsBefore returns the parts that have come of the change that p belongs to.
func (s *State) partsBefore(p *ConfigPart) (edits []ConfigEdit, err *entry.Error) {
	for _, d := range s.changes.Drafts {
		if d.ID == p.ID {
			edits = d.Edits
		}
	}
	switch {
	case !textutil.IsValidName(p.ID) || p.Number < 0:
		return nil, entry.Errorf(entry.CodeInvalid,
			"the configuration was not applied, because its upload has an invalid ID or part number")
	case p.Number >= maxParts:
		return nil, entry.Errorf(entry.CodeInvalid,
			"the configuration change is too large (more than %d upload parts). Apply fewer files at a time",
			maxParts)
	case p.BaseVersion != s.ConfigVersion:
		return nil, s.staleBase(p.BaseVersion)
	case p.Number > len(edits):
		return nil, entry.Errorf(entry.CodeConflict,
			"the configuration was not applied, because its upload timed out. Apply it again")
	}
	return slices.Clip(edits), nil
}

func (s *State) staleBase(base uint64) *entry.Error {
	return entry.Errorf(entry.CodeConflict,
		"the configuration is now at version %d, but your change is based on version %d. "+
			"Review the change with `witnessctl apply --dry-run`, and apply it again",
		s.ConfigVersion, base)
}

func (tx *applier) configPart(p ConfigPart) {
	edits, err := tx.State.partsBefore(&p)
	switch {
	case err != nil:
		tx.Err = err
	case p.Number < len(edits): // it came twice
	case p.Number == 0 && len(tx.State.changes.Drafts) >= maxDrafts:
		tx.Err = entry.Errorf(entry.CodeExhausted,
			"the configuration was not applied, because %d other large uploads are in progress. Try again in a minute",
			maxDrafts)
	default:
		tx.dropDraft(p.ID)
		tx.State.changes.Drafts = append(tx.State.changes.Drafts, configDraft{p.ID, tx.State.Now, append(edits, p.Edit)})
	}
}

// configureEdited puts a change together, and applies it as if it had come whole.
func (tx *applier) configureEdited(c Configure) {
	p, taken := c.LastPart, tx.State.changes.Applied
	if i := slices.IndexFunc(taken, func(r configReceipt) bool { return r.ID == p.ID }); i >= 0 {
		tx.ID = taken[i].Version
		return
	}
	edits, err := tx.State.partsBefore(p)
	tx.dropDraft(p.ID)
	if err != nil {
		tx.Err = err
		return
	}
	var fits bool
	if c.Config, fits = c.Config.edited(tx.State.Config, append(edits, p.Edit)); !fits || p.Number != len(edits) {
		tx.Err = entry.Errorf(entry.CodeInvalid,
			"the configuration was not applied. "+
				"The uploaded change is incomplete or does not match version %d of the stored configuration", p.BaseVersion)
		return
	}
	tx.Entry.Cmd = c // a refusal tells of all that was asked for
	if tx.replaceConfig(c); tx.Err == nil {
		tx.State.changes.Applied = append(slices.Clone(taken[max(0, len(taken)-keepReceipts+1):]), configReceipt{p.ID, tx.ID})
	}
}

func (tx *applier) dropDraft(id string) {
	tx.State.changes.Drafts = slices.DeleteFunc(slices.Clone(tx.State.changes.Drafts), func(d configDraft) bool { return d.ID == id })
}

// forgetDrafts drops the parts of changes that will not be finished.
func (tx *applier) forgetDrafts(before *State) {
	if tx.State.ConfigVersion != before.ConfigVersion || tx.State.Incarnation != before.Incarnation {
		tx.State.changes.Drafts = nil
	}
	if d := tx.State.changes.Drafts; len(d) > 0 && tx.State.Now.Sub(d[0].At) > draftTime {
		tx.dropDraft(d[0].ID)
	}
}
