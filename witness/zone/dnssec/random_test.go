package dnssec

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/zone"
)

// hourlySnapshot is what resolvers can learn about a zone and its parent within one hour.
type hourlySnapshot struct {
	served                 bool
	keys, keysBy, recordBy []string
	parents                [2][]string // parents holds the DS records of each server of the parent zone.
}

// keyModel simulates a zone, its parent zone, and random actions by the operators of both. Keys are
// only names and nothing is signed, because the test checks the order of events.
type keyModel struct {
	*rand.Rand
	t              *testing.T
	s              *witness.State
	now            entry.Time
	keysCreated    int
	parentReadsCDS bool
	parents        [2][]string
	history        []hourlySnapshot
	actions        []string // actions is the history for failure messages.
	isConfigured   bool
	backup         *witness.State
	backupTime     entry.Time
}

const (
	modelTTL        = 48 * time.Hour // modelTTL is the TTL of the zone's records.
	modelCacheHours = int(modelTTL / time.Hour)
	modelDSHours    = 24
)

// apply applies a command at the model's time and reports whether it was accepted.
func (k *keyModel) apply(c entry.Command) bool {
	next, res, _ := k.s.Apply(entry.Entry{Index: k.s.Index + 1, Term: 1, Stamp: entry.Stamp{Time: k.now}, Cmd: c})
	k.s = next
	return res.Err == nil
}

// configureZone adds the zone to the configuration or removes it.
func (k *keyModel) configureZone(declared bool) {
	var cfg witness.Config
	if k.isConfigured = declared; declared {
		cfg.Zones = []zone.ZoneSpec{{Name: "a.test", NS: []zone.NameServer{{Name: "ns", Address: "127.0.0.1"}}}}
	}
	k.apply(witness.Configure{Config: cfg})
}

// applyRandomAction applies an action that an operator could take at any time.
func (k *keyModel) applyRandomAction() {
	keys := k.s.ZoneKeys()
	move := func(stage string) {
		if len(keys) > 0 {
			k.apply(zone.AdvanceZoneKey{
				Zone:  "a.test.",
				ID:    keys[k.IntN(len(keys))].ID,
				Stage: stage,
				DSTTL: modelTTL,
				By:    "anna",
			})
		}
	}
	what := []string{"key", "zsk", "remove", "keep", "undeclare", "wait"}[k.IntN(6)]
	switch what {
	case "key", "zsk":
		k.keysCreated++
		id := fmt.Sprint(k.keysCreated)
		k.apply(zone.AddZoneKey{
			MaxCacheTTL: modelTTL,
			By:          "anna",
			Key: zone.ZoneKey{
				Zone:    "a.test.",
				ID:      id,
				ZSK:     what == "zsk",
				DS:      id,
				Private: entry.SealedPrefix + "0:" + id,
			},
		})
	case "remove":
		if k.isConfigured { // Without the zone, this command would delete the orphaned keys.
			move(zone.KeyEnding)
		}
	case "keep":
		move(zone.KeyIncoming)
	case "undeclare":
		k.configureZone(false) // An operator removes the zone by mistake.
	}
	k.actions = append(k.actions, fmt.Sprintf("%s: %s", k.now, what))
}

// backUpOrRestore restores the last backup if it has all key-signing keys that the parent zone may
// know. Otherwise it takes a new backup, because a restore would lose those keys.
func (k *keyModel) backUpOrRestore() {
	named := func(s *witness.State) (out []string) {
		for _, key := range s.ZoneKeys() {
			if !key.ZSK {
				out = append(out, key.ID)
			}
		}
		return out
	}
	hasZoneInBoth := k.backup != nil && k.isConfigured && len(k.backup.Config.Zones) != 0
	if !hasZoneInBoth || !slices.Equal(named(k.backup), named(k.s)) {
		k.backup, k.backupTime = k.s, k.now
		return
	}
	k.s, k.now = k.backup, k.backupTime
	k.apply(witness.Restore{
		ClusterID:    k.s.ClusterID + 1,
		FeatureLevel: entry.MaxFeatureLevel,
		Source:       "a backup",
		Node:         "w9",
		PublicKey:    "key",
	})
	k.actions = append(k.actions, fmt.Sprintf("restored to %s in hour %d", k.now, len(k.history)))
	// Signatures of lost zone-signing keys cannot be validated again, so they are not checked.
	for i := range k.history {
		k.history[i].recordBy = k.history[i].keysBy
	}
	k.backup = nil
}

