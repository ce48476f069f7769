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

// hourOfKeys is what resolvers can learn of a zone and of its parent within one hour.
type hourOfKeys struct {
	served                 bool
	keys, keysBy, recordBy []string
	parents                [2][]string // DS records of each of its servers
}

// keyModel plays a zone, its parent and the people of both at random. Keys are names: what is tested is the order of
// events, and nothing is signed.
type keyModel struct {
	*rand.Rand
	t        *testing.T
	s        *witness.State
	now      entry.Time
	made     int
	cds      bool // the parent zone reads CDS records
	parents  [2][]string
	history  []hourOfKeys
	asked    []string // the last orders
	declared bool
	backup   *witness.State
	when     entry.Time // of the backup
}

const (
	modelTTL  = 48 * time.Hour // of records
	modelKeep = int(modelTTL / time.Hour)
	modelDS   = 24 // hours
)

func (k *keyModel) apply(c entry.Command) bool {
	next, res, _ := k.s.Apply(entry.Entry{Index: k.s.Index + 1, Term: 1, Stamp: entry.Stamp{Time: k.now}, Cmd: c})
	k.s = next
	return res.Err == nil
}

func (k *keyModel) configure(declared bool) {
	var cfg witness.Config
	if k.declared = declared; declared {
		cfg.Zones = []zone.ZoneSpec{{Name: "a.test", NS: []zone.NameServer{{Name: "ns", Address: "127.0.0.1"}}}}
	}
	k.apply(witness.Configure{Config: cfg})
}

// order is something that people do, at any time.
func (k *keyModel) order() {
	keys := k.s.ZoneKeys()
	move := func(stage string) {
		if len(keys) > 0 {
			k.apply(zone.AdvanceZoneKey{Zone: "a.test.", ID: keys[k.IntN(len(keys))].ID, Stage: stage, DSTTL: modelTTL, By: "anna"})
		}
	}
	what := []string{"key", "zsk", "remove", "keep", "undeclare", "wait"}[k.IntN(6)]
	switch what {
	case "key", "zsk":
		k.made++
		id := fmt.Sprint(k.made)
		k.apply(zone.AddZoneKey{MaxCacheTTL: modelTTL, By: "anna", Key: zone.ZoneKey{Zone: "a.test.", ID: id, ZSK: what == "zsk", DS: id, Private: entry.SealedPrefix + "0:" + id}})
	case "remove":
		if k.declared { // or it says that nobody needs the keys
			move(zone.KeyEnding)
		}
	case "keep":
		move(zone.KeyIncoming)
	case "undeclare":
		k.configure(false) // by mistake
	}
	k.asked = append(k.asked, fmt.Sprintf("%s: %s", k.now, what))
}

// restore begins a new life with a backup, if that has the keys that the parent zone may know of: others are lost.
func (k *keyModel) restore() {
	named := func(s *witness.State) (out []string) {
		for _, key := range s.ZoneKeys() {
			if !key.ZSK {
				out = append(out, key.ID)
			}
		}
		return out
	}
	if k.backup == nil || !k.declared || len(k.backup.Config.Zones) == 0 || !slices.Equal(named(k.backup), named(k.s)) {
		k.backup, k.when = k.s, k.now
		return
	}
	k.s, k.now = k.backup, k.when
	k.apply(witness.Restore{ClusterID: k.s.ClusterID + 1, Level: entry.MaxFeatureLevel, Source: "a backup", Node: "w9", PublicKey: "key"})
	k.asked = append(k.asked, fmt.Sprintf("restored to %s in hour %d", k.now, len(k.history)))
	for i := range k.history { // what lost zone signing keys have signed, nobody can validate again
		k.history[i].recordBy = k.history[i].keysBy
	}
	k.backup = nil
}

// lead does what the leader does.
func (k *keyModel) lead() {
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

// look writes down what is served in this hour, and lets the parent zone follow.
func (k *keyModel) look() {
	signing := must.Get((&KeyManager{Sealer: clearSeal{}}).SigningKeys(k.s, "a.test."))(k.t)
	h := hourOfKeys{served: k.declared, parents: k.parents}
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
		if key.SEP && !key.PublishOnly && !key.OmitCDS && !key.DeleteDS {
			cds = append(cds, key.Private)
		}
	}
	if len(h.recordBy) == 0 {
		h.recordBy = h.keysBy
	}
	k.history = append(k.history, h)
	if !k.cds {
		cds = nil
		for _, key := range k.s.ZoneKeys() { // what `dns key list` shows to people
			if key.Stage == zone.KeyReady {
				cds = append(cds, key.ID)
			}
		}
	}
	if k.declared && (len(cds) > 0 || ending) {
		for i := range k.parents { // one server after the other
			if k.IntN(10) == 0 {
				k.parents[i] = cds
			}
		}
	}
}

// check asks whether every resolver can validate, whatever it has kept.
func (k *keyModel) check(seed uint64) {
	now := len(k.history) - 1
	fail := func(format string, args ...any) {
		k.t.Helper()
		k.t.Fatalf("seed %d, hour %d: %s\n%v\n%+v", seed, now, fmt.Sprintf(format, args...), k.asked, k.s.ZoneKeys())
	}
	common := func(a, b []string) bool {
		return slices.ContainsFunc(a, func(x string) bool { return slices.Contains(b, x) })
	}
	secure := -1
	for d := max(0, now-modelDS); d <= now; d++ {
		for _, ds := range k.history[d].parents {
			if len(ds) == 0 {
				continue
			}
			secure = d
			for i := max(0, now-1); i <= now; i++ {
				if h := k.history[i]; h.served && !common(ds, h.keysBy) {
					fail("the parent zone named %v in hour %d, the keys of hour %d are signed by %v", ds, d, i, h.keysBy)
				}
			}
		}
	}
	for r := max(0, now-modelKeep+1); r <= now && secure >= 0; r++ {
		for i := max(0, now-1); i <= now; i++ {
			if h := k.history[i]; h.served && k.history[r].served && !common(k.history[r].recordBy, h.keys) {
				fail("records of hour %d are signed by %v, the keys of hour %d are %v, and the parent zone named one in hour %d", r, k.history[r].recordBy, i, h.keys, secure)
			}
		}
	}
}

// Whatever people order, and whenever: no resolver takes an answer for forged, with anything that it has kept.
func TestZoneKeysAtRandom(t *testing.T) {
	for seed := range uint64(200) {
		k := &keyModel{Rand: rand.New(rand.NewPCG(seed, 0)), t: t, s: witness.New(), cds: seed%2 == 0}
		k.apply(entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel})
		k.configure(true)
		busy := 5 + k.IntN(100)
		for range 1500 {
			switch {
			case !k.declared && k.IntN(20) == 0:
				k.configure(true)
			case k.IntN(busy) == 0:
				k.order()
			case k.IntN(100) == 0:
				k.restore()
			}
			k.lead()
			k.look()
			k.check(seed)
			k.now = k.now.Add(time.Hour)
		}
	}
}
