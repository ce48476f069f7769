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

// targeted is an input that is about one cluster, host, witness or order.
type targeted interface {
	target(s *witness.State) access.Target
}

func (op *operation) target(s *witness.State, in any) access.Target {
	if in, ok := in.(targeted); ok {
		return in.target(s)
	}
	return access.Target{AllowPartial: op.part}
}

// handler puts a function at the route of an operation: see reads, answers, raw and plain.
type handler func(a *API, h huma.API, op *operation, tag string)

// body is an input or an output that is nothing but JSON.
type body[T any] struct{ Body T }

// file is an answer that is no JSON.
type file struct {
	ContentType string `header:"Content-Type"`
	Body        []byte
}

// reads serves a function of the state, which is linearizable if the caller asks for that.
func reads[I interface{ consistent() bool }, O any](f func(context.Context, *witness.State, *I) (O, error)) handler {
	return func(a *API, h huma.API, op *operation, tag string) {
		answers(func(ctx context.Context, in *I) (out O, err error) {
			s, err := a.read(ctx, (*in).consistent())
			if err == nil {
				out, err = f(ctx, s, in)
				a.stamp(&out, s)
			}
			return out, err
		})(a, h, op, tag)
	}
}

// answers serves a function whose result is the JSON of the answer.
func answers[I, O any](f func(context.Context, *I) (O, error)) handler {
	return func(a *API, h huma.API, op *operation, tag string) {
		raw(func(ctx context.Context, in *I) (*body[O], error) {
			out, err := f(ctx, in)
			a.stamp(&out, a.b.State())
			return &body[O]{out}, err
		})(a, h, op, tag)
	}
}

// raw serves a function that says status, headers or a stream itself, as the framework takes them.
// It is called for those only who may, and its errors become [Error] bodies.
func raw[I, O any](f func(context.Context, *I) (*O, error)) handler {
	return func(a *API, h huma.API, op *operation, tag string) {
		huma.Register(h, op.describe(h, tag), func(ctx context.Context, in *I) (out *O, err error) {
			if len(callerOf(ctx).faults) > 0 {
				return nil, huma.Error400BadRequest("") // ownErrors adds them
			}
			if err = cmp.Or(a.authorize(ctx, op, in), op.absent); err == nil {
				out, err = f(ctx, in)
			}
			if err != nil {
				return nil, a.fail(err, a.clusterOf(op.target(a.b.State(), in)))
			}
			return out, nil
		})
	}
}

// around stands between the router and the framework, for every operation but pages.
func (a *API) around(ctx huma.Context, next func(huma.Context)) {
	r, w := humago.Unwrap(ctx)
	c := callerOf(r.Context())
	serve := func(w http.ResponseWriter, r *http.Request) {
		next(&ownStatus{humaContext: humago.NewContext(ctx.Operation(), r, w)})
	}
	if c.faults = a.faults(ctx.Operation(), r); len(c.faults) == 0 && c.op.watchable() {
		a.watch(w, r, serve)
	} else {
		serve(w, r)
	}
}

// plain serves what is no JSON.
func plain(f http.HandlerFunc) handler {
	return func(a *API, _ huma.API, op *operation, _ string) {
		a.mux.HandleFunc(op.route, func(w http.ResponseWriter, r *http.Request) {
			if !op.readInClear(r) {
				if err := a.authorize(r.Context(), op, nil); err != nil {
					a.refuse(w, r, err)
					return
				}
			}
			f(w, r)
		})
	}
}

// readInClear says that a request is for the metrics, on a port where whoever sees the network reads them anyway.
func (op *operation) readInClear(r *http.Request) bool { return op.id == "metrics" && r.TLS == nil }

func (op *operation) describe(h huma.API, tag string) huma.Operation {
	method, path, _ := strings.Cut(op.route, " ")
	schema := h.OpenAPI().Components.Schemas.Schema(reflect.TypeFor[Problem](), true, "")
	var params []*huma.Param
	if op.watchable() {
		params = watchParams(op)
	}
	return huma.Operation{
		OperationID: op.id, Method: method, Path: path, Summary: op.summary, Tags: []string{tag}, Parameters: params, MaxBodyBytes: cmp.Or(op.maxBody, maxBody),
		BodyReadTimeout: -1, // the body is here; a deadline would end the waiting requests
		Responses: map[string]*huma.Response{"default": {
			Description: "The request failed. The `code` field identifies the kind of error.",
			Content:     map[string]*huma.MediaType{problemType: {Schema: schema}},
		}},
	}
}

// clusterOf names the cluster that explains a failure. A request that has ended says that itself.
func (a *API) clusterOf(t access.Target) string {
	switch {
	case t.RequestID != "":
		return ""
	case t.Host != "":
		return a.clusterOn(t.Host)
	}
	return t.Cluster
}