// runLeaderSteps applies the key steps that are due by time or by the parent zone's DS records.
func (k *keyModel) runLeaderSteps() {
	for _, step := range k.s.DueZoneKeySteps(k.now) {
		k.apply(step)
	}
	for _, key := range k.s.ZoneKeys() {
		next := ""
		switch names := func(ds []string) bool { return slices.Contains(ds, key.ID) }; {
		case key.OrphanedAt != 0:
		case key.Stage == zone.KeyReady && names(k.parents[0]) && names(k.parents[1]):
			next = zone.KeyActive
		case key.Stage == zone.KeyEnding && len(k.parents[0])+len(k.parents[1]) == 0:
			next = zone.KeyLeaving
		}
		if next != "" {
			k.apply(zone.AdvanceZoneKey{Zone: key.Zone, ID: key.ID, Stage: next, DSTTL: modelTTL, By: "w1"})
		}
	}
}

// recordHour records what the zone serves in this hour, and lets the parent zone update its DS
// records at random.
func (k *keyModel) recordHour() {
	signing := must.Get((&KeyManager{Sealer: plaintextSealer{}}).SigningKeys(k.s, "a.test."))(k.t)
	h := hourlySnapshot{served: k.isConfigured, parents: k.parents}
	var cds []string
	ending := false
	for _, key := range signing {
		h.keys = append(h.keys, key.Private)
		if key.SEP && !key.PublishOnly {
			h.keysBy = append(h.keysBy, key.Private)
		} else if !key.PublishOnly {
			h.recordBy = append(h.recordBy, key.Private)
		}
		ending = ending || key.DeleteDS
		isSigningKSK := key.SEP && !key.PublishOnly
		if isSigningKSK && !key.OmitCDS && !key.DeleteDS {
			cds = append(cds, key.Private)
		}
	}
	if len(h.recordBy) == 0 {
		h.recordBy = h.keysBy
	}
	k.history = append(k.history, h)
	if !k.parentReadsCDS {
		cds = nil
		for _, key := range k.s.ZoneKeys() { // Operators copy the keys that `dns key list` shows as ready.
			if key.Stage == zone.KeyReady {
				cds = append(cds, key.ID)
			}
		}
	}
	if k.isConfigured && (len(cds) > 0 || ending) {
		for i := range k.parents { // The servers are updated independently.
			if k.IntN(10) == 0 {
				k.parents[i] = cds
			}
		}
	}
}

// checkValidation fails the test unless a resolver can validate every combination of DS records,
// keys and records that it may have cached.
func (k *keyModel) checkValidation(seed uint64) {
	now := len(k.history) - 1
	fail := func(format string, args ...any) {
		k.t.Helper()
		k.t.Fatalf("seed %d, hour %d: %s\n%v\n%+v", seed, now, fmt.Sprintf(format, args...), k.actions, k.s.ZoneKeys())
	}
	common := func(a, b []string) bool {
		return slices.ContainsFunc(a, func(x string) bool { return slices.Contains(b, x) })
	}
	secure := -1
	for d := max(0, now-modelDSHours); d <= now; d++ {
		for _, ds := range k.history[d].parents {
			if len(ds) == 0 {
				continue
			}
			secure = d
			for i := max(0, now-1); i <= now; i++ {
				if h := k.history[i]; h.served && !common(ds, h.keysBy) {
					fail("the parent zone named %v in hour %d, the keys of hour %d are signed by %v",
						ds, d, i, h.keysBy)
				}
			}
		}
	}
	for r := max(0, now-modelCacheHours+1); r <= now && secure >= 0; r++ {
		for i := max(0, now-1); i <= now; i++ {
			if h := k.history[i]; h.served && k.history[r].served && !common(k.history[r].recordBy, h.keys) {
				fail("records of hour %d are signed by %v, the keys of hour %d are %v, "+
					"and the parent zone named one in hour %d", r, k.history[r].recordBy, i, h.keys, secure)
			}
		}
	}
}

// No sequence of operator actions makes a resolver reject an answer, whatever the resolver has
// cached.
func TestZoneKeysAtRandom(t *testing.T) {
	for seed := range uint64(200) {
		k := &keyModel{Rand: rand.New(rand.NewPCG(seed, 0)), t: t, s: witness.New(), parentReadsCDS: seed%2 == 0}
		k.apply(entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel})
		k.configureZone(true)
		busy := 5 + k.IntN(100)
		for range 1500 {
			switch {
			case !k.isConfigured && k.IntN(20) == 0:
				k.configureZone(true)
			case k.IntN(busy) == 0:
				k.applyRandomAction()
			case k.IntN(100) == 0:
				k.backUpOrRestore()
			}
			k.runLeaderSteps()
			k.recordHour()
			k.checkValidation(seed)
			k.now = k.now.Add(time.Hour)
		}
	}
}
