package proxy

import (
	"flag"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/qnetd/wire"
)

var seed = flag.Uint64("seed", 0, "replay one schedule of TestRandom")

// TestRandom feeds random events to a core, and checks these rules after each step:
//
//   - An ACK reaches qdevice only when the witness that has the session gives it.
//   - A NACK from a witness that has or had the session is forwarded at once.
//   - An echo request is answered only within the lease.
//   - The reply to a vote goes to the witness that gave the vote, after qdevice has replied.
//   - qdevice is disconnected when the lease has expired.
//   - Nothing happens after the session has ended, and the core does not spin.
func TestRandom(t *testing.T) {
	first, n := uint64(1), uint64(3000)
	if *seed != 0 {
		first, n = *seed, 1
	}
	ends := map[bool]int{}
	for s := first; s < first+n; s++ {
		ends[runSchedule(t, s)]++
		if t.Failed() {
			t.Fatalf("replay with -run TestRandom -seed %d", s)
		}
	}
	if n > 1 && (ends[true] < 100 || ends[false] < 100) {
		t.Errorf("of %d schedules %d survived: the test has lost its point", n, ends[false])
	}
}

// checkedFixture is a fixture with the test's own model of the session, which is independent of the
// core.
type checkedFixture struct {
	*fixture
	rnd *rand.Rand

	echo, request uint32
	// state maps each connection to "dialled", "ready", "asked", "session" or "had" (it had the
	// session).
	state           map[int]string
	inits           map[int]wire.Init
	askedAt         map[int]time.Duration
	echoes          map[int][]sentEcho
	pending         map[int][]wire.Message // pending holds the unanswered requests to each witness.
	voteSources     map[uint32]pendingVote // voteSources maps each VOTE_INFO to qdevice to its origin.
	unansweredVotes []uint32
	session         bool
	confirmed       time.Duration
	voteSeq         uint32
}

// runSchedule runs the random events for one seed. It reports whether the session ended or the test
// failed.
func runSchedule(t *testing.T, seed uint64) (ended bool) {
	w := &checkedFixture{
		fixture:     newFixture(t, 3),
		rnd:         rand.New(rand.NewPCG(seed, 4)),
		state:       map[int]string{},
		inits:       map[int]wire.Init{},
		askedAt:     map[int]time.Duration{},
		echoes:      map[int][]sentEcho{},
		pending:     map[int][]wire.Message{},
		voteSources: map[uint32]pendingVote{},
	}
	w.receiveLocal(wire.Preinit{Seq: 1, Cluster: "lab"})
	w.checkStep(nil, false)
	w.receiveLocal(clientInit())
	w.checkStep(nil, false)
	for range 150 {
		if w.c.Done() || t.Failed() {
			break
		}
		w.stepRandomly()
	}
	return w.c.Done() || t.Failed()
}

// stepRandomly simulates a pause, the passing of time, a message from qdevice or an event from a
// witness.
func (w *checkedFixture) stepRandomly() {
	switch k := w.rnd.IntN(20); {
	case k == 0 && w.rnd.IntN(8) == 0: // The process is paused, so the next event is handled late.
		w.now += time.Duration(w.rnd.Int64N(int64(12 * time.Second)))
	case k < 6: // Time passes, usually only a little.
		step := time.Duration(w.rnd.Int64N(int64(600 * time.Millisecond)))
		if w.rnd.IntN(40) == 0 {
			step = time.Duration(w.rnd.Int64N(int64(9 * time.Second)))
		}
		for end := w.now + step; !w.c.Done(); {
			w.now = min(end, w.c.NextDeadline())
			w.step(nil)
			w.checkStep(nil, false)
			if w.now >= end {
				break
			}
		}
	case k < 8:
		w.sendRandomLocalMessage()
	default:
		if id, ok := w.pickConnection(); ok {
			w.sendRandomWitnessEvent(id)
		}
	}
}

// pickConnection returns the ID of a random open connection, or false if there is none.
func (w *checkedFixture) pickConnection() (int, bool) {
	var ids []int
	for id := range w.c.nextLinkID {
		if w.state[id] != "" {
			ids = append(ids, id)
		}
	}
	if len(ids) == 0 {
		return 0, false
	}
	return ids[w.rnd.IntN(len(ids))], true
}

