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
	"github.com/quorate/quorate/witness/service"
	"github.com/quorate/quorate/witness/zone"
)

// ConfigEdit describes how to build the long lists of a configuration from those of the previous
// version. The Raft log therefore carries only the changes, not the whole configuration.
type ConfigEdit struct {
	Devices  []Splice[host.Device]         `json:"devices,omitempty"`
	Hosts    []Splice[host.Host]           `json:"hosts,omitempty"`
	Clusters []Splice[cluster.ClusterSpec] `json:"clusters,omitempty"`
	Zones    []Splice[zone.ZoneSpec]       `json:"zones,omitempty"`
	Pools    []Splice[pool.PoolSpec]       `json:"pools,omitempty"`
	Services []Splice[service.Spec]        `json:"services,omitempty"`
}

// Splice is the next section of a new list. It copies Keep items from the old list, starting at
// index From, and then appends Add if that is not nil.
type Splice[T any] struct {
	From int `json:"from,omitempty"`
	Keep int `json:"keep,omitempty"`
	Add  *T  `json:"add,omitempty"`
}

// These are sizes in the Raft log, in bytes.
const (
	// maxPartBytes is the size at which one part of an edit is full. Other entries must wait while
	// a part is sent, stored and read.
	maxPartBytes = 256 << 10
	spliceBytes  = 32 // spliceBytes is the largest size of a splice, without the item that it adds.
)

// ConfigCommands converts c into commands that carry only the differences from the current
// configuration. They must be proposed in order. The last command is a [Configure] that puts the
// whole change into effect.
//
// id must not have been used before. It makes the commands idempotent, so each may be proposed
// again if its response was lost.
func (s *State) ConfigCommands(c Configure, id string) []entry.Command {
	old := s.Config.Indexed()
	next := &c.Config
	index := old.validIndex()
	builder := &editBuilder{}
	appendListEdit(builder, &builder.currentPart.Devices, old.Devices, next.Devices, index.devices, deviceName)
	appendListEdit(builder, &builder.currentPart.Hosts, old.Hosts, next.Hosts, index.hosts, hostName)
	appendListEdit(builder, &builder.currentPart.Clusters, old.Clusters, next.Clusters, index.clusters, clusterName)
	appendListEdit(builder, &builder.currentPart.Zones, old.Zones, next.Zones, indexByName(old.Zones, zoneName),
		zoneName)
	appendListEdit(builder, &builder.currentPart.Pools, old.Pools, next.Pools, index.pools, poolName)
	appendListEdit(builder, &builder.currentPart.Services, old.Services, next.Services, index.services, serviceName)

	// The edit replaces these lists, so the final command does not carry them.
	next.Devices = nil
	next.Hosts = nil
	next.Clusters = nil
	next.Zones = nil
	next.Pools = nil
	next.Services = nil
	next.index = nil
	var out []entry.Command
	for i, edit := range builder.fullParts {
		out = append(out, ConfigPart{ID: id, BaseVersion: s.ConfigVersion, Number: i, Edit: edit})
	}
	c.BaseVersion = s.ConfigVersion
	c.LastPart = &ConfigPart{
		ID:          id,
		BaseVersion: s.ConfigVersion,
		Number:      len(builder.fullParts),
		Edit:        builder.currentPart,
	}
	return append(out, c)
}

// editBuilder splits an edit into parts of about maxPartBytes.
type editBuilder struct {
	fullParts   []ConfigEdit
	currentPart ConfigEdit
	size        int // size is the estimated size of currentPart in bytes.
}

// appendListEdit appends the splices that turn the list old into the list next. splices must point
// to one of the lists in builder.currentPart, and oldIndex maps names to positions in old. When the
// current part is full, the function starts a new one.
func appendListEdit[T any](
	builder *editBuilder, splices *[]Splice[T], old, next []T, oldIndex map[string]int32, key func(*T) string,
) {
	for i := range next {
		splice := Splice[T]{Add: &next[i]}
		size := spliceBytes
		if j, ok := oldIndex[key(&next[i])]; ok && reflect.DeepEqual(&old[j], &next[i]) {
			// The item is unchanged. Extend the last splice if it ends right before this item.
			if n := len(*splices); n > 0 {
				last := &(*splices)[n-1]
				if last.Add == nil && last.From+last.Keep == int(j) {
					last.Keep++
					continue
				}
			}
			splice = Splice[T]{From: int(j), Keep: 1}
		} else {
			raw, _ := json.Marshal(splice.Add) // An encoding error is reported when the command is proposed.
			size += len(raw)
		}
		if builder.size > 0 && builder.size+size > maxPartBytes {
			// This resets currentPart in place, so splices now points into the new, empty part.
			*builder = editBuilder{fullParts: append(builder.fullParts, builder.currentPart)}
		}
		*splices = append(*splices, splice)
		builder.size += size
	}
}

