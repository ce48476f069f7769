package main

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

// TestFencePeerWithoutTheLease covers the cases in which the handler refuses. DRBD would resume
// writing after the exit codes 3, 4, 5 and 7.
func TestFencePeerWithoutTheLease(t *testing.T) {
	t.Setenv("DRBD_RESOURCE", "store")
	for _, c := range []struct {
		says, args string // says is the response of the witnesses, and args are additional arguments.
		want       int
	}{
		{`{"cluster": {"primary": "b", "mode": "alone"}}`, "", 6},
		{`{"cluster": {"primary": "b", "mode": "sync"}}`, "", 1},
		{`{"cluster": {"primary": "a", "mode": "alone"}}`, "", 1},
		{`{"cluster": {"mode": "alone"}}`, "", 1},
		{`no witness`, "", 1},
		{`{"cluster": {"primary": "b", "mode": "alone"}}`, "--lease other", 1},
		{`{}`, "--config /nowhere", 1},
		{`{}`, "--wrong", 1},
	} {
		dir := t.TempDir()
		witness := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprint(w, c.says)
		}))
		defer witness.Close()
		must.WriteFile(t, dir+"/store.json", `{"member": "a", "epoch": 3, "holds": true, "boot": "an earlier one"}`)
		config := must.WriteFile(t, dir+"/agent.yaml",
			fmt.Sprintf("{witnesses: [%q], state_dir: %q}", witness.URL, dir))
		var stderr strings.Builder
		if got := Run(t.Context(), strings.Fields("drbd fence-peer --config "+config+" "+c.args), io.Discard,
			&stderr); got != c.want {
			t.Errorf("%+v: exit code %d: %s", c, got, &stderr)
		}
	}
}
