package witness_test

import (
	"context"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/json"
	"flag"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"quorate/witness"
	"quorate/witness/sim"
)

// FuzzHostileEntries applies entries that are well formed and hostile to the
// states of the scenarios: real ones with other values in some fields, and any
// kind filled with values that the same field had somewhere. It knows no command
// by name, so that new kinds and fields are tried as soon as they exist.
func FuzzHostileEntries(f *testing.F) {
	p := newPlots(f)
	for i := range uint64(50) {
		f.Add(noise(i))
	}
	f.Fuzz(func(t *testing.T, data []byte) { p.play(t, data) })
}

var hostileSeeds = flag.Uint64("hostile", 300, "how many seeds TestHostileEntries plays; -seed plays one")

// TestHostileEntries is the same without a fuzzer's instruments, and so a hundred
// times faster.
func TestHostileEntries(t *testing.T) {
	p := newPlots(t)
	first, last := uint64(1), *hostileSeeds
	if *seedFlag != 0 {
		first, last = *seedFlag, *seedFlag
	}
	for seed := first; seed <= last; seed++ {
		if p.play(t, noise(seed)); t.Failed() {
			t.Fatalf("replay: go test ./witness -run TestHostileEntries -args -seed %d", seed)
		}
	}
}

func noise(seed uint64) []byte {
	rng := rand.New(rand.NewPCG(seed, 2))
	data := make([]byte, 400)
	for i := range data {
		data[i] = byte(rng.Uint32())
	}
	return data
}

// plots are the scenarios: their entries, the state before each, and their words.
type plots struct {
	logs   [][]witness.Entry
	states [][]*witness.State
	words  vocabulary
}

func newPlots(t testing.TB) *plots {
	p := &plots{logs: append(scenarioLogs(t), orders()), words: vocabulary{}}
	for _, log := range p.logs {
		s, _, _ := witness.New().Apply(witness.Entry{Cmd: witness.Bootstrap{ClusterID: 1, Level: witness.Level}})
		states := []*witness.State{s}
		for _, e := range log {
			p.words.learn("", reflect.ValueOf(e.Cmd))
			s, _, _ = s.Apply(e)
			states = append(states, s)
		}
		p.states = append(p.states, states)
	}
	return p
}

