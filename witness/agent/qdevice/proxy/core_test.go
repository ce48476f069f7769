package proxy

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/qnetd/wire"
)

// TestHeartbeat checks that twice the announced interval, which the witnesses wait out, covers a
// proxy that stops right after it has replied to qdevice at the very end of its lease.
func TestHeartbeat(t *testing.T) {
	for local := minHeartbeat; local <= maxHeartbeat; local += 250 * time.Millisecond {
		for _, lease := range []time.Duration{MinLease, DefaultLease, MaxLease} {
			announced := UpstreamHeartbeat(local, lease)
			// The last reply is sent echoDelay after the request, and qdevice gives up two
			// intervals after the request. Before its first request, qdevice gives up two intervals
			// after its INIT_REPLY.
			hold := max(lease+2*local-echoDelay(local), 2*local+maxInitialConfirmationAge)
			if 2*announced < hold+safetyMargin/2 || announced < local {
				t.Errorf("heartbeat %v, lease %v: %v is announced, but a vote may be held for %v",
					local, lease, announced, hold)
			}
			if left := local - echoDelay(local); left < time.Second && local > time.Second {
				t.Errorf("heartbeat %v: qdevice is answered %v before it gives up", local, left)
			}
		}
	}
	if got := UpstreamHeartbeat(8*time.Second, DefaultLease); got != 9500*time.Millisecond {
		t.Errorf("with corosync's default %v is announced", got)
	}
}

// TestSession checks that votes, their replies and echo replies are delivered in a session without
// failures.
func TestSession(t *testing.T) {
	r := newFixture(t, 3)
	id := r.startSession(true)
	r.runIdle(id, 3*time.Second)
	request := wire.NewEchoRequest(1)
	r.receiveLocal(request)
	for r.now < 3*time.Second+echoDelay(8*time.Second)-time.Second {
		r.runIdle(id, 500*time.Millisecond)
	}
	r.receiveUpstream(id, wire.VoteInfo{Seq: 7, Vote: wire.ACK, Ring: ring1})
	got := r.sentLocal()
	if len(got) != 1 || got[0] != (wire.VoteInfo{Seq: 1, Vote: wire.ACK, Ring: ring1}) {
		t.Fatalf("an ACK is passed on as %+v", got)
	}
	r.receiveLocal(wire.VoteInfoReply{Seq: 1})
	if got := r.sentUpstream(id); !slices.Contains(got, wire.Message(wire.VoteInfoReply{Seq: 7})) {
		t.Errorf("the answer is passed on as %+v", got)
	}
	var answered bool
	for range 8 {
		r.advanceTime(500 * time.Millisecond)
		for _, m := range r.sentLocal() {
			if e, is := m.(wire.EchoReply); is && string(e.Body) == string(request.Body) {
				answered = true
			}
		}
		r.answerEchoes(id)
	}
	if !answered {
		t.Error("the echo request is not answered")
	}
}

// TestTakeOver checks that the session moves to another witness after a failure, without qdevice
// noticing.
func TestTakeOver(t *testing.T) {
	for _, how := range []string{"refused", "black-holed"} {
		t.Run(how, func(t *testing.T) {
			r := newFixture(t, 3)
			first := r.startSession(true)
			r.runIdle(first, 20*time.Second/3)
			r.receiveUpstream(first, wire.VoteInfo{Seq: 1, Vote: wire.ACK, Ring: ring1})
			r.receiveLocal(wire.VoteInfoReply{Seq: 1})
			// The first witness never answers this membership.
			r.receiveLocal(wire.NodeList{
				Seq:   7,
				List:  wire.ListMembership,
				Ring:  ring2,
				Nodes: []wire.NodeInfo{{NodeID: 1}},
			})
			if how == "refused" {
				r.step(UpstreamClosed{first, "reset"})
			} else {
				r.advanceTime(3 * time.Second) // The witness answers nothing.
			}
			dialled := r.dialedLinks()
			second, ok := dialled[1]
			if !ok || r.closeCause() != "" {
				t.Fatalf("dialled %v, closed %q", dialled, r.closeCause())
			}
			r.step(UpstreamReady{second})
			init := findInit(t, r.sentUpstream(second))
			if !init.Hold || init.HeartbeatMS != 9500 || init.Ring != ring2 {
				t.Errorf("INIT to the second: %+v", init)
			}
			if how == "black-holed" {
				// The old witness responds again. Its ACK is ignored, but its NACK is forwarded.
				r.receiveUpstream(first, wire.VoteInfo{Seq: 9, Vote: wire.ACK, Ring: ring2})
				if got := r.sentLocal(); len(got) != 0 {
					t.Errorf("an ACK of a witness that was left: %+v", got)
				}
				r.receiveUpstream(first, wire.VoteInfo{Seq: 10, Vote: wire.NACK, Ring: ring1})
				if got := r.sentLocal(); len(got) != 1 ||
					got[0] != (wire.VoteInfo{Seq: 2, Vote: wire.NACK, Ring: ring1}) {
					t.Errorf("a NACK of a witness that was left: %+v", got)
				}
				r.receiveLocal(wire.VoteInfoReply{Seq: 2})
				if got := r.sentUpstream(first); len(got) != 1 || got[0] != (wire.VoteInfoReply{Seq: 10}) {
					t.Errorf("its answer: %+v", got)
				}
			}
			r.receiveUpstream(second, newInitReply(init.Seq, true))
			r.checkReplay(second)
			r.runIdle(second, 10*time.Second)
			if r.c.Done() {
				t.Error("the session has ended")
			}
		})
	}
}

