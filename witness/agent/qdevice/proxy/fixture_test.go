package proxy

import (
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/qnetd/wire"
)

var (
	ring1 = wire.RingID{NodeID: 1, Seq: 9}
	ring2 = wire.RingID{NodeID: 2, Seq: 13}
)

// fixture drives a core with a simulated clock, and keeps the actions of the last step in out.
type fixture struct {
	t   *testing.T
	c   *Core
	now time.Duration
	out []Action
}

func newFixture(t *testing.T, witnesses int) *fixture {
	return &fixture{t: t, c: New(Config{Cluster: "lab", Witnesses: witnesses, Lease: DefaultLease}, 0)}
}

// step delivers an event at the current time, and fails the test if the core would spin afterward.
func (r *fixture) step(e Event) {
	r.t.Helper()
	r.out = r.c.Step(r.now, e)
	if !r.c.Done() && r.c.NextDeadline() <= r.now {
		r.t.Fatalf("at %v, after %T: nothing is left to do, but the next step is at %v", r.now, e, r.c.NextDeadline())
	}
}

// advanceTime advances the clock by d, and steps the core at each of its deadlines. It collects the
// actions of all those steps.
func (r *fixture) advanceTime(d time.Duration) {
	r.t.Helper()
	var all []Action
	for end := r.now + d; ; {
		r.now = end
		if !r.c.Done() {
			r.now = min(end, r.c.NextDeadline())
		}
		r.step(nil)
		all = append(all, r.out...)
		if r.now >= end {
			r.out = all
			return
		}
	}
}

// receiveLocal delivers a message from qdevice to the core.
func (r *fixture) receiveLocal(m wire.Message) { r.t.Helper(); r.step(LocalMessage{m}) }

// receiveUpstream delivers a message from the witness connection id to the core.
func (r *fixture) receiveUpstream(id int, m wire.Message) {
	r.t.Helper()
	r.step(UpstreamMessage{id, m})
}

// sentLocal returns the messages to qdevice from the last step or advanceTime.
func (r *fixture) sentLocal() []wire.Message {
	var out []wire.Message
	for _, a := range r.out {
		if s, is := a.(SendLocal); is {
			out = append(out, s.Message)
		}
	}
	return out
}

// sentUpstream returns the messages to the witness connection id from the last step or advanceTime.
func (r *fixture) sentUpstream(id int) []wire.Message {
	var out []wire.Message
	for _, a := range r.out {
		if s, is := a.(SendUpstream); is && s.ID == id {
			out = append(out, s.Message)
		}
	}
	return out
}

// dialedLinks maps each witness that was dialed in the last step or advanceTime to its connection
// ID.
func (r *fixture) dialedLinks() map[int]int {
	out := map[int]int{}
	for _, a := range r.out {
		if d, is := a.(DialUpstream); is {
			out[d.Witness] = d.ID
		}
	}
	return out
}

// closeCause returns why the last step or advanceTime closed the connection to qdevice, or "" if it
// did not.
func (r *fixture) closeCause() string {
	for _, a := range r.out {
		if cl, is := a.(CloseLocal); is {
			return cl.Cause
		}
	}
	return ""
}

func clientInit() wire.Init {
	return wire.Init{
		Seq:         2,
		Messages:    wire.Types(),
		Options:     wire.Options(),
		NodeID:      1,
		Algorithm:   wire.AlgorithmFFSplit,
		HeartbeatMS: 8000,
		TieBreaker:  wire.TieBreaker{Mode: wire.TieLowest},
		Ring:        ring1,
	}
}

// newInitReply returns a successful INIT_REPLY. With hold, the witness promises to keep the vote
// reserved.
func newInitReply(seq uint32, hold bool) wire.InitReply {
	m := wire.NewInitReply(seq, wire.NoError)
	if hold {
		m.Options = append(m.Options, wire.OptHold)
	}
	return m
}

