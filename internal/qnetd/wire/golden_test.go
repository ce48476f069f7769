package wire

import (
	"bytes"
	"reflect"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

// readGoldenVectors returns the encoded messages in testdata/golden.txt by name.
func readGoldenVectors(t testing.TB) map[string][]byte {
	t.Helper()
	out := map[string][]byte{}
	for line := range strings.Lines(string(must.ReadFile(t, "testdata/golden.txt"))) {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		name, digits, _ := strings.Cut(line, "\t")
		out[name] = decodeHex(t, digits)
	}
	return out
}

var ring = RingID{NodeID: 1, Seq: 9}

// goldenMessages has the decoded form of each golden vector.
var goldenMessages = map[string]Message{
	"PREINIT":       Preinit{Seq: 1, Cluster: "labcluster"},
	"PREINIT_REPLY": PreinitReply{Seq: 1, TLS: TLSUnsupported, CertRequired: true},
	"INIT": Init{
		Seq: 2, Messages: Types(), Options: Options(), NodeID: 1, Algorithm: AlgorithmFFSplit, HeartbeatMS: 8000,
		TieBreaker: TieBreaker{Mode: TieLowest}, Ring: ring,
	},
	"INIT_REPLY": InitReply{
		Seq: 2, Messages: Types(), Options: Options(), MaxRequest: MaxMessage, MaxReply: MaxMessage,
		Algorithms: []Algorithm{AlgorithmTest, AlgorithmFFSplit, Algorithm2NodeLMS, AlgorithmLMS},
	},
	"SET_OPTION":       SetOption{Seq: 3, KeepActive: new(true)},
	"SET_OPTION_REPLY": SetOptionReply{Seq: 3, KeepActive: new(true)},
	"NODE_LIST initial config": NodeList{
		Seq: 4, List: ListInitialConfig, Nodes: []NodeInfo{{NodeID: 1}, {NodeID: 2}},
	},
	"NODE_LIST membership": NodeList{
		Seq: 5, List: ListMembership, Ring: ring, Nodes: []NodeInfo{{NodeID: 1}, {NodeID: 2}},
	},
	"NODE_LIST quorum": NodeList{
		Seq: 6, List: ListQuorum, Quorate: true,
		Nodes: []NodeInfo{{NodeID: 2, State: NodeMember}, {NodeID: 1, State: NodeMember}},
	},
	"NODE_LIST_REPLY": NodeListReply{Seq: 4, List: ListInitialConfig, Ring: ring, Vote: AskLater},
	"VOTE_INFO":       VoteInfo{Seq: 1, Vote: ACK, Ring: ring},
	"VOTE_INFO_REPLY": VoteInfoReply{Seq: 1},
	"ECHO_REQUEST":    NewEchoRequest(1),
	"ECHO_REPLY":      NewEchoRequest(1).Reply(),
}

func TestGolden(t *testing.T) {
	vectors := readGoldenVectors(t)
	if len(vectors) != len(goldenMessages) {
		t.Errorf("%d vectors, %d meanings", len(vectors), len(goldenMessages))
	}
	for name, want := range goldenMessages {
		raw := vectors[name]
		got, err := NewReader(bytes.NewReader(raw), MaxMessage).ReadMessage()
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s decodes to\n%+v, %v, want\n%+v", name, got, err, want)
		}
		enc, err := Append(nil, want)
		if err != nil || !bytes.Equal(enc, raw) {
			t.Errorf("%s encodes to\n%x, %v, want\n%x", name, enc, err, raw)
		}
	}
}

// TestBodyLengths checks messages without a golden vector against the body lengths that were
// observed on the wire.
func TestBodyLengths(t *testing.T) {
	for _, c := range []struct {
		m    Message
		want int
	}{
		{NodeList{Seq: 5, List: ListMembership, Ring: ring, Nodes: []NodeInfo{{NodeID: 1}}}, 41},
		{
			NodeList{
				Seq:        5,
				List:       ListMembership,
				Ring:       ring,
				Nodes:      []NodeInfo{{NodeID: 1}},
				Heuristics: HeuristicsPass,
			},
			46,
		},
		{HeuristicsChange{Seq: 5, Heuristics: HeuristicsFail}, 13},
		{HeuristicsChangeReply{Seq: 5, Vote: NoChange, Ring: ring, Heuristics: HeuristicsFail}, 34},
		{StartTLS{Seq: 2}, 8},
	} {
		raw, err := Append(nil, c.m)
		if err != nil || len(raw)-HeaderSize != c.want {
			t.Errorf("%+v: %d bytes, %v, want %d", c.m, len(raw)-HeaderSize, err, c.want)
		}
	}
}

// TestEveryMessage encodes and decodes the messages that have no golden vector, including all
// optional fields.
func TestEveryMessage(t *testing.T) {
	all := []Message{
		StartTLS{Seq: 2},
		ServerError{Code: UnexpectedMessage},
		ServerError{Seq: new(uint32(7)), Code: InitRequired},
		SetOption{Seq: 1, HeartbeatMS: new(uint32(0)), KeepActive: new(false)},
		SetOptionReply{Seq: 1, HeartbeatMS: new(uint32(8000))},
		Init{
			Seq: 2, NodeID: 3, Algorithm: 77, HeartbeatMS: 1, TieBreaker: TieBreaker{Mode: TieNode, NodeID: 9},
			Ring: RingID{NodeID: 1 << 31, Seq: 1 << 63}, Hold: true,
		},
		InitReply{Code: DuplicateNodeID, Seq: 9},
		NodeList{
			Seq:           1,
			List:          ListChangedConfig,
			Ring:          ring,
			ConfigVersion: new(uint64(0)),
			Quorate:       true,
			Heuristics:    HeuristicsFail,
			Nodes: []NodeInfo{
				{NodeID: 1, DataCenterID: 4, State: NodeLeaving},
				{NodeID: 1},
				{NodeID: 2, State: NodeDead},
			},
		},
		NodeList{Seq: 1, List: ListMembership},
		NodeList{Seq: 1, List: ListQuorum},
		NodeListReply{Seq: 1, List: ListQuorum, Vote: NoChange},
		AskForVote{Seq: 3},
		AskForVoteReply{Seq: 3, Vote: NACK, Ring: ring},
		HeuristicsChange{Seq: 4, Heuristics: HeuristicsPass},
		HeuristicsChangeReply{Seq: 4, Vote: WaitForReply, Ring: ring, Heuristics: HeuristicsPass},
		EchoRequest{Body: []byte("\x00\x63\x00\x02hi")},
	}
	seen := map[Type]bool{}
	for _, m := range goldenMessages {
		seen[m.Type()] = true
	}
	for _, m := range all {
		seen[m.Type()] = true
		raw := must.Get(Append([]byte("before"), m))(t)
		if got, err := NewReader(bytes.NewReader(raw[len("before"):]), MaxMessage).ReadMessage(); err != nil ||
			!reflect.DeepEqual(got, m) {
			t.Errorf("%+v comes back as %+v, %v", m, got, err)
		}
	}
	for _, typ := range Types() {
		if !seen[typ] {
			t.Errorf("no test of %v", typ)
		}
	}
}
