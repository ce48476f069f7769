package vote

import (
	"slices"
	"testing"
)

// splitBallot returns a ballot in which each of the nodes 1 to n is alone in its partition. All of
// them had the vote, node 1 is the tie breaker, and the given nodes lost contact.
func splitBallot(algorithm Algorithm, n uint32, lost ...uint32) *Ballot {
	b := &Ballot{Algorithm: algorithm, TieBreaker: TieBreaker{Mode: TieLowest}}
	for id := uint32(1); id <= n; id++ {
		b.Selected = append(b.Selected, id)
	}
	for _, id := range b.Selected {
		b.Clients = append(b.Clients, Client{
			ID: id, ConfigNodes: b.Selected, Members: []uint32{id}, Ring: Ring{Node: id, Seq: 13},
			KeepActive: true, LastVote: ACK, LostContact: slices.Contains(lost, id),
		})
	}
	return b
}

// expectWinner checks the winner for both orders in which the nodes can have connected.
func expectWinner(t *testing.T, when string, b *Ballot, want uint32) {
	t.Helper()
	for range 2 {
		if got := Decide(b).Selected; !slices.Equal(got, []uint32{want}) {
			t.Errorf("%s, %s: the vote went to %v, want node %d", b.Algorithm, when, got, want)
		}
		slices.Reverse(b.Clients)
	}
}

func TestLostContactDecidesATie(t *testing.T) {
	for _, algorithm := range []Algorithm{FFSplit, LMS, TwoNodeLMS} {
		expectWinner(t, "the tie breaker lost contact", splitBallot(algorithm, 2, 1), 2)
		expectWinner(t, "the other node lost contact", splitBallot(algorithm, 2, 2), 1)
		expectWinner(t, "both nodes lost contact", splitBallot(algorithm, 2, 1, 2), 1)
		b := splitBallot(algorithm, 2, 1)
		b.Clients[1].Heuristics = Fail
		expectWinner(t, "the heuristics of the other node fail", b, 1)
	}
	expectWinner(t, "two of three nodes stayed in contact", splitBallot(LMS, 3, 1), 2)

	b := splitBallot(LMS, 3, 1, 2)
	b.Clients[2].Heuristics = Fail
	expectWinner(t, "only a node with failed heuristics stayed in contact", b, 1)

	b = splitBallot(FFSplit, 2, 2)
	b.Selected = []uint32{2}
	expectWinner(t, "the node that lost contact already has the vote", b, 2)

	b = splitBallot(FFSplit, 2, 1)
	b.Clients[0].KeepActive = false
	expectWinner(t, "keep_active_partition is off", b, 1)
}
