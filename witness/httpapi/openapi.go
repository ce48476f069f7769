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

// The huma framework generates an OpenAPI document from the Go types, and validates requests
// against it. This file completes a copy of that document from the table of operations and from
// description.yaml, when a client first requests it.

//go:embed description.yaml
var annotationsYAML []byte

// annotations is the parsed content of description.yaml.
type annotations struct {
	Document object
	Errors   map[string]struct {
		Name, Description string
		Headers           []string
	}
	Operations map[string]object
	// Words lists the values of each enum (Are) and the fields that use it (Of). An open enum may
	// gain values.
	Words []struct {
		Of, Are []string
		Open    bool
	}
	// Units maps each unit to the fields and parameters that have it.
	Units map[string][]string
	// Descriptions has the descriptions of body fields that are too long for a struct tag. A key
	// names the declaring struct and the field, such as api.FenceRequest.Requester.
	Descriptions map[string]string

	requestSchemas map[string]bool // requestSchemas has the names of the schemas that request bodies use.
}

func readAnnotations() (n annotations) {
	panicOnError(yaml.Unmarshal(annotationsYAML, &n))
	return n
}

// panicOnError panics if err is not nil. It is only for errors that depend on the source code
// alone, which any test would find.
func panicOnError(err error) {
	if err != nil {
		panic(err)
	}
}

// registerOpenAPIRoutes serves the document as OpenAPI 3.1 and 3.0, each in JSON and in YAML. Each
// form is built on its first request.
func (a *API) registerOpenAPIRoutes() {
	for version, name := range map[string]string{"3.1.0": "GET /openapi", "3.0.3": "GET /openapi-3.0"} {
		text := sync.OnceValue(func() []byte {
			raw, err := json.Marshal(a.buildOpenAPIDocument(a.generateOpenAPI(), version))
			panicOnError(err)
			return raw
		})
		forms := map[string]func() []byte{"json": text, "yaml": sync.OnceValue(func() []byte {
			var out bytes.Buffer
			panicOnError(asyaml.Convert(&out, bytes.NewReader(text())))
			return out.Bytes()
		})}
		for form, text := range forms {
			// Any caller with some read permission may fetch the document.
			a.routes[name+"."+form] = operation{id: "openapi", permission: access.PermissionRead, partial: true}
			a.mux.HandleFunc(name+"."+form, func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Content-Type", "application/openapi+"+form)
				_, _ = w.Write(text()) // A client that has disconnected needs no response.
			})
		}
	}
}

// buildOpenAPIDocument returns a copy of the generated document, completed with the annotations and
// the table of operations, in the given version of OpenAPI.
func (a *API) buildOpenAPIDocument(generated *huma.OpenAPI, version string) object {
	notes, doc := readAnnotations(), toJSONObject(generated)
	// The framework omits the schemas to which nothing refers, such as that of the events in a stream.
	schemas := toJSONObject(generated.Components.Schemas)
	objectAt(doc, "components")["schemas"] = schemas
	notes.requestSchemas = reachableSchemas(doc, "requestBody")
	notes.completeSchemas(schemas, generated.Components.Schemas)
	mergePatch(doc, toJSONObject(notes.Document))
	problem := objectAt(doc, "paths", "/v1/status", "get", "responses", "default")["content"]
	for _, e := range notes.Errors {
		answer := objectAt(doc, "components", "responses", e.Name)
		answer["description"], answer["content"] = e.Description, problem
		addHeaderRefs(answer, e.Headers...)
	}
	for _, rows := range a.operationTable() {
		for _, op := range rows {
			described := operationAt(doc, op.route)
			notes.completeOperation(described, &op)
		}
	}
	allowUnknownResponseFields(doc)
	// This keyword is not standard. The framework uses it only for its error messages.
	walkObjects(doc, func(o object) { delete(o, "patternDescription") })
	doc["openapi"] = version
	if version < "3.1" {
		doc = toJSONObject(doc)
		downgradeToOpenAPI30(doc)
	}
	return doc
}