// checkReplay checks the messages that are replayed to a new witness, answers them, and checks
// which of the replies reach qdevice.
func (r *fixture) checkReplay(id int) {
	r.t.Helper()
	for _, m := range r.sentUpstream(id) {
		if e, is := m.(wire.EchoRequest); is {
			defer r.receiveUpstream(id, e.Reply())
		}
	}
	replayed := slices.DeleteFunc(r.sentUpstream(id), func(m wire.Message) bool {
		return m.Type() == wire.TypeEchoRequest
	})
	var kinds []string
	for _, m := range replayed {
		kind := m.Type().String()
		if list, is := m.(wire.NodeList); is {
			kind += " " + list.List.String()
		}
		kinds = append(kinds, kind)
	}
	want := "SET_OPTION, NODE_LIST initial config, NODE_LIST membership, NODE_LIST quorum"
	if got := strings.Join(kinds, ", "); got != want {
		r.t.Fatalf("the new witness received %s, want %s", got, want)
	}
	r.receiveUpstream(id, wire.SetOptionReply{Seq: replayed[0].(wire.SetOption).Seq, KeepActive: new(true)})
	for _, m := range replayed[1:] {
		list := m.(wire.NodeList)
		r.receiveUpstream(id, wire.NodeListReply{Seq: list.Seq, List: list.List, Ring: ring2, Vote: wire.NoChange})
		got := fmt.Sprintf("%+v", r.sentLocal())
		want := "[]"
		if list.List == wire.ListMembership { // qdevice is waiting only for this reply.
			want = fmt.Sprintf("%+v", []wire.Message{
				wire.NodeListReply{Seq: 7, List: wire.ListMembership, Ring: ring2, Vote: wire.NoChange},
			})
		}
		if got != want {
			r.t.Errorf("the answer to %v reaches qdevice as %s, want %s", list.List, got, want)
		}
	}
}

func TestLeaseEnds(t *testing.T) {
	r := newFixture(t, 3)
	id := r.startSession(true)
	r.runIdle(id, 4*time.Second) // The last confirmed request was sent at 3 or 4 s.
	r.step(UpstreamClosed{id, "reset"})
	r.advanceTime(2 * time.Second)
	r.receiveLocal(wire.NewEchoRequest(1)) // The reply would be due after the lease has expired.
	r.advanceTime(DefaultLease - 3*time.Second - time.Millisecond)
	if r.c.Done() {
		t.Fatal("the lease is cut short")
	}
	r.advanceTime(time.Second + 2*time.Millisecond)
	if !r.c.Done() || !strings.Contains(r.closeCause(), "confirmed") {
		t.Errorf("at %v: %+v", r.now, r.out)
	}
	r.advanceTime(10 * time.Second)
	if len(r.out) != 0 {
		t.Errorf("after the end: %+v", r.out)
	}
}

// TestPause checks that the session ends after the process was paused for a whole lease, even if a
// confirmation is waiting when the process resumes.
func TestPause(t *testing.T) {
	r := newFixture(t, 3)
	id := r.startSession(true)
	r.runIdle(id, 4*time.Second)
	r.receiveLocal(wire.NewEchoRequest(1))
	r.advanceTime(time.Second)
	echoes := r.sentUpstream(id)
	r.now += DefaultLease
	r.receiveUpstream(id, echoes[0].(wire.EchoRequest).Reply())
	if !r.c.Done() || len(r.sentLocal()) != 0 || r.closeCause() == "" {
		t.Errorf("after a pause: %+v", r.out)
	}
}

func TestWitnessWithoutHoldOption(t *testing.T) {
	r := newFixture(t, 3)
	id := r.startSession(false)
	r.runIdle(id, 10*time.Second)
	r.advanceTime(DefaultLease / 2) // The witness is slow, but the proxy must not try another.
	if len(r.dialedLinks()) != 0 {
		t.Errorf("others are tried: %v", r.dialedLinks())
	}
	r.step(UpstreamClosed{id, "reset"})
	if !r.c.Done() || !strings.Contains(r.closeCause(), "may already have given the vote") {
		t.Errorf("%+v", r.out)
	}
}

func TestServerErrorIsNotPassedOn(t *testing.T) {
	r := newFixture(t, 3)
	id := r.startSession(true)
	r.receiveUpstream(id, wire.ServerError{Code: wire.InternalError})
	if len(r.sentLocal()) != 0 || r.closeCause() != "" {
		t.Errorf("%+v", r.out)
	}
	r.advanceTime(time.Second)
	if len(r.sentLocal()) != 0 || r.closeCause() != "" || len(r.dialedLinks()) == 0 {
		t.Errorf("%+v", r.out)
	}
}

