package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"mime"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/getkin/kin-openapi/openapi3"
)

// tighten takes out of a description all the room that it leaves for later releases: this one has to say what it does.
func tighten(doc *openapi3.T) {
	for _, s := range doc.Components.Schemas {
		s.Value.AdditionalProperties = openapi3.AdditionalProperties{Has: new(false)}
		for _, p := range s.Value.Properties {
			if words, ok := p.Value.Extensions["x-extensible-enum"].([]any); ok {
				p.Value.Enum = append(words, "")
			}
		}
	}
}

// usual are the headers of HTTP itself, and those that the description gives to every answer in words.
var usual = regexp.MustCompile(`^(Date|Content-(Type|Length)|Cache-Control|Vary|X-Accel-Buffering|` +
	`X-Content-Type-Options|Quorate-(Node|Index|Age)|X-Request-Id|Traceparent)$`)

// judge returns what is wrong with an answer.
func (s *suite) judge(op *operation, role string, r *request, res *http.Response, body []byte) error {
	if err := described(op, res, body); err != nil {
		return err
	}
	var problem struct {
		Code, Rule, Message string
		Alone               bool `json:"read_only"`
		Valid               any
	}
	_ = json.Unmarshal(body, &problem) // a success has none
	refused := strings.Contains(res.Header.Get("Content-Type"), "problem")
	roles, closed := op.Extensions["x-roles"].([]any)
	lacksFencePermission := strings.Contains(problem.Message, "does not have the fence permission")
	isExpectedRefusal := lacksFencePermission && role == "operator" && mayRunFailover(op, r)
	hasWrongRole := problem.Rule == "access.role" && !isExpectedRefusal
	switch may := slices.Contains(roles, any(role)); {
	case refused && res.StatusCode >= 500 && (problem.Code != "no-quorum" || !s.NoMajority && !problem.Alone):
		return errors.New("it is the witness that has failed")
	case !refused && r.broken != "" && problem.Valid != false: // to find faults is the success of validate-config
		return errors.New("accepted: " + r.broken)
	case !refused && closed && !may:
		return errors.New("accepted of a role that may not")
	case may && op.Extensions["x-permission"] != nil && (res.StatusCode == http.StatusUnauthorized || hasWrongRole):
		return errors.New("a role that has the permission was refused")
	}
	return nil
}

// mayRunFailover reports whether a request can run the steps of a recovery plan in failover mode.
// Those steps power hosts off, so they require the fence permission in addition to x-permission.
func mayRunFailover(op *operation, r *request) bool {
	switch op.OperationID {
	case "start-plan", "start-failback":
		return strings.Contains(r.body, `"mode":"failover"`)
	case "abort-execution":
		return strings.Contains(r.body, `"rollback":true`)
	case "resume-execution":
		return true // The request does not show the mode of the execution.
	}
	return false
}

// described returns an error unless the description has an answer: its status by number, its headers, its type, each field and word.
func described(op *operation, res *http.Response, body []byte) error {
	answer := op.Responses.Value(fmt.Sprint(res.StatusCode))
	if answer == nil {
		return errors.New("the status is not described")
	}
	headers := map[string]bool{"Deprecation": op.Deprecated, "Sunset": op.Deprecated, "Etag": op.Parameters.GetByInAndName("header", "If-None-Match") != nil}
	for name, h := range answer.Value.Headers {
		headers[http.CanonicalHeaderKey(name)] = true
		if text := res.Header.Get(name); text != "" && !fits(h.Value.Schema.Value, text) {
			return errors.New("the header " + name + " is not as described")
		}
	}
	for name := range res.Header {
		if !headers[name] && !usual.MatchString(name) {
			return errors.New("the header " + name + " is not described")
		}
	}
	for _, name := range []string{"Quorate-Node", "Quorate-Index", "Quorate-Age", "X-Request-Id"} {
		if res.Header.Get(name) == "" {
			return errors.New("the header " + name + " is missing")
		}
	}
	if len(answer.Value.Content) == 0 && len(body) == 0 {
		return nil
	}
	kind, _, _ := mime.ParseMediaType(res.Header.Get("Content-Type"))
	content, texts := answer.Value.Content[kind], [][]byte{body}
	switch {
	case content == nil:
		return errors.New("the type " + kind + " is not described")
	case kind == "text/event-stream":
		texts = nil
		for _, m := range data.FindAllSubmatch(body, -1) {
			texts = append(texts, m[1])
		}
	case !strings.HasSuffix(kind, "json"):
		return nil
	}
	for _, text := range texts {
		var v any
		if err := json.Unmarshal(text, &v); err != nil {
			return err
		}
		if err := content.Schema.Value.VisitJSON(v, openapi3.VisitAsResponse(), openapi3.EnableFormatValidation()); err != nil {
			return errors.New(index.ReplaceAllString(err.Error(), "/N"))
		}
	}
	return nil
}

var data, index = regexp.MustCompile(`(?m)^data: (.*)\n`), regexp.MustCompile(`/\d+`)

// fits says whether the text of a header or a parameter is a value of a schema.
func fits(s *openapi3.Schema, text string) bool {
	var v any = text
	switch {
	case s.Type.Is("array"):
		return !slices.ContainsFunc(strings.Split(text, ","), func(item string) bool { return !fits(s.Items.Value, item) })
	case s.Type.Is("boolean") && (text == "0" || text == "1"): // as in docs/reference/http-api.md
		return true
	case !s.Type.Is("string") && json.Unmarshal([]byte(text), &v) != nil:
		return false
	}
	return s.VisitJSON(v, openapi3.EnableFormatValidation()) == nil
}