// operationAt returns the part of the document for a route of the form "METHOD /path".
func operationAt(doc object, route string) object {
	method, path, _ := strings.Cut(route, " ")
	return objectAt(doc, "paths", path, strings.ToLower(method))
}

// completeOperation adds the common request headers, the possible error responses, the response
// headers and the security requirements to the description o of an operation.
func (n *annotations) completeOperation(o object, op *operation) {
	params, _ := o["parameters"].([]any)
	hasParam := map[any]bool{}
	for _, p := range params {
		p := p.(object)
		hasParam[p["name"]] = true
		n.annotateUnit(objectAt(p, "schema"), p["name"].(string))
		removeNullType(objectAt(p, "schema"))
		delete(objectAt(p, "schema"), "description") // The parameter has the same description.
	}
	errorStatuses, headers := []string{"default", "429", "500"}, []string{"X-Request-Id", "Traceparent"}
	// A read that is exempt from rate limits is described without these errors.
	if !op.unlimited || !strings.HasPrefix(op.route, "GET") {
		errorStatuses = append(errorStatuses, "400", "401", "403", "404", "503")
	}
	if !strings.HasPrefix(op.route, "GET") {
		errorStatuses, headers = append(errorStatuses, "409", "413", "422"), append(headers, api.HeaderBy,
			api.HeaderReason, api.HeaderTicket)
	}
	// Operations with their own size limit accept files of any type.
	if o["requestBody"] != nil && op.maxBody == 0 {
		errorStatuses = append(errorStatuses, "415")
	}
	if hasParam["If-Match"] {
		errorStatuses = append(errorStatuses, "412")
	}
	for _, name := range headers {
		if !hasParam[name] {
			params = append(params, componentRef("parameters", name))
		}
	}
	o["parameters"] = params
	responses := objectAt(o, "responses")
	for _, status := range errorStatuses {
		if responses[status] == nil || status == "default" {
			responses[status] = componentRef("responses", n.Errors[status].Name)
		}
	}
	if hasParam["If-None-Match"] {
		addHeaderRefs(objectAt(responses, "200"), "ETag")
		addHeaderRefs(objectAt(responses, "304"), "ETag")
		objectAt(responses, "304")["description"] = "The resource has not changed since the ETag in If-None-Match."
	}
	op.describeSecurity(o)
	mergePatch(o, toJSONObject(n.Operations[op.id]))
	for status := range responses {
		response := objectAt(responses, status)
		if content, _ := response["content"].(object); content["text/event-stream"] != nil {
			delete(response, "headers") // See findings/ogen-events-with-headers.sh.
		} else if response["$ref"] == nil {
			addHeaderRefs(response, "Quorate-Node", "Quorate-Index", "Quorate-Age", "X-Request-Id", "Traceparent")
		}
	}
}

// describeSecurity adds the authentication methods of an operation to its description o, along with
// the required permission and the roles that have it.
func (op *operation) describeSecurity(o object) {
	known := []any{object{"token": []any{}}, object{"certificate": []any{}}}
	switch {
	case op.public:
		o["security"], o["description"] = []any{}, "No authentication is required."
	case op.probe:
		o["security"], o["description"] = append(known, object{}), "No authentication is required, "+
			"unless `access.role_checks` is set to `authenticated` on the witness."
	default:
		roles := access.RolesWithPermission(op.permission)
		if (access.Grant{Role: "cluster:NAME"}).Allows(op.permission) {
			roles = append(roles, "cluster:NAME")
		}
		o["security"] = known
		o["x-permission"] = op.permission
		o["x-roles"] = roles
		o["description"] = fmt.Sprintf("Requires the %s permission. Roles with this permission: %s.",
			op.permission, strings.Join(roles, ", "))
	}
}

// addHeaderRefs adds references to shared header definitions to the description of a response.
func addHeaderRefs(response object, names ...string) {
	for _, name := range names {
		objectAt(response, "headers")[name] = componentRef("headers", name)
	}
}

// componentRef returns a reference to a shared component of the document.
func componentRef(kind, name string) object {
	return object{"$ref": "#/components/" + kind + "/" + name}
}
