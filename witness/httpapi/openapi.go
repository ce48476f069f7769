package httpapi

import (
	"bytes"
	_ "embed"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"

	"github.com/danielgtaylor/huma/v2"
	asyaml "github.com/danielgtaylor/huma/v2/yaml"
	"go.yaml.in/yaml/v3"

	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
)

// The framework describes what it can see in the Go types, and checks requests by that. The rest of the truth is added here, to a
// copy, when somebody first asks for it: from the table of operations, and from description.yaml.

//go:embed description.yaml
var notesText []byte

// notes is description.yaml.
type notes struct {
	Document object
	Errors   map[string]struct {
		Name, Description string
		Headers           []string
	}
	Operations map[string]object
	Words      []struct {
		Of, Are []string
		Open    bool
	}
	Units map[string][]string

	asked map[string]bool // the schemas of requests
}

func readNotes() (n notes) {
	sure(yaml.Unmarshal(notesText, &n))
	return n
}

// sure is for what depends on the source code alone, so that any test finds it.
func sure(err error) {
	if err != nil {
		panic(err)
	}
}

// publish serves the description in its four forms, and lets former routes say when they go. It comes before the operations.
func (a *API) publish(h huma.API) {
	for version, name := range map[string]string{"3.1.0": "GET /openapi", "3.0.3": "GET /openapi-3.0"} {
		text := sync.OnceValue(func() []byte {
			raw, err := json.Marshal(a.description(h.OpenAPI(), version))
			sure(err)
			return raw
		})
		forms := map[string]func() []byte{"json": text, "yaml": sync.OnceValue(func() []byte {
			var out bytes.Buffer
			sure(asyaml.Convert(&out, bytes.NewReader(text())))
			return out.Bytes()
		})}
		for form, text := range forms {
			a.routes[name+"."+form] = operation{id: "openapi", may: access.PermissionRead, part: true} // for whoever is known
			a.mux.HandleFunc(name+"."+form, func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Content-Type", "application/openapi+"+form)
				_, _ = w.Write(text()) // a client that is gone needs no answer
			})
		}
	}
}

// description returns the whole document in a version of OpenAPI.
func (a *API) description(of *huma.OpenAPI, version string) object {
	n, doc := readNotes(), copyOf(of)
	schemas := at(doc, "components", "schemas")
	n.asked = reached(doc, "requestBody")
	n.types(schemas, of.Components.Schemas)
	overlay(doc, copyOf(n.Document))
	problem := at(doc, "paths", "/v1/status", "get", "responses", "default")["content"]
	for _, e := range n.Errors {
		answer := at(doc, "components", "responses", e.Name)
		answer["description"], answer["content"] = e.Description, problem
		withHeaders(answer, e.Headers...)
	}
	for _, rows := range a.operations() {
		for _, op := range rows {
			described := operationAt(doc, op.route)
			n.complete(described, &op)
		}
	}
	letAnswersGrow(doc)
	walk(doc, func(o object) { delete(o, "patternDescription") }) // the framework's own word, for its errors
	if doc["openapi"] = version; version < "3.1" {
		doc = copyOf(doc)
		downgrade(doc)
	}
	return doc
}

func operationAt(doc object, route string) object {
	method, path, _ := strings.Cut(route, " ")
	return at(doc, "paths", path, strings.ToLower(method))
}

// complete adds to an operation who may ask, the headers, and every answer.
func (n *notes) complete(o object, op *operation) {
	params, _ := o["parameters"].([]any)
	takes := map[any]bool{}
	for _, p := range params {
		p := p.(object)
		takes[p["name"]] = true
		n.unit(at(p, "schema"), p["name"].(string))
		notNull(at(p, "schema"))
		delete(at(p, "schema"), "description") // the parameter has it
	}
	errors, headers := []string{"default", "429", "500"}, []string{"X-Request-Id", "Traceparent"}
	if !op.free || !strings.HasPrefix(op.route, "GET") {
		errors = append(errors, "400", "401", "403", "404", "503")
	}
	if !strings.HasPrefix(op.route, "GET") {
		errors, headers = append(errors, "409", "413", "422"), append(headers, api.HeaderBy, api.HeaderReason, api.HeaderTicket)
	}
	if o["requestBody"] != nil && op.maxBody == 0 { // the others are files
		errors = append(errors, "415")
	}
	if takes["If-Match"] {
		errors = append(errors, "412")
	}
	for _, name := range headers {
		if !takes[name] {
			params = append(params, ref("parameters", name))
		}
	}
	o["parameters"] = params
	answers := at(o, "responses")
	for _, status := range errors {
		if answers[status] == nil || status == "default" {
			answers[status] = ref("responses", n.Errors[status].Name)
		}
	}
	if takes["If-None-Match"] {
		withHeaders(at(answers, "200"), "ETag")
		withHeaders(at(answers, "304"), "ETag")
		at(answers, "304")["description"] = "The resource has not changed since the ETag in If-None-Match."
	}
	op.whoMay(o)
	overlay(o, copyOf(n.Operations[op.id]))
	for status := range answers {
		answer := at(answers, status)
		if content, _ := answer["content"].(object); content["text/event-stream"] != nil {
			delete(answer, "headers") // findings/ogen-events-with-headers.sh
		} else if answer["$ref"] == nil {
			withHeaders(answer, "Quorate-Node", "Quorate-Index", "Quorate-Age", "X-Request-Id", "Traceparent")
		}
	}
}

func (op *operation) whoMay(o object) {
	known := []any{object{"token": []any{}}, object{"certificate": []any{}}}
	switch {
	case op.open:
		o["security"], o["description"] = []any{}, "No authentication is required."
	case op.probe:
		o["security"], o["description"] = append(known, object{}), "No authentication is required, unless `access.role_checks` is set to `authenticated` on the witness."
	default:
		roles := access.RolesWithPermission(op.may)
		if (access.Grant{Role: "cluster:NAME"}).Allows(op.may) {
			roles = append(roles, "cluster:NAME")
		}
		o["security"], o["x-permission"], o["x-roles"] = known, op.may, roles
		o["description"] = fmt.Sprintf("Requires the %s permission. Roles with this permission: %s.", op.may, strings.Join(roles, ", "))
	}
}

func withHeaders(answer object, names ...string) {
	for _, name := range names {
		at(answer, "headers")[name] = ref("headers", name)
	}
}

func ref(kind, name string) object { return object{"$ref": "#/components/" + kind + "/" + name} }