// orders is a log of what people and witnesses say of themselves, which the scenarios
// do not have.
func orders() []witness.Entry {
	hash := strings.Repeat("a", 64)
	grant := []witness.Grant{{Role: "admin"}, {Role: "fencer", Cluster: "pg", As: "h1"}}
	bmc := []witness.FenceStep{{Level: 1, Device: "bmc"}}
	public := base64.StdEncoding.EncodeToString(make([]byte, ed25519.PublicKeySize))
	var log []witness.Entry
	for i, cmd := range []witness.Command{
		witness.Configure{Config: witness.Config{
			Sites: []witness.Site{{Name: "north"}}, Devices: []witness.Device{{Name: "bmc", Driver: "redfish", Settings: map[string]string{"password": "x"}}}, Tiers: []witness.Tier{{Name: "gold", Approval: witness.ApprovalTwoPerson}},
			Hosts:      []witness.Host{{Name: "h1", Addresses: []string{"10.0.0.1"}, Fence: bmc}, {Name: "h2", Addresses: []string{"10.0.0.2"}, Fence: bmc}},
			Clusters:   []witness.ClusterSpec{{Name: "pg", Kind: witness.KindPatroni, Tier: "gold", Zone: "example.org", Members: []witness.MemberSpec{{Name: "pg1", Host: "h1"}, {Name: "pg2", Host: "h2"}}}},
			Zones:      []witness.ZoneSpec{{Name: "example.org", NS: []witness.NameServer{{Name: "ns1", Address: "10.0.0.9"}}}},
			Pools:      []witness.PoolSpec{{Name: "web", Zone: "example.org", Check: witness.CheckSpec{Port: 80}, Targets: []witness.TargetSpec{{Name: "a", Host: "h1"}, {Name: "b", Addresses: []string{"10.0.0.8"}}}}},
			Collectors: []witness.Collector{{Name: "siem", Address: "10.0.0.7:6514"}},
		}, By: "anna"},
		witness.SetPrincipal{Principal: witness.Principal{Name: "anna", Kind: witness.Person, Roles: grant}, By: "w1"},
		witness.SetPrincipal{Principal: witness.Principal{Name: "bot", Kind: witness.Program, Owner: "anna", Roles: grant, Logins: []string{"b"}, Certificates: []string{"c"}}, By: "anna"},
		witness.AddToken{Principal: "bot", Token: witness.Token{ID: "t1", Hash: hash, Roles: grant, By: "anna"}},
		witness.SetGlass{Codes: []witness.GlassCode{{ID: "g1", Hash: hash}, {ID: "g2", Hash: hash}}, By: "anna"},
		witness.UseGlass{ID: "g1", Token: witness.Token{ID: "t2", Hash: hash, Expires: 9, By: "anna"}, By: "anna", Reason: "x", Witness: "w1"},
		witness.RequestCmd{Request: witness.Request{Kind: witness.RequestConfirmOff, Host: "h1", By: "anna", Reason: "x", Principal: "anna", For: "bob"}},
		witness.Approve{Request: 7, By: "bot", Reason: "x", Principal: "break-glass"},
		witness.AccessReport{Witness: "w1", Boot: 1, Number: 1, Logins: []witness.AccessLogin{{Principal: "bot", Token: "t1"}}, Refused: []witness.AccessRefusal{{Kind: witness.RefusedLogin, Count: 3}}},
		witness.NodeKey{Node: "w1", Public: "key"},
		witness.DataKey{Version: 1, Boxes: []witness.SealedBox{{Node: "w1", Box: "box"}}, By: "w1"},
		witness.Authority{Cert: "PEM", Key: witness.SealedPrefix + "1:a"},
		witness.Invite{Hash: hash, TTL: time.Hour, By: "anna"},
		witness.Enrol{Hash: hash, Name: "w2", Peer: "w2:1", Key: "k"},
		witness.Enrolled{Name: "w2"},
		witness.Certificate{Serial: "1", Kind: "witness", Name: "w1", Until: 9},
		witness.MemberCmd{Op: witness.MemberAdd, Name: "w2"},
		witness.MemberCmd{Op: witness.MemberRemove, Name: "w2"},
		witness.SignKey{Node: "w1", Public: public},
		witness.PoolOrder{Pool: "web", Target: "a", State: witness.ForceDown, By: "anna", Reason: "x"},
		witness.Observe{Witness: "w1", Items: []witness.Observation{{Kind: witness.SignalCheck, Pool: "web", Target: "b", Down: true}}},
		witness.PoolVerdict{Pool: "web", Parent: 21, Up: []string{"b"}, Chosen: []string{"b"}},
		witness.AddZoneKey{Key: witness.ZoneKey{Zone: "example.org.", ID: "1", Private: witness.SealedPrefix + "1:a", DS: "x"}},
		witness.WriteRecords{Written: witness.Written{Zone: "example.org.", Key: "k", Records: "x A 10.0.0.1"}, Others: []witness.Written{{Key: "l", Records: "y A 10.0.0.2"}}, Base: 23, By: "key"},
		witness.PrepareCluster{Cluster: "pg", State: witness.ForcePrepare, For: time.Second, By: "anna", Reason: "x"},
		witness.Forwarded{Collector: "siem", Seq: 9, Stage: witness.ForwardStalled, Text: "x"},
		witness.CloseCluster{Cluster: "pg", By: "anna"},
		witness.MachineSettings{Node: "w1", Step: "returned", Change: "vlan 2 instead of 1", By: "anna", Reason: "x"},
		witness.MachineVersion{Node: "w1", Step: witness.VersionReturned, Version: "2", Before: "1", By: "anna", Key: "k", Reason: "x"},
	} {
		log = append(log, witness.Entry{Index: uint64(i + 1), Term: 1, Stamp: witness.Stamp{Time: time.Duration(i) * time.Second}, Cmd: cmd})
	}
	return log
}