// TestSlowInit checks that qdevice's session starts only with a recent confirmation, which a slow
// INIT is not. qdevice keeps a vote for two intervals before it depends on its first echo request.
func TestSlowInit(t *testing.T) {
	r := newFixture(t, 1)
	id, init := r.requestSession()
	r.advanceTime(3 * time.Second)
	r.receiveUpstream(id, newInitReply(init.Seq, true))
	if len(r.sentLocal()) != 0 {
		t.Errorf("answered at once: %+v", r.sentLocal())
	}
	first := r.sentUpstream(id)[0].(wire.EchoRequest)
	r.advanceTime(maxInitialConfirmationAge + time.Millisecond)
	r.receiveUpstream(id, first.Reply())
	if len(r.sentLocal()) != 0 {
		t.Errorf("answered with an old confirmation: %+v", r.sentLocal())
	}
	r.advanceTime(time.Second)
	r.answerEchoes(id)
	if got := r.sentLocal(); len(got) != 1 || got[0].Type() != wire.TypeInitReply {
		t.Errorf("answered %+v", got)
	}
}

func TestRefusedSession(t *testing.T) {
	r := newFixture(t, 1)
	id, init := r.requestSession()
	refusal := newInitReply(init.Seq, true)
	refusal.Code = wire.TieBreakerDiffersFromOtherNodes
	r.receiveUpstream(id, refusal)
	got := r.sentLocal()
	isRefused := len(got) == 1 && got[0].(wire.InitReply).Code == wire.TieBreakerDiffersFromOtherNodes
	if !isRefused || got[0].(wire.InitReply).Seq != 2 || !r.c.Done() {
		t.Errorf("%+v", r.out)
	}
}

func TestBadClients(t *testing.T) {
	before := map[string]wire.Message{
		"another cluster": wire.Preinit{Seq: 1, Cluster: "other"},
		"TLS":             wire.StartTLS{Seq: 2},
		"a server":        wire.VoteInfo{Seq: 1, Vote: wire.ACK},
		"no PREINIT":      clientInit(),
		"no INIT":         wire.NewEchoRequest(1),
	}
	for name, m := range before {
		r := newFixture(t, 1)
		r.receiveLocal(m)
		if !r.c.Done() || r.closeCause() == "" {
			t.Errorf("%s: %+v", name, r.out)
		}
	}
	for _, ms := range []uint32{0, 999, 120001} {
		r := newFixture(t, 1)
		r.receiveLocal(wire.Preinit{Seq: 1, Cluster: "lab"})
		init := clientInit()
		init.HeartbeatMS = ms
		r.receiveLocal(init)
		if got := r.sentLocal(); len(got) != 1 || got[0].(wire.InitReply).Code != wire.InvalidHeartbeatInterval ||
			!r.c.Done() {
			t.Errorf("heartbeat %d: %+v", ms, r.out)
		}
	}
	after := map[string]wire.Message{
		"PREINIT again": wire.Preinit{Seq: 1, Cluster: "lab"},
		"INIT again":    clientInit(),
		"a heartbeat":   wire.SetOption{Seq: 9, HeartbeatMS: new(uint32(1000))},
	}
	for name, m := range after {
		r := newFixture(t, 1)
		r.startSession(true)
		r.receiveLocal(m)
		if !r.c.Done() {
			t.Errorf("%s: %+v", name, r.out)
		}
	}
}

// TestFloods checks that a client that does not wait for replies is disconnected, and that the
// proxy's memory use is bounded until then.
func TestFloods(t *testing.T) {
	for name, m := range map[string]wire.Message{
		"echo": wire.NewEchoRequest(1),
		"list": wire.NodeList{Seq: 9, List: wire.ListQuorum},
		"ask":  wire.AskForVote{Seq: 9},
	} {
		r := newFixture(t, 1)
		r.startSession(true)
		n := 0
		for ; !r.c.Done() && n < 1000; n++ {
			r.receiveLocal(m)
		}
		if !r.c.Done() || n > maxPendingRequests+1 {
			t.Errorf("%s: still open after %d", name, n)
		}
	}
	r := newFixture(t, 1)
	id := r.startSession(true)
	for i := range uint32(1000) {
		r.receiveUpstream(id, wire.VoteInfo{Seq: i, Vote: wire.NACK, Ring: ring1})
	}
	if len(r.c.local.pendingVotes) > maxVotes {
		t.Errorf("%d votes are kept", len(r.c.local.pendingVotes))
	}
}

func TestSilentClient(t *testing.T) {
	r := newFixture(t, 1)
	id := r.startSession(true)
	r.runIdle(id, 17*time.Second)
	if r.c.Done() {
		t.Fatal("closed too early")
	}
	r.runIdle(id, 2*time.Second)
	if !r.c.Done() {
		t.Error("a qdevice that hangs keeps its session")
	}
}