// applyEdits returns c with its long lists built by applying the edits to the lists of old. ok is
// false if c already has items in these lists, or if the edits do not fit old.
func (c Config) applyEdits(old *Config, edits []ConfigEdit) (_ Config, ok bool) {
	if len(c.Devices)+len(c.Hosts)+len(c.Clusters)+len(c.Zones)+len(c.Pools)+len(c.Services) != 0 {
		return c, false
	}
	if !applySplices(&c.Devices, old.Devices, edits, func(e ConfigEdit) []Splice[host.Device] { return e.Devices }) {
		return c, false
	}
	if !applySplices(&c.Hosts, old.Hosts, edits, func(e ConfigEdit) []Splice[host.Host] { return e.Hosts }) {
		return c, false
	}
	if !applySplices(&c.Clusters, old.Clusters, edits, func(e ConfigEdit) []Splice[cluster.ClusterSpec] {
		return e.Clusters
	}) {
		return c, false
	}
	if !applySplices(&c.Zones, old.Zones, edits, func(e ConfigEdit) []Splice[zone.ZoneSpec] { return e.Zones }) {
		return c, false
	}
	if !applySplices(&c.Pools, old.Pools, edits, func(e ConfigEdit) []Splice[pool.PoolSpec] { return e.Pools }) {
		return c, false
	}
	servicesOf := func(e ConfigEdit) []Splice[service.Spec] { return e.Services }
	if !applySplices(&c.Services, old.Services, edits, servicesOf) {
		return c, false
	}
	return c, true
}

// applySplices builds one list in *result from old and the splices that splicesOf selects from each
// edit. It returns false if a splice is out of range, or if the splices together keep more items
// than old has. The second limit prevents a small log entry from creating a huge list.
func applySplices[T any](result *[]T, old []T, edits []ConfigEdit, splicesOf func(ConfigEdit) []Splice[T]) bool {
	var all []Splice[T]
	for _, e := range edits {
		all = append(all, splicesOf(e)...)
	}
	if len(all) == 1 && all[0] == (Splice[T]{Keep: len(old)}) {
		*result = old
		return true
	}
	kept := 0
	for _, splice := range all {
		if splice.From < 0 || splice.Keep < 0 || splice.Keep > len(old)-max(splice.From, kept) {
			return false
		}
		kept += splice.Keep
	}
	*result = slices.Grow([]T(nil), kept+len(all))
	for _, splice := range all {
		*result = append(*result, old[splice.From:splice.From+splice.Keep]...)
		if splice.Add != nil {
			*result = append(*result, *splice.Add)
		}
	}
	*result = slices.Clip(*result)
	return true
}

// ConfigPart is the command that uploads one part of a large configuration change. It has no effect
// until a [Configure] command delivers the last part. See [State.ConfigCommands].
type ConfigPart struct {
	ID string `json:"id"` // ID identifies the change to which the part belongs.
	// BaseVersion is the configuration version that is edited. It is 0 if no configuration was ever
	// applied.
	BaseVersion uint64     `json:"base,omitempty"`
	Number      int        `json:"number,omitempty"` // Number is the position of the part, starting at 0.
	Edit        ConfigEdit `json:"edit"`
}

// CommandName implements [entry.Command].
func (ConfigPart) CommandName() string { return "config-part" }

// configChanges tracks unfinished and recently applied configuration changes by their IDs. Its
// slices are replaced and never modified, because earlier states share them.
type configChanges struct {
	// Drafts are the unfinished changes. The one that has waited longest for its next part is
	// first.
	Drafts []configDraft `json:"config_drafts,omitempty"`
	// Applied lists the latest changes that took effect, so that a repeated command is recognized.
	Applied []configReceipt `json:"config_taken,omitempty"`
}

// configDraft holds the parts of an unfinished change that have arrived so far.
type configDraft struct {
	ID    string       `json:"id"`
	At    entry.Time   `json:"at"` // At is when the latest part arrived.
	Edits []ConfigEdit `json:"edits"`
}

// configReceipt records the configuration version that an applied change created, or the ID under
// which the change waits for approval.
type configReceipt struct {
	ID      string `json:"id"`
	Version uint64 `json:"version"`
}

const (
	maxDrafts = 4
	// maxParts limits the parts of one change. It is enough for the largest accepted configuration
	// file with its secrets encrypted.
	maxParts = 512
	// draftTimeout is the time without a new part after which a change counts as abandoned.
	draftTimeout = time.Minute
	maxReceipts  = 256
)

