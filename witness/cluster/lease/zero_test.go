package lease_test

import (
	"testing"

	"github.com/quorate/quorate/witness/cluster/lease"
)

// DRBD counts nothing, so the position of a holder that has stepped down says nothing of what it wrote.
func TestAPositionOfZeroIsNotFinal(t *testing.T) {
	w := open(t, spec("db", "ab"))
	w.asks("db/b", at(0, 0, 0), "")
	w.asks("db/a", at(0, 0, 0), "holds")
	w.renews("db/a", writing(0, lease.Sync, 1), lease.Serve)
	w.renews("db/b", at(0, 1, 0), lease.Follow)
	w.renews("db/a", writing(0, lease.Alone, 2), lease.Serve)
	down := at(0, 0, 1)
	down.Seq = 3
	w.Must(w.release("db/a", down))
	w.asks("db/b", at(0, 0, 1), "a has acknowledged writes by itself")
	w.asks("db/a", down, "holds")
}
