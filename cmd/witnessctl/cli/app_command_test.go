package cli

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/health"
)

// looking are the commands that change nothing that the witnesses agree on.
var looking = []string{
	"access", "access break-glass", "access list", "access token", "access token list", "access whoami",
	"alert", "alert kinds", "alert list", "alert review", "alert show", "alert test",
	"appliance", "appliance forward-log", "appliance show",
	"audit", "audit export", "audit keys", "audit status", "audit verify",
	"backup", "backup create", "backup key", "backup key create", "backup show", "backup status", "backup verify",
	"cert", "cert list", "check", "check baselines", "check list",
	"cluster", "cluster explain", "cluster history", "cluster lag", "cluster list", "cluster show",
	"completion", "config", "config schema", "config show", "config validate",
	"dns", "dns export", "dns external", "dns key", "dns key ds", "dns key generate", "dns key list", "dns pool",
	"dns propagation", "dns show", "dns test", "dns trace",
	"doctor", "drill", "drill history", "drill list", "epoch", "epoch admit", "epoch get", "epoch verify", "events",
	"execution", "execution list", "execution show", "explain", "fence", "fence history", "fence status", "fence test",
	"help", "init", "join", "plan", "plan list", "plan show", "qnetd", "qnetd status", "report",
	"secrets", "secrets status", "status", "topology", "version", "witness", "witness check", "witness list",
}

// Every other command says who asks, why, and to which ticket it belongs; a new one is
// found here before it can change something in nobody's name.
func TestEveryChangeSaysWhoWhyAndWhat(t *testing.T) {
	changes := 0
	walk(newRoot(&app{}), func(c *cobra.Command) {
		path, _ := strings.CutPrefix(c.CommandPath(), "witnessctl ")
		if !c.Runnable() || slices.Contains(looking, path) {
			return
		}
		changes++
		for _, flag := range []string{"by", "reason", "ticket"} {
			if c.Flags().Lookup(flag) == nil {
				t.Errorf("witnessctl %s has no --%s", path, flag)
			}
		}
	})
	if changes < 30 {
		t.Errorf("only %d commands change something", changes)
	}
}

func TestARequestSaysWhoAsks(t *testing.T) {
	req := must.Get(http.NewRequestWithContext(t.Context(), http.MethodPost, "http://w1/v1/secrets/rotate", http.NoBody))(t)
	(&app{who: &api.Attribution{By: "anna", Ticket: "CHG-7"}}).attribute(req.Header)
	if req.Header.Get("Quorate-Ticket") != "CHG-7" {
		t.Error(req.Header)
	}
}

// Each word has an exit code of its own, beyond those of errors, or is as declared.
func TestExitCodeOfEveryWord(t *testing.T) {
	seen := map[int]health.Status{}
	for _, c := range health.Causes {
		code, known := wordCodes[c.Status]
		if other := seen[code]; !known || (code == ExitOK) != c.Status.OK() || code != ExitOK && (code < 10 || other != "" && other != c.Status) {
			t.Errorf("%s ends with %d, as %q", c.Status, code, other)
		}
		seen[code] = c.Status
	}
	tr := newTrio(t)
	for _, happens := range []string{"", "w2 dies", "w2 and w3 die"} {
		if happens != "" {
			tr.event(happens)
		}
		out := tr.command("status --exit-code --server $UP")
		word, _, _ := strings.Cut(out, ":")
		want := ""
		if code := wordCodes[health.Status(word)]; code != ExitOK {
			want = fmt.Sprintf("[exit %d]\n", code)
		}
		if _, known := wordCodes[health.Status(word)]; !known || !strings.HasSuffix(out, want) || want == "" && strings.Contains(out, "[exit") {
			t.Errorf("want %q at the end of\n%s", want, out)
		}
		t.Log(word, want)
	}
}
