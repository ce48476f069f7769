package witness_test

import (
	"os"
	"strings"
	"testing"

	"quorate/witness"
)

// Each cause has a row in the documentation, and a way out that names the witness.
func TestImpairments(t *testing.T) {
	page, err := os.ReadFile("../docs/health.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, cause := range []string{
		witness.ImpairedDiskFull, witness.ImpairedDisk, witness.ImpairedAddress, witness.ImpairedMove, witness.ImpairedUnreachable,
		witness.ImpairedCertificate, witness.ImpairedRefused, witness.ImpairedStopped, witness.ImpairedBehind, witness.ImpairedRolledBack,
	} {
		if !strings.Contains(string(page), "| `"+cause+"` |") {
			t.Errorf("docs/health.md does not have %s", cause)
		}
		i := witness.Impairment{Witness: "w7", Cause: cause}
		if do := witness.Told(i.Do()); !strings.Contains(do, "w7") || !strings.Contains(do, "`") {
			t.Errorf("%s: no command for w7 in %q", cause, do)
		}
	}
}

func TestNoMajorityNamesWhoWasPutBack(t *testing.T) {
	h := witness.View{State: witness.New(), Presence: witness.Presence{Lost: 1, Voters: []string{"w1", "w2", "w3"}, Alive: []string{"w3", "w1"}, Impaired: []witness.Impairment{
		{Witness: "w1", Cause: witness.ImpairedRolledBack, Why: "waits for w2"},
	}}}.Witnesses()
	if !strings.Contains(h.Why, "w1 waits for w2") || !strings.Contains(witness.Told(h.Do), "ignore_generation") {
		t.Errorf("%+v", h)
	}
}
