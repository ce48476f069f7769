package agent

import (
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
)

func TestCertainLossIsNotLoggedAsPossible(t *testing.T) {
	must.Contain(t, describeLostWrites("3 transactions"), "is missing data", "3 transactions")
	must.Contain(t, describeLostWrites(api.PossibleLossPrefix+"all keys"), "may be missing data", "all keys")
}