// play lets hostile entries follow somewhere in a scenario.
func (p *plots) play(t *testing.T, data []byte) {
	t.Helper()
	h := &hostile{data: data, words: p.words}
	plot := h.pick(len(p.logs))
	s := p.states[plot][h.pick(len(p.states[plot]))]
	if sum := crc32.ChecksumIEEE(data); sum%8 == 0 {
		harm(t, s, uint64(sum))
	}
	other := restored(t, s)
	for i := 0; i < 12 && len(h.data) > 0; i++ {
		raw, err := witness.EncodeCommand(h.command(p.logs[plot]), witness.Stamp{Time: s.Now + time.Duration(h.pick(9))*5*time.Second, Wall: s.Wall})
		if err != nil {
			continue // it cannot get into a log
		}
		cmd, stamp, err := witness.DecodeCommand(raw)
		if err != nil {
			continue
		}
		e := witness.Entry{Index: s.Index + 1, Term: max(s.Term, 1), Stamp: stamp, Cmd: cmd}
		next := apply(t, s, e, raw)
		for _, v := range witness.Violations(s, next) {
			t.Fatalf("invariant broken: %s\n%s", v, raw)
		}
		if other = apply(t, other, e, raw); other.Digest() != next.Digest() {
			t.Fatalf("a witness that was restored before it has another digest\n%s", raw)
		}
		s = next
		judgeAll(s)
	}
	if s.Hash() != other.Hash() {
		t.Fatal("a witness that was restored ends in another state")
	}
}

// harm lets the owner of a cluster do its worst to the others, for longer than any budget lasts.
func harm(t *testing.T, s *witness.State, seed uint64) {
	t.Helper()
	all := s.Config.Clusters
	if len(all) == 0 {
		return
	}
	rng := rand.New(rand.NewPCG(seed, 3))
	h := &sim.Harm{Cluster: all[rng.IntN(len(all))].Name, Rand: rng, Since: s.Now}
	for range 2500 {
		cmd := h.Next(s)
		next := apply(t, s, witness.Entry{Index: s.Index + 1, Term: s.Term, Cmd: cmd}, nil)
		if fault := strings.Join(witness.Violations(s, next), "; ") + h.Check(s, next, cmd); fault != "" {
			t.Error(fault)
			return
		}
		s = next
	}
	judgeAll(s)
}

// apply names the entry that panics.
func apply(t *testing.T, s *witness.State, e witness.Entry, raw []byte) *witness.State {
	t.Helper()
	defer func() {
		if p := recover(); p != nil {
			t.Errorf("this entry would stop every witness: %v\n%s", p, raw)
			panic(p)
		}
	}()
	next, _, _ := s.Apply(e)
	return next
}

// vocabulary has the values that fields of a name had in the scenarios.
type vocabulary map[string][]reflect.Value

const maxWords = 200

func (w vocabulary) learn(name string, v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			w.learn(v.Type().Field(i).Name, v.Field(i))
		}
	case reflect.Pointer:
		if !v.IsNil() {
			w.learn(name, v.Elem())
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			w.add(name, v)
			return
		}
		for i := range v.Len() {
			w.learn(name, v.Index(i))
		}
	case reflect.Map:
		for it := v.MapRange(); it.Next(); {
			w.learn(name+".key", it.Key())
			w.learn(name+".value", it.Value())
		}
	default:
		w.add(name, v)
	}
}

func (w vocabulary) add(name string, v reflect.Value) {
	for _, old := range w[name] {
		if old.Type() == v.Type() && reflect.DeepEqual(old.Interface(), v.Interface()) {
			return
		}
	}
	if len(w[name]) < maxWords {
		w[name] = append(w[name], v)
	}
}

// hostile makes commands from the fuzzer's bytes.
type hostile struct {
	data  []byte
	words vocabulary
	keep  int // of 8 leaves so many stay as they are
}

// pick returns a number below n; 0 when the bytes are used up.
func (h *hostile) pick(n int) int {
	if len(h.data) == 0 || n < 2 {
		return 0
	}
	b := int(h.data[0])
	h.data = h.data[1:]
	if n > 256 && len(h.data) > 0 {
		b = b<<8 | int(h.data[0])
		h.data = h.data[1:]
	}
	return b % n
}

// command returns a command that may be in somebody's name.
func (h *hostile) command(log []witness.Entry) witness.Command {
	c := h.plain(log)
	if h.pick(4) != 1 {
		return c
	}
	who := &witness.Attribution{Principal: "anna", By: "Ann\xff\nLee", Reason: "} because", Ticket: "4711"}
	return witness.Attribute(witness.WithAttribution(context.Background(), who), witness.Level, c)
}