// earlierParts returns the edits that have already arrived for the change to which part belongs. It
// returns an error if part is invalid, if it is based on an outdated configuration, or if an
// earlier part is missing.
func (s *State) earlierParts(part *ConfigPart) (edits []ConfigEdit, err *entry.Error) {
	for _, d := range s.changes.Drafts {
		if d.ID == part.ID {
			edits = d.Edits
		}
	}
	switch {
	case !textutil.IsValidName(part.ID) || part.Number < 0:
		return nil, entry.Errorf(entry.CodeInvalid,
			"the configuration was not applied, because of an internal error. Its upload has an invalid ID or part "+
				"number. Report this as a bug")
	case part.Number >= maxParts:
		return nil, entry.Errorf(entry.CodeInvalid,
			"the configuration change is too large (more than %d upload parts). Apply fewer files at a time",
			maxParts)
	case part.BaseVersion != s.ConfigVersion:
		return nil, s.staleBaseError(part.BaseVersion)
	case part.Number > len(edits):
		return nil, entry.Errorf(entry.CodeConflict,
			"the configuration was not applied, because its upload timed out. Apply it again")
	}
	return slices.Clip(edits), nil
}

// staleBaseError returns the conflict error for a change that is based on an outdated configuration
// version.
func (s *State) staleBaseError(base uint64) *entry.Error {
	return entry.Errorf(entry.CodeConflict,
		"the configuration has changed, so your change was not applied. It is now at version %d, but your change is "+
			"based on version %d. Review the change with `witnessctl apply --dry-run`, and apply it again",
		s.ConfigVersion, base)
}

// applyConfigPart adds one part to the draft of its change, and moves that draft to the end of the
// list. It sets tx.Err if the part is not acceptable, or if there are too many drafts.
func (tx *applier) applyConfigPart(part ConfigPart) {
	edits, err := tx.State.earlierParts(&part)
	switch {
	case err != nil:
		tx.Err = err
	case part.Number < len(edits):
		// The part was proposed twice and is already stored.
	case part.Number == 0 && len(tx.State.changes.Drafts) >= maxDrafts:
		tx.Err = entry.Errorf(entry.CodeExhausted,
			"the configuration was not applied, because %d other large uploads are in progress. Try again in a minute",
			maxDrafts)
	default:
		tx.dropDraft(part.ID)
		tx.State.changes.Drafts = append(tx.State.changes.Drafts, configDraft{
			part.ID, tx.State.Now, append(edits, part.Edit),
		})
	}
}

// applyEditedConfig assembles a configuration from the uploaded parts and c.LastPart, and applies
// it like a complete one. If the change was already applied, it only reports the version that the
// change created.
func (tx *applier) applyEditedConfig(c Configure) {
	part := c.LastPart
	receipts := tx.State.changes.Applied
	if i := slices.IndexFunc(receipts, func(r configReceipt) bool { return r.ID == part.ID }); i >= 0 {
		tx.ID = receipts[i].Version
		return
	}
	edits, err := tx.State.earlierParts(part)
	tx.dropDraft(part.ID)
	if err != nil {
		tx.Err = err
		return
	}
	upload := configUpload{Config: c.Config, Edits: append(edits, part.Edit)}
	var fits bool
	c.Config, fits = c.Config.applyEdits(tx.State.Config, upload.Edits)
	if !fits || part.Number != len(edits) {
		tx.Err = entry.Errorf(entry.CodeInvalid,
			"the configuration was not applied. "+
				"The uploaded change is incomplete or does not match the stored configuration (version %d). "+
				"Apply it again",
			part.BaseVersion)
		return
	}
	tx.Entry.Cmd = c // If the change is refused, the event describes the complete configuration.
	tx.replaceConfig(c, upload)
	if tx.Err == nil {
		oldestKept := max(0, len(receipts)-maxReceipts+1)
		tx.State.changes.Applied = append(slices.Clone(receipts[oldestKept:]), configReceipt{part.ID, tx.ID})
	}
}

// dropDraft removes the uploaded parts of a change, without modifying the slice that earlier states
// share.
func (tx *applier) dropDraft(id string) {
	tx.State.changes.Drafts = slices.DeleteFunc(slices.Clone(tx.State.changes.Drafts), func(d configDraft) bool {
		return d.ID == id
	})
}

// dropAbandonedDrafts removes the parts of changes that will never be finished. It runs after every
// entry, and before is the state before that entry. A new configuration version or a restore
// invalidates all drafts. Otherwise the oldest draft is dropped if it has timed out.
func (tx *applier) dropAbandonedDrafts(before *State) {
	if tx.State.ConfigVersion != before.ConfigVersion || tx.State.Incarnation != before.Incarnation {
		tx.State.changes.Drafts = nil
	}
	if d := tx.State.changes.Drafts; len(d) > 0 && tx.State.Now.Sub(d[0].At) > draftTimeout {
		tx.dropDraft(d[0].ID)
	}
}
