//go:build integration

package api

import (
	"context"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
)

// TestGoClient checks that a program in a separate module fences a host and follows the events,
// although the first witness in its list is down.
func TestGoClient(t *testing.T) {
	t.Parallel()
	program := filepath.Join(t.TempDir(), "fence")
	build := exec.CommandContext(t.Context(), "go", "build", "-buildvcs=false", "-o", program)
	build.Dir = filepath.Join(lab.ModuleRoot(t), "examples", "go-client")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	env := newTestEnv(t)
	token := env.createPrincipal("anna", access.KindUser, api.Grant{Role: "fencer"})
	env.addHosts("db")

	ctx, cancel := context.WithTimeout(t.Context(), lab.DefaultTimeout)
	defer cancel()
	out, err := env.Client.Exec(ctx, lab.Command{
		Argv: []string{
			program,
			"-server",
			"https://127.0.0.1:1," + env.firstWitnessURL(""),
			"-ca",
			env.Admin.CA,
			"-host",
			"db",
		},
		Env: []string{"QUORATE_TOKEN=" + token},
	})
	t.Log(out)
	must.NoError(t, err)
	must.NoError(t, lab.CheckContains(out, "fenced: ", "event fence-off-confirmed", "event request-done"))
	must.Equal(t, len(env.commandTimes("db", "ForceOff")), 1)
}