// findInit returns the first INIT among the messages, and fails the test if there is none.
func findInit(t *testing.T, messages []wire.Message) wire.Init {
	t.Helper()
	for _, m := range messages {
		if i, is := m.(wire.Init); is {
			return i
		}
	}
	t.Fatalf("no INIT in %+v", messages)
	return wire.Init{}
}

// requestSession runs the handshake until the proxy has sent INIT to the first witness. It returns
// the connection ID and that INIT.
func (r *fixture) requestSession() (id int, init wire.Init) {
	r.t.Helper()
	r.receiveLocal(wire.Preinit{Seq: 1, Cluster: "lab"})
	id, ok := r.dialedLinks()[0]
	if !ok {
		r.t.Fatalf("no witness is dialled: %+v", r.out)
	}
	r.receiveLocal(clientInit())
	r.step(UpstreamReady{id})
	return id, findInit(r.t, r.sentUpstream(id))
}

// startSession establishes a session with the first witness, and sends the messages that qdevice
// sends at the start of a session. It returns the connection ID.
func (r *fixture) startSession(hold bool) int {
	r.t.Helper()
	r.receiveLocal(wire.Preinit{Seq: 1, Cluster: "lab"})
	id := r.dialedLinks()[0]
	r.step(UpstreamReady{id}) // Unlike in requestSession, the witness is ready before INIT.
	r.receiveLocal(clientInit())
	init := findInit(r.t, r.sentUpstream(id))
	r.receiveUpstream(id, newInitReply(init.Seq, hold))
	if got := r.sentLocal(); len(got) != 0 {
		r.t.Fatalf("without a prompt confirmation the client is answered %+v", got)
	}
	r.answerEchoes(id)
	if got := r.sentLocal(); len(got) != 1 || got[0].(wire.InitReply).Seq != 2 ||
		slices.Contains(got[0].(wire.InitReply).Options, wire.OptHold) {
		r.t.Fatalf("the client is answered %+v", got)
	}
	nodes := []wire.NodeInfo{{NodeID: 1}, {NodeID: 2}}
	for _, m := range []wire.Message{
		wire.SetOption{Seq: 3, KeepActive: new(true)},
		wire.NodeList{Seq: 4, List: wire.ListInitialConfig, Nodes: nodes},
		wire.NodeList{Seq: 5, List: wire.ListMembership, Ring: ring1, Nodes: nodes},
		wire.NodeList{Seq: 6, List: wire.ListQuorum, Quorate: true, Nodes: nodes},
	} {
		r.receiveLocal(m)
		sent := r.sentUpstream(id)
		if len(sent) != 1 || sent[0].Type() != m.Type() {
			r.t.Fatalf("%+v is passed on as %+v: %+v", m, sent, r.out)
		}
		if list, is := sent[0].(wire.NodeList); is {
			r.receiveUpstream(id, wire.NodeListReply{Seq: list.Seq, List: list.List, Ring: ring1, Vote: wire.NoChange})
			if got := r.sentLocal(); len(got) != 1 || got[0].(wire.NodeListReply).Seq != m.(wire.NodeList).Seq {
				r.t.Fatalf("%+v is answered %+v", m, got)
			}
		} else {
			r.receiveUpstream(id, wire.SetOptionReply{Seq: sent[0].(wire.SetOption).Seq, KeepActive: new(true)})
		}
	}
	return id
}

// answerEchoes answers the echo requests of the last step or advanceTime.
func (r *fixture) answerEchoes(id int) {
	r.t.Helper()
	for _, m := range r.sentUpstream(id) {
		if e, is := m.(wire.EchoRequest); is {
			r.receiveUpstream(id, e.Reply())
		}
	}
}

// runIdle advances the clock by d while the witness answers the proxy's echo requests.
func (r *fixture) runIdle(id int, d time.Duration) {
	r.t.Helper()
	for end := r.now + d; r.now < end; {
		r.advanceTime(min(end-r.now, 500*time.Millisecond))
		r.answerEchoes(id)
	}
}
