package httpapi

import (
	"net/http"
	"reflect"
	"strings"
	"sync"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"

	"github.com/quorate/quorate/witness/api"
)

// registerRoutes adds all operations, the OpenAPI document and the web UI to the router.
func (a *API) registerRoutes() {
	a.registerOpenAPIRoutes()
	a.registerWebUIRoutes()
	for tag, rows := range a.operationTable() {
		for _, op := range rows {
			a.routes[op.route] = op
			a.mux.HandleFunc(op.route, a.newLazyHandler(&op, tag))
			if op.probe { // HAProxy's "option httpchk" sends OPTIONS requests.
				options := "OPTIONS" + strings.TrimPrefix(op.route, "GET")
				a.routes[options] = op
				a.mux.HandleFunc(options, a.serveAsGet)
			}
		}
	}
	a.mux.HandleFunc("/", a.notFound)
}

// newLazyHandler returns a handler that registers an operation with the huma framework when the
// first request arrives. Registering all operations takes several megabytes of memory, and a
// witness normally serves only a few of them.
//
// Each operation has its own instance of the framework, because a schema registry must not change
// while other requests are validated against it.
func (a *API) newLazyHandler(op *operation, tag string) http.HandlerFunc {
	handler := sync.OnceValue(func() http.Handler {
		route := &singleRoute{}
		op.register(a, a.newFramework(route), op, tag)
		return route
	})
	return func(w http.ResponseWriter, r *http.Request) { handler().ServeHTTP(w, r) }
}

// singleRoute is a [humago.Mux] with one handler, for requests that have already been routed.
type singleRoute struct{ http.HandlerFunc }

// HandleFunc sets the handler.
func (s *singleRoute) HandleFunc(_ string, handler func(http.ResponseWriter, *http.Request)) {
	s.HandlerFunc = handler
}

// newFramework returns an instance of the huma framework that adds its operations to mux.
func (a *API) newFramework(mux humago.Mux) huma.API {
	schemas := huma.NewMapRegistry("#/components/schemas/", schemaName)
	schemas.RegisterTypeAlias(reflect.TypeFor[api.Duration](), reflect.TypeFor[float64]())
	cfg := huma.DefaultConfig("Quorate witness", "")
	cfg.DocsPath, cfg.SchemasPath = "", "" // A documentation page would need a CDN.
	cfg.CreateHooks = nil                  // Responses get no $schema links.
	cfg.Transformers = []huma.Transformer{a.transformError}
	cfg.Components.Schemas = schemas
	cfg.OpenAPIPath = "" // registerOpenAPIRoutes serves the document instead.
	h := humago.New(mux, cfg)
	h.UseMiddleware(func(ctx huma.Context, next func(huma.Context)) { a.operationMiddleware(schemas, ctx, next) })
	return h
}

// generateOpenAPI returns the framework's description of all operations, including the schemas of
// their responses. It uses a temporary instance of the framework, so that the schemas can be freed
// afterwards.
func (a *API) generateOpenAPI() *huma.OpenAPI {
	h := a.newFramework(http.NewServeMux())
	for tag, rows := range a.operationTable() {
		for _, op := range rows {
			op.describesResponses = true
			op.register(a, h, &op, tag)
		}
	}
	generated := h.OpenAPI()
	generated.Info.Version = a.backend.NodeInfo().Version
	// The framework cannot see the types in a stream.
	generated.Components.Schemas.Schema(reflect.TypeFor[api.LiveEvent](), true, "")
	schemas := generated.Components.Schemas.Map()
	delete(schemas, "ErrorModel") // Clients never see the framework's own error types.
	delete(schemas, "ErrorDetail")
	return generated
}
