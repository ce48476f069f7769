package witness

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/membership"
)

func putWithValueSize(size int) cluster.Txn {
	return cluster.Txn{
		Req: kv.TxnRequest{
			Success: []kv.Op{
				{Put: &kv.PutRequest{Key: []byte("/bench/0001"), Value: []byte(strings.Repeat("v", size))}},
			},
		},
	}
}

// sampleCommands returns commands of many shapes, including characters that JSON escapes.
func sampleCommands() []entry.Command {
	return []entry.Command{
		entry.Noop{},
		entry.Noop{Leaderless: 5},
		membership.ReachabilityChange{Unreachable: "w2", Since: 5, Alive: 2, Voters: 3},
		membership.ReachabilityChange{QuorumGap: &entry.QuorumGap{From: 5, To: 9}},
		cluster.WriteObservation{
			Witness: "w1",
			Cluster: "demo",
			Epoch:   3,
			Member:  "pg1",
			Started: true,
			After:   5,
			Before:  9,
		},
		entry.Bootstrap{},
		putWithValueSize(0), putWithValueSize(256),
		cluster.LeaseGrant{ID: 1, TTL: 2},
		cluster.LeaseRevoke{},
		cluster.LeaseExpire{},
		cluster.LeaseCheckpoint{},
		cluster.Compact{},
		Configure{},
		host.Observe{},
		cluster.RequestCmd{},
		cluster.DecisionCmd{},
		cluster.ActionResult{
			Action:   `a"b}<&>\u2028,"c":`,
			Reason:   "ü\x00\xff",
			Evidence: json.RawMessage(`{ "k" : "<}" , "c" : [ 1 ] }`),
		},
	}
}

var someStamp = entry.Stamp{Time: 12345, Wall: -7}

func mustEncode(t testing.TB, c entry.Command) []byte {
	raw, err := EncodeCommand(c, someStamp)
	if err != nil {
		t.Fatal(err)
	}
	return raw
}

// TestEncodeCommandIsAnEnvelope checks that EncodeCommand writes exactly the JSON of an envelope,
// because witnesses of all versions share one Raft log.
func TestEncodeCommandIsAnEnvelope(t *testing.T) {
	for _, c := range sampleCommands() {
		cmd, _ := json.Marshal(c) // An error here would also make mustEncode fail.
		want, _ := json.Marshal(envelope{Kind: c.CommandName(), Stamp: &someStamp, Cmd: cmd})
		if got := mustEncode(t, c); string(got) != string(want) {
			t.Errorf("got  %s\nwant %s", got, want)
		} else if _, _, ok := decodeCanonical(got); !ok {
			t.Errorf("the short way does not read %s", got)
		}
	}
}

// FuzzDecodeBothWays checks that decodeEnvelope gives the same result for every input that the fast
// path, decodeCanonical, accepts.
func FuzzDecodeBothWays(f *testing.F) {
	for _, c := range sampleCommands() {
		f.Add(mustEncode(f, c))
	}
	for _, odd := range []string{
		`{"k":"touch","s":{"t":1,"w":2},"c":{},"k":"compact"}`,
		`{"k":"touch","s":{"t":1,"w":2},"c":{},"c":{"x":{}}}`,
		`{"k":"touch","s":{"t":1,"w":2,"x":{}},"c":{}}`,
		`{"k":"touch","s":{"t":1,"w":2},"c": {} }`,
		`{"k":"touch","s":{"t":1,"T":3,"w":2},"c":null}`,
		`{"k":"touch","s":null,"c":{}}`,
		`{"k":"touch","s":{"t":1},"C":{},"c":{}}`,
		`{"k":"lease-grant","s":{"t":1,"w":2},"c":{"id":1},"s":{"t":9}}`,
	} {
		f.Add([]byte(odd))
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		c, s, ok := decodeCanonical(raw)
		if !ok {
			return
		}
		c2, s2, err := decodeEnvelope(raw)
		if err != nil || s != s2 || !reflect.DeepEqual(c, c2) {
			t.Errorf("%q\nshort %#v %v\nlong  %#v %v %v", raw, c, s, c2, s2, err)
		}
	})
}

func BenchmarkDecodeCommand(b *testing.B) {
	raw := mustEncode(b, putWithValueSize(256))
	for name, decode := range map[string]func([]byte) (entry.Command, entry.Stamp, error){
		"plain": DecodeCommand,
		"any":   decodeEnvelope,
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				if _, _, err := decode(raw); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

func BenchmarkEncodeCommand(b *testing.B) {
	c := entry.Command(putWithValueSize(256))
	for b.Loop() {
		mustEncode(b, c)
	}
}
