package lease_test

import (
	"testing"

	"github.com/quorate/quorate/witness/api"
)

// DRBD counts nothing, so the position of a holder that has stepped down says nothing of what it wrote.
func TestAPositionOfZeroIsNotFinal(t *testing.T) {
	w := open(t, spec("db", "ab"))
	w.asks("db/b", at(0, 0, 0), "")
	w.asks("db/a", at(0, 0, 0), "holds")
	w.renews("db/a", writing(0, api.ModeSync, 1), api.LeaseActionServe)
	w.renews("db/b", at(0, 1, 0), api.LeaseActionFollow)
	w.renews("db/a", writing(0, api.ModeAlone, 2), api.LeaseActionServe)
	down := at(0, 0, 1)
	down.Seq = 3
	w.Must(w.release("db/a", down))
	w.asks("db/b", at(0, 0, 1), "a acknowledged writes without a replica")
	w.asks("db/a", down, "holds")
}
