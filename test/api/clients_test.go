//go:build integration

package api

import (
	"context"
	"os/exec"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
)

// TestGeneratedClients checks that validators find no problem in the OpenAPI document that a
// witness serves, and that clients generated from the document work.
func TestGeneratedClients(t *testing.T) {
	t.Parallel()
	env := newTestEnv(t)
	dir := downloadFiles(t, env.adminClient(), env.Nodes[0], "openapi.json", "openapi.yaml", "openapi-3.0.json",
		"openapi-3.0.yaml")
	token := env.createPrincipal("anna", access.KindUser, api.Grant{Role: "fencer"})

	t.Run("validators", func(t *testing.T) {
		const validate = `packages; build github.com/getkin/kin-openapi/cmd/validate
			node ts/lint.js "$1"/*; for f in "$1"/*; do bin/validate "$f" 2>&1 || true; done`
		if findings := runToolScript(t, validate, dir); findings != "" {
			t.Error(findings)
		}
		brokenDir := t.TempDir()
		lab.WriteFile(t, brokenDir, "openapi.json",
			strings.Replace(lab.ReadFile(t, dir, "openapi.json"), "/v1/dns/{zone}", "/v1/dns/{name}", 1))
		must.NoError(t,
			lab.CheckContains(runToolScript(t, validate, brokenDir), "path-parameters-defined", "Validation error"))
	})

	// Each script generates and builds a client, and prints the command line that starts the
	// client.
	for name, script := range map[string]string{
		"oapi-codegen": `build github.com/oapi-codegen/oapi-codegen/v2/cmd/oapi-codegen; mkdir oapi/api
			bin/oapi-codegen -generate types,client -package api -o oapi/api/api.go "$1/openapi.json"; build ./oapi; echo "$PWD/bin/oapi"`,
		"ogen": `build github.com/ogen-go/ogen/cmd/ogen; mv bin/ogen bin/ogen-generator
			bin/ogen-generator -loglevel error -config ogen/ogen.yml -target ogen/api "$1/openapi-3.0.json" >&2; build ./ogen; echo "$PWD/bin/ogen"`,
		"openapi-typescript": `packages; npx openapi-typescript "$1/openapi.json" -o ts/api/schema.d.ts >&2
			npx tsc --strict --target es2022 --module nodenext ts/client.ts >&2; echo "$2 $PWD/ts/client.js"`,
	} {
		t.Run(name, func(t *testing.T) {
			host, twoPersonHost := name, name+"-guarded"
			env.addHosts(host)
			env.addTwoPersonHosts(twoPersonHost)
			program := strings.Fields(runToolScript(t, script, dir, must.Get(exec.LookPath("node"))(t)))
			ctx, cancel := context.WithTimeout(t.Context(), lab.DefaultTimeout)
			defer cancel()
			out, err := env.Client.Exec(ctx, lab.Command{
				Argv: append(program, env.firstWitnessURL(""), token, host, twoPersonHost),
				Env:  []string{"SSL_CERT_FILE=" + env.Admin.CA, "NODE_EXTRA_CA_CERTS=" + env.Admin.CA},
			})
			t.Log(out)
			must.NoError(t, err)
			must.NoError(t, lab.CheckContains(out, "order: done confirmed\n", "proof: observed-off off true\n",
				"event: fence-off-confirmed\n", "taken back: refused none\n", "error: not-found\n"))
			hostOffs := env.commandTimes(host, "ForceOff")
			twoPersonOffs := env.commandTimes(twoPersonHost, "ForceOff")
			if len(hostOffs) != 1 || len(twoPersonOffs) != 0 {
				t.Errorf("%s was powered off at %v, and %s at %v", host, hostOffs, twoPersonHost, twoPersonOffs)
			}
		})
	}
}
