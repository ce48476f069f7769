package cli

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/httpapi"
)

func TestVersion(t *testing.T) {
	fx := newFixture(t)
	fx.mem.UpdateNodeInfo(func(n *httpapi.NodeInfo) {
		n.Witnesses[1].Version, n.Witnesses[2].Version = "0.0.8", "0.0.9"
	})
	fx.triggerEvent("w2 dies")
	var got versionReport
	must.NoError(t, json.Unmarshal([]byte(fx.runCommand("version -o json")), &got))
	want := []witnessVersion{{"w1", true, "0.1.0"}, {"w2", false, ""}, {"w3", true, "0.0.9"}}
	if got.Client != version || !slices.Equal(got.Witnesses, want) {
		t.Errorf("got %+v, want the witnesses %+v", got, want)
	}

	client := "witnessctl " + version + "\n"
	must.Equal(t, fx.runCommand("version --client --server $DOWN"), client)
	if out := fx.runCommand("version --server $DOWN"); !strings.HasPrefix(out, client) ||
		!strings.HasSuffix(out, "[exit 1]\n") {
		t.Errorf("without a witness, the client version must be followed by an error:\n%s", out)
	}
}
