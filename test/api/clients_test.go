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

// The description as a witness serves it: validators have nothing to say, and clients that are generated from it work.
func TestGenerated(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	dir := fetch(t, r.admin(), r.Nodes[0], "openapi.json", "openapi.yaml", "openapi-3.0.json", "openapi-3.0.yaml")
	token := r.principal("anna", access.KindUser, api.Grant{Role: "fencer"})

	t.Run("validators", func(t *testing.T) {
		const validate = `packages; build github.com/getkin/kin-openapi/cmd/validate
			node ts/lint.js "$1"/*; for f in "$1"/*; do bin/validate "$f" 2>&1 || true; done`
		if said := inTools(t, validate, dir); said != "" {
			t.Error(said)
		}
		spoilt := t.TempDir()
		lab.WriteFile(t, spoilt, "openapi.json", strings.Replace(lab.ReadFile(t, dir, "openapi.json"), "/v1/dns/{zone}", "/v1/dns/{name}", 1))
		must.NoError(t, lab.CheckContains(inTools(t, validate, spoilt), "path-parameters-defined", "Validation error"))
	})

	// Each script makes a program, and prints how it is started.
	for name, script := range map[string]string{
		"oapi-codegen": `build github.com/oapi-codegen/oapi-codegen/v2/cmd/oapi-codegen; mkdir oapi/api
			bin/oapi-codegen -generate types,client -package api -o oapi/api/api.go "$1/openapi.json"; build ./oapi; echo "$PWD/bin/oapi"`,
		"ogen": `build github.com/ogen-go/ogen/cmd/ogen; mv bin/ogen bin/ogen-generator
			bin/ogen-generator -loglevel error -config ogen/ogen.yml -target ogen/api "$1/openapi-3.0.json" >&2; build ./ogen; echo "$PWD/bin/ogen"`,
		"openapi-typescript": `packages; npx openapi-typescript "$1/openapi.json" -o ts/api/schema.d.ts >&2
			npx tsc --strict --target es2022 --module nodenext ts/client.ts >&2; echo "$2 $PWD/ts/client.js"`,
	} {
		t.Run(name, func(t *testing.T) {
			host, guarded := name, name+"-guarded"
			r.hosts(host)
			r.guarded(guarded)
			program := strings.Fields(inTools(t, script, dir, must.Get(exec.LookPath("node"))(t)))
			ctx, cancel := context.WithTimeout(t.Context(), lab.DefaultTimeout)
			defer cancel()
			out, err := r.Client.Exec(ctx, lab.Command{
				Argv: append(program, r.url(""), token, host, guarded), Env: []string{"SSL_CERT_FILE=" + r.Admin.CA, "NODE_EXTRA_CA_CERTS=" + r.Admin.CA},
			})
			t.Log(out)
			must.NoError(t, err)
			must.NoError(t, lab.CheckContains(out, "order: done confirmed\n", "proof: observed-off off true\n", "event: fence-off-confirmed\n", "taken back: refused none\n", "error: not-found\n"))
			if a, b := r.told(host, "ForceOff"), r.told(guarded, "ForceOff"); len(a) != 1 || len(b) != 0 {
				t.Errorf("%s was powered off at %v, and %s at %v", host, a, guarded, b)
			}
		})
	}
}