func (h *hostile) plain(log []witness.Entry) witness.Command {
	kinds := slices.DeleteFunc(witness.CommandNames(), func(k string) bool { return k == witness.Kind(witness.Attributed{}) })
	raw := fmt.Appendf(nil, `{"k":%q,"c":{}}`, kinds[h.pick(len(kinds))])
	h.keep = 0
	if h.pick(4) > 0 {
		raw, _ = witness.EncodeCommand(log[h.pick(len(log))].Cmd, witness.Stamp{}) // it came out of a log
		h.keep = 5 + h.pick(3)
	}
	cmd, _, err := witness.DecodeCommand(raw)
	if err != nil {
		panic(err)
	}
	v := reflect.New(reflect.TypeOf(cmd)).Elem()
	v.Set(reflect.ValueOf(cmd))
	h.fill("", v)
	switch c := v.Interface().(type) {
	case witness.LevelCmd: // an unknown level stops a witness, and shall
		c.Level = min(c.Level, witness.Level)
		return c
	case witness.Bootstrap:
		c.Level = min(c.Level, witness.Level)
		return c
	case witness.Reborn:
		c.Level = min(c.Level, witness.Level)
		return c
	}
	return v.Interface().(witness.Command)
}

func (h *hostile) fill(name string, v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() {
				h.fill(v.Type().Field(i).Name, v.Field(i))
			}
		}
		return
	case reflect.Pointer:
		if v.IsNil() && h.keep == 0 && h.pick(3) == 0 {
			v.Set(reflect.New(v.Type().Elem()))
		}
		if !v.IsNil() {
			h.fill(name, v.Elem())
		}
		return
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			break
		}
		h.resize(v)
		for i := range v.Len() {
			h.fill(name, v.Index(i))
		}
		return
	case reflect.Map:
		if h.pick(8) < h.keep || v.Type().Key().Kind() != reflect.String {
			return
		}
		v.Set(reflect.MakeMap(v.Type()))
		for range h.pick(3) {
			key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
			h.leaf(name+".key", key)
			h.leaf(name+".value", value)
			v.SetMapIndex(key, value)
		}
		return
	}
	if h.pick(8) >= h.keep {
		h.leaf(name, v)
	}
}

// resize drops, doubles or adds elements.
func (h *hostile) resize(v reflect.Value) {
	n := v.Len()
	switch {
	case h.keep == 0:
		v.Set(reflect.MakeSlice(v.Type(), h.pick(4), 4))
	case n > 0 && h.pick(16) == 0:
		v.Set(v.Slice(0, n-1))
	case n > 0 && h.pick(16) == 0:
		v.Set(reflect.Append(v, v.Index(h.pick(n))))
	}
}

var numbers = []int64{0, 1, 2, 3, -1, 255, 65536, 1 << 31, 1<<63 - 1, -1 << 63}

func (h *hostile) leaf(name string, v reflect.Value) {
	if words := h.words[name]; len(words) > 0 && h.pick(8) > 0 {
		if w := words[h.pick(len(words))]; w.Type() == v.Type() {
			v.Set(w)
			return
		}
	}
	number := numbers[h.pick(len(numbers))]
	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(number%2 != 0)
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		v.SetInt(number)
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		v.SetUint(uint64(number))
	case reflect.String:
		v.SetString([]string{"", "x", "w1", "\xff", "/", "a.b"}[h.pick(6)])
	case reflect.Slice:
		if v.Type() == reflect.TypeFor[json.RawMessage]() {
			v.SetBytes([]byte([]string{"null", `{}`, `[1]`}[h.pick(3)]))
			return
		}
		v.SetBytes([]byte([]string{"", "\x00", "/service/", "\xff"}[h.pick(4)]))
	}
}

// A hostile entry finds more when what was before it was taken.
func TestOrdersAreTaken(t *testing.T) {
	s, _, _ := witness.New().Apply(witness.Entry{Cmd: witness.Bootstrap{ClusterID: 1, Level: witness.Level}})
	for _, e := range orders() {
		next, res, _ := s.Apply(e)
		if res.Err != nil {
			t.Errorf("%d %s: %v", e.Index, witness.Kind(e.Cmd), res.Err)
		}
		s = next
	}
}
