package witness

import (
	"encoding/json"
	"reflect"
	"slices"
)

// ConfigEdit makes the long lists of a configuration out of those of the one before, so that the
// log carries what changes and not what exists.
type ConfigEdit struct {
	Devices  []Splice[Device]      `json:"devices,omitempty"`
	Hosts    []Splice[Host]        `json:"hosts,omitempty"`
	Clusters []Splice[ClusterSpec] `json:"clusters,omitempty"`
	Zones    []Splice[ZoneSpec]    `json:"zones,omitempty"`
	Pools    []Splice[PoolSpec]    `json:"pools,omitempty"`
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

// ConfigEntries returns the commands that do what c does to this state, in their order; the last one
// puts all of it into effect. They have only what differs, and each may be proposed again if its
// answer was lost: id, which nobody has used, makes it count once. Below feature level 2 it is c alone.
func (s *State) ConfigEntries(c Configure, id string) []Command {
	if s.Level < 2 {
		return []Command{c}
	}
	old, next, e := s.Config.Indexed(), &c.Config, &editor{}
	at := old.lookup()
	editList(e, &e.last.Devices, old.Devices, next.Devices, at.devices, (*Device).key)
	editList(e, &e.last.Hosts, old.Hosts, next.Hosts, at.hosts, (*Host).key)
	editList(e, &e.last.Clusters, old.Clusters, next.Clusters, at.clusters, (*ClusterSpec).key)
	editList(e, &e.last.Zones, old.Zones, next.Zones, positions(old.Zones, (*ZoneSpec).key), (*ZoneSpec).key)
	editList(e, &e.last.Pools, old.Pools, next.Pools, at.pools, (*PoolSpec).key)
	next.Devices, next.Hosts, next.Clusters, next.Zones, next.Pools, next.index = nil, nil, nil, nil, nil, nil
	var out []Command
	for i, edit := range e.full {
		out = append(out, ConfigPart{ID: id, Base: s.ConfigVersion, Number: i, Edit: edit})
	}
	c.Base, c.Last = s.ConfigVersion, &ConfigPart{ID: id, Base: s.ConfigVersion, Number: len(e.full), Edit: e.last}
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
		splice(&c.Devices, old.Devices, edits, func(e ConfigEdit) []Splice[Device] { return e.Devices }) &&
		splice(&c.Hosts, old.Hosts, edits, func(e ConfigEdit) []Splice[Host] { return e.Hosts }) &&
		splice(&c.Clusters, old.Clusters, edits, func(e ConfigEdit) []Splice[ClusterSpec] { return e.Clusters }) &&
		splice(&c.Zones, old.Zones, edits, func(e ConfigEdit) []Splice[ZoneSpec] { return e.Zones }) &&
		splice(&c.Pools, old.Pools, edits, func(e ConfigEdit) []Splice[PoolSpec] { return e.Pools })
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
