package galera

import (
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
)

func TestANodeDoesNotJoinAComponentThatLacksItsLastWrite(t *testing.T) {
	own := observation{history: "h", committed: 101}
	// A node that bootstraps at position n forms its component at n+1.
	for peerPosition, want := range map[uint64]bool{99: true, 100: true, 101: false, 102: false} {
		peer := api.Component{State: api.ComponentAlone, History: "h", Seqno: peerPosition + 1}
		must.Equal(t, lacksOwnWrites(peer, own), want, "for a bootstrap at position ", peerPosition)
	}
}