// sendRandomLocalMessage sends a random message from qdevice if qdevice has a session, and checks
// the step.
func (w *checkedFixture) sendRandomLocalMessage() {
	if !w.session {
		return
	}
	var m wire.Message
	switch w.rnd.IntN(4) {
	case 0:
		w.echo++
		m = wire.NewEchoRequest(w.echo)
	case 1:
		if len(w.unansweredVotes) == 0 {
			return
		}
		m = wire.VoteInfoReply{Seq: w.unansweredVotes[0]}
		w.unansweredVotes = w.unansweredVotes[1:]
	case 2:
		w.request++
		m = wire.NodeList{
			Seq:   w.request,
			List:  wire.ListType(w.rnd.IntN(4)),
			Ring:  ring2,
			Nodes: []wire.NodeInfo{{NodeID: 1}},
		}
	default:
		w.request++
		m = wire.HeuristicsChange{Seq: w.request, Heuristics: wire.HeuristicsPass}
	}
	w.receiveLocal(m)
	w.checkStep(LocalMessage{m}, false)
}

// sendRandomWitnessEvent delivers a random event that fits the state of the connection id, updates
// the model, and checks the step.
func (w *checkedFixture) sendRandomWitnessEvent(id int) {
	var e Event
	switch state := w.state[id]; {
	case w.rnd.IntN(60) == 0:
		e = UpstreamClosed{id, "test"}
		delete(w.state, id)
	case state == "dialled":
		e = UpstreamReady{id}
		w.state[id] = "ready"
	case state == "asked":
		m := newInitReply(w.inits[id].Seq, w.rnd.IntN(20) != 0)
		if w.rnd.IntN(30) == 0 {
			m.Code = wire.DuplicateNodeID
		} else {
			w.state[id] = "session"
		}
		e = UpstreamMessage{id, m}
	case state == "session" && w.rnd.IntN(4) == 0, state == "had":
		w.voteSeq++
		e = UpstreamMessage{id, wire.VoteInfo{Seq: w.voteSeq, Vote: wire.Vote(1 + w.rnd.IntN(5)), Ring: ring2}}
	case state == "session" && len(w.echoes[id]) > 0 && w.rnd.IntN(2) == 0:
		w.confirmed = max(w.confirmed, w.echoes[id][0].sentAt)
		e = UpstreamMessage{id, wire.NewEchoRequest(w.echoes[id][0].seq).Reply()}
		w.echoes[id] = w.echoes[id][1:]
	case state == "session" && len(w.pending[id]) > 0:
		e = UpstreamMessage{id, w.randomReply(w.pending[id][0])}
		w.pending[id] = w.pending[id][1:]
	default:
		return
	}
	if up, is := e.(UpstreamMessage); is && w.state[id] == "session" {
		if m, is := up.Message.(wire.InitReply); is && m.Code == wire.NoError {
			w.confirmed = max(w.confirmed, w.askedAt[id])
		}
	}
	// A vote counts if the connection had the session before the step, and the lease had not
	// expired.
	was := w.state[id]
	late := w.c.established && w.now-w.c.confirmedAt > w.c.config.Lease
	w.step(e)
	if w.c.linkByID(id) == nil {
		delete(w.state, id) // The core closed the connection in this step.
	}
	w.checkStep(e, !late && (was == "session" || was == "had"))
}

// randomReply returns a witness's reply to the request m, with a random vote.
func (w *checkedFixture) randomReply(m wire.Message) wire.Message {
	v := wire.Vote(1 + w.rnd.IntN(5))
	switch m := m.(type) {
	case wire.NodeList:
		return wire.NodeListReply{Seq: m.Seq, List: m.List, Ring: ring2, Vote: v}
	case wire.HeuristicsChange:
		return wire.HeuristicsChangeReply{Seq: m.Seq, Vote: v, Ring: ring2, Heuristics: m.Heuristics}
	}
	panic(m)
}

