package httpapi

import (
	"net/http"
	"reflect"
)

// Undecided registers a route that is not in the table of operations.
func (a *API) Undecided(pattern string) { a.mux.Handle(pattern, http.NotFoundHandler()) }

// SchemaTypes returns the Go types of all requests and responses.
func (a *API) SchemaTypes() (all []reflect.Type) {
	schemas := a.generateOpenAPI().Components.Schemas
	for name := range schemas.Map() {
		all = append(all, schemas.TypeFromRef("#/components/schemas/"+name))
	}
	return all
}

// HasCompressor reports whether the shared compressor is in memory.
func HasCompressor() bool {
	sharedCompressor.Lock()
	defer sharedCompressor.Unlock()
	return sharedCompressor.writer.Value() != nil
}
