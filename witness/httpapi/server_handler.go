package httpapi

import (
	"cmp"
	"context"
	"net/http"
	"reflect"
	"strings"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
)

// targetedInput is an input that concerns one cluster, host, witness or request. The caller's
// permission is checked for that target.
type targetedInput interface {
	accessTarget(s *witness.State) access.Target
}

// accessTargetOf returns the target for the permission check of a call. An input without its own
// target requires the permission for everything. If the operation is partial, which means that its
// handler omits what the caller may not access, the permission for any one cluster or host is
// enough.
func (op *operation) accessTargetOf(s *witness.State, in any) access.Target {
	if in, ok := in.(targetedInput); ok {
		return in.accessTarget(s)
	}
	return access.Target{AllowPartial: op.partial}
}

// registerFunc adds a handler to the router, at the route of an operation. The functions
// serveState, serveJSON, serveRaw and servePlain create one.
type registerFunc func(a *API, h huma.API, op *operation, tag string)

// body is an input or an output that consists only of a JSON body.
type body[T any] struct{ Body T }

// file is a response that is sent as it is, with its own content type.
type file struct {
	ContentType string `header:"Content-Type"`
	Body        []byte
}

// serveState registers a handler that computes a JSON response from the state. The state is
// linearizable if the client asks for that.
func serveState[I interface{ isConsistent() bool }, O any](
	f func(context.Context, *witness.State, *I) (O, error),
) registerFunc {
	return func(a *API, h huma.API, op *operation, tag string) {
		serveJSON(func(ctx context.Context, in *I) (out O, err error) {
			s, err := a.readState(ctx, (*in).isConsistent())
			if err == nil {
				out, err = f(ctx, s, in)
				a.fillMeta(&out, s)
			}
			return out, err
		})(a, h, op, tag)
	}
}

// serveJSON registers a handler whose result is the JSON body of the response. It fills in the
// metadata of the result.
//
// The framework sees the body as a value of any type. Otherwise it would keep several megabytes of
// response schemas in memory, which only the OpenAPI document needs.
func serveJSON[I, O any](f func(context.Context, *I) (O, error)) registerFunc {
	return func(a *API, h huma.API, op *operation, tag string) {
		if op.describesResponses {
			op.responseSchema = bodySchema(h, reflect.TypeFor[body[O]]())
		}
		serveRaw(func(ctx context.Context, in *I) (*body[any], error) {
			out, err := f(ctx, in)
			a.fillMeta(&out, a.backend.State())
			return &body[any]{out}, err
		})(a, h, op, tag)
	}
}

// bodySchema registers and returns the schema of the only field of a [body] type.
func bodySchema(h huma.API, bodyType reflect.Type) *huma.Schema {
	return huma.SchemaFromField(h.OpenAPI().Components.Schemas, bodyType.Field(0), bodyType.Name()+"Body")
}

// serveRaw registers a handler that sets the status, the headers or a stream itself, in the way
// that the huma framework defines. The handler is called only if the request is well-formed, the
// caller is authorized and the operation is available. Its errors are converted to [Error] bodies.
func serveRaw[I, O any](f func(context.Context, *I) (*O, error)) registerFunc {
	return func(a *API, h huma.API, op *operation, tag string) {
		huma.Register(h, op.toHumaOperation(h, tag), func(ctx context.Context, in *I) (out *O, err error) {
			if len(callerOf(ctx).formatErrors) > 0 {
				return nil, huma.Error400BadRequest("") // transformError adds the format errors.
			}
			if err = cmp.Or(a.authorize(ctx, op, in), op.unavailable); err == nil {
				out, err = f(ctx, in)
			}
			if err != nil {
				return nil, a.toAPIError(err, a.clusterToExplain(op.accessTargetOf(a.backend.State(), in)))
			}
			return out, nil
		})
	}
}

// operationMiddleware runs between the router and the framework, for every operation except those
// of servePlain and the static files. It records the format errors of the request, and adds ETags
// and long polling to valid reads.
func (a *API) operationMiddleware(schemas huma.Registry, ctx huma.Context, next func(huma.Context)) {
	r, w := humago.Unwrap(ctx)
	c := callerOf(r.Context())
	serve := func(w http.ResponseWriter, r *http.Request) {
		next(&statusOverride{humaContext: humago.NewContext(ctx.Operation(), r, w)})
	}
	if c.formatErrors = findFormatErrors(schemas, ctx.Operation(), r); len(c.formatErrors) == 0 && c.op.isWatchable() {
		a.serveWatch(w, r, serve)
	} else {
		serve(w, r)
	}
}

// servePlain registers a plain net/http handler, which bypasses the framework but not
// authorization.
func servePlain(f http.HandlerFunc) registerFunc {
	return func(a *API, h huma.API, op *operation, _ string) {
		method, path, _ := strings.Cut(op.route, " ")
		h.Adapter().Handle(&huma.Operation{Method: method, Path: path}, func(ctx huma.Context) {
			r, w := humago.Unwrap(ctx)
			if !op.isPlaintextMetrics(r) {
				if err := a.authorize(r.Context(), op, nil); err != nil {
					a.writeError(w, r, err)
					return
				}
			}
			f(w, r)
		})
	}
}

// isPlaintextMetrics reports whether a request is for the metrics on a port without TLS. Such a
// request needs no authentication, because anyone who can observe the network could read the
// metrics anyway.
func (op *operation) isPlaintextMetrics(r *http.Request) bool {
	return op.id == "metrics" && r.TLS == nil
}

// bodyLimit returns the size limit of a request body, in bytes.
func (op *operation) bodyLimit() int64 { return cmp.Or(op.maxBody, op.maxJSONBody, maxBody) }

// toHumaOperation returns the description with which the operation is registered in the huma
// framework.
func (op *operation) toHumaOperation(h huma.API, tag string) huma.Operation {
	method, path, _ := strings.Cut(op.route, " ")
	var schema *huma.Schema
	if op.describesResponses {
		schema = h.OpenAPI().Components.Schemas.Schema(reflect.TypeFor[Problem](), true, "")
	}
	var params []*huma.Param
	if op.isWatchable() {
		params = watchParams(op)
	}
	responses := map[string]*huma.Response{"default": {
		Description: "The request failed. The `code` field identifies the kind of error.",
		Content:     map[string]*huma.MediaType{problemContentType: {Schema: schema}},
	}}
	if op.responseSchema != nil {
		responses["200"] = &huma.Response{
			Content: map[string]*huma.MediaType{"application/json": {Schema: op.responseSchema}},
		}
	}
	return huma.Operation{
		OperationID:     op.id,
		Method:          method,
		Path:            path,
		Summary:         op.summary,
		Tags:            []string{tag},
		Parameters:      params,
		MaxBodyBytes:    op.bodyLimit(),
		BodyReadTimeout: -1, // The body is already in memory, and a read deadline would end waiting requests.
		Responses:       responses,
	}
}

// clusterToExplain returns the cluster that an error response should refer to, or "". It returns ""
// for a stored request, whose status has its own explanation.
func (a *API) clusterToExplain(t access.Target) string {
	switch {
	case t.RequestID != "":
		return ""
	case t.Host != "":
		return a.clusterOnHost(t.Host)
	}
	return t.Cluster
}
