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

// readOnlyCommands lists the commands that do not change the replicated state.
var readOnlyCommands = []string{
	"access", "access break-glass", "access list", "access token", "access token list", "access whoami",
	"alert", "alert kinds", "alert list", "alert review", "alert show", "alert test",
	"appliance", "appliance forward-log", "appliance show",
	"audit", "audit export", "audit keys", "audit status", "audit verify",
	"backup", "backup create", "backup key", "backup key create", "backup show", "backup status", "backup verify",
	"cert", "cert list", "check", "check baselines", "check list",
	"cluster", "cluster explain", "cluster history", "cluster lag", "cluster list", "cluster show",
	"cluster drift", "cluster slots", "cluster traffic",
	"completion", "config", "config schema", "config show", "config validate",
	"dns", "dns export", "dns external", "dns key", "dns key ds", "dns key generate", "dns key list", "dns pool",
	"dns propagation", "dns show", "dns test", "dns trace",
	"doctor", "drill", "drill history", "drill list", "epoch", "epoch admit", "epoch get", "epoch verify", "events",
	"execution", "execution list", "execution show", "explain", "fence", "fence history", "fence status", "fence test",
	"cluster backups", "hardware", "hardware health", "hardware lifecycle",
	"help", "init", "join", "plan", "plan list", "plan show", "qnetd", "qnetd status", "report",
	"change", "change list", "change show",
	"service", "service list", "service report", "service runbook", "service show",
	"risk", "risk history",
	"routing", "routing check", "routing status",
	"secrets", "secrets status", "status", "topology", "version", "witness", "witness check", "witness list",
	"support-bundle", "whatif",
}

// Every command that is not in readOnlyCommands must have --by, --reason and --ticket, so that a
// new command cannot make an anonymous change.
func TestEveryChangingCommandHasAttributionFlags(t *testing.T) {
	changes := 0
	walkCommands(newRoot(&app{}), func(c *cobra.Command) {
		path, _ := strings.CutPrefix(c.CommandPath(), "witnessctl ")
		if !c.Runnable() || slices.Contains(readOnlyCommands, path) {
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

func TestRequestCarriesAttribution(t *testing.T) {
	req := must.Get(http.NewRequestWithContext(t.Context(), http.MethodPost, "http://w1/v1/secrets/rotate",
		http.NoBody))(t)
	(&app{attribution: &api.Attribution{By: "anna", Ticket: "CHG-7"}}).setAttributionHeaders(req.Header)
	if req.Header.Get("Quorate-Ticket") != "CHG-7" {
		t.Error(req.Header)
	}
}

// Each health status has either the exit code 0, or its own code above those of errors. `status
// --exit-code` returns that code.
func TestExitCodeOfEveryHealthStatus(t *testing.T) {
	seen := map[int]health.Status{}
	for _, c := range health.Causes {
		code, known := healthExitCodes[c.Status]
		other := seen[code]
		isSharedCode := other != "" && other != c.Status
		isInvalidCode := code != ExitOK && (code < 10 || isSharedCode)
		if !known || (code == ExitOK) != c.Status.OK() || isInvalidCode {
			t.Errorf("%s ends with %d, as %q", c.Status, code, other)
		}
		seen[code] = c.Status
	}
	fx := newFixture(t)
	for _, happens := range []string{"", "w2 dies", "w2 and w3 die"} {
		if happens != "" {
			fx.triggerEvent(happens)
		}
		out := fx.runCommand("status --exit-code --server $UP")
		word, _, _ := strings.Cut(out, ":")
		want := ""
		if code := healthExitCodes[health.Status(word)]; code != ExitOK {
			want = fmt.Sprintf("[exit %d]\n", code)
		}
		_, known := healthExitCodes[health.Status(word)]
		hasUnwantedExitCode := want == "" && strings.Contains(out, "[exit")
		if !known || !strings.HasSuffix(out, want) || hasUnwantedExitCode {
			t.Errorf("want %q at the end of\n%s", want, out)
		}
		t.Log(word, want)
	}
}