// checkStep checks the actions of the last step against the rules, and updates the model. e is the
// event that caused the step. fromSession is true if e came within the lease from a connection that
// has or had the session.
func (w *checkedFixture) checkStep(e Event, fromSession bool) {
	w.t.Helper()
	witnessVote, from := voteOf(e)
	var nacked bool
	for _, a := range w.out {
		switch a := a.(type) {
		case DialUpstream:
			w.state[a.ID] = "dialled"
		case CloseUpstream:
			delete(w.state, a.ID)
		case SendUpstream:
			w.recordUpstreamMessage(a, e)
		case SendLocal:
			if m, is := a.Message.(wire.InitReply); is && m.Code == wire.NoError {
				w.session = true
			}
			got := voteIn(a.Message)
			isAckedByWitness := witnessVote == wire.ACK && fromSession && w.state[from] != "had"
			if got == wire.ACK && !isAckedByWitness {
				w.t.Errorf("at %v an ACK that no witness gave: %+v after %+v (%s)", w.now, a.Message, e, w.state[from])
			}
			nacked = nacked || got == wire.NACK
			switch m := a.Message.(type) {
			case wire.EchoReply:
				if w.now-w.confirmed > w.c.config.Lease {
					w.t.Errorf("at %v an echo request is answered, but the last confirmation is of %v",
						w.now, w.confirmed)
				}
			case wire.VoteInfo:
				w.unansweredVotes = append(w.unansweredVotes, m.Seq)
				if up, is := e.(UpstreamMessage); is {
					if info, is := up.Message.(wire.VoteInfo); is {
						w.voteSources[m.Seq] = pendingVote{linkID: up.ID, upstreamSeq: info.Seq}
					}
				}
			case wire.ServerError:
				w.t.Errorf("SERVER_ERROR reaches qdevice")
			}
		}
	}
	receivedNACK := witnessVote == wire.NACK && fromSession
	isStillConnected := !w.c.Done() && w.state[from] != ""
	if receivedNACK && isStillConnected && !nacked {
		w.t.Errorf("at %v a NACK is not passed on: %+v", w.now, e)
	}
	if !w.c.Done() && w.session && w.now-w.confirmed > w.c.config.Lease {
		w.t.Errorf("at %v qdevice is still connected, but the last confirmation is of %v", w.now, w.confirmed)
	}
}

// recordUpstreamMessage updates the model for a message to a witness. It checks that the reply to a
// vote was caused by qdevice, and goes to the witness that gave the vote.
func (w *checkedFixture) recordUpstreamMessage(a SendUpstream, e Event) {
	switch m := a.Message.(type) {
	case wire.Init:
		for id, s := range w.state {
			if s == "session" {
				w.state[id] = "had"
			}
		}
		w.inits[a.ID] = m
		w.askedAt[a.ID] = w.now
		w.state[a.ID] = "asked"
	case wire.EchoRequest:
		seq, _ := m.Seq()
		w.echoes[a.ID] = append(w.echoes[a.ID], sentEcho{seq, w.now})
	case wire.NodeList, wire.HeuristicsChange:
		w.pending[a.ID] = append(w.pending[a.ID], m)
	case wire.VoteInfoReply:
		local, is := e.(LocalMessage)
		if !is {
			w.t.Errorf("a vote is answered after %+v, not by qdevice", e)
			return
		}
		want := w.voteSources[local.Message.(wire.VoteInfoReply).Seq]
		if want.linkID != a.ID || want.upstreamSeq != m.Seq {
			w.t.Errorf("the answer to vote %d of connection %d goes to connection %d as %d",
				want.upstreamSeq, want.linkID, a.ID, m.Seq)
		}
	}
}

// voteOf returns the vote in an event and the ID of its connection. It returns 0 and -1 if the
// event is not a message from a witness.
func voteOf(e Event) (wire.Vote, int) {
	if up, is := e.(UpstreamMessage); is {
		return voteIn(up.Message), up.ID
	}
	return 0, -1
}

// voteIn returns the vote in a message, or 0 if it has none.
func voteIn(m wire.Message) wire.Vote {
	switch m := m.(type) {
	case wire.VoteInfo:
		return m.Vote
	case wire.NodeListReply:
		return m.Vote
	case wire.HeuristicsChangeReply:
		return m.Vote
	}
	return 0
}
