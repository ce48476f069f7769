package httpapi

import (
	"net/http"
	"reflect"
)

// Undecided adds a path that the table of operations does not have.
func (a *API) Undecided(pattern string) { a.mux.Handle(pattern, http.NotFoundHandler()) }

// SchemaTypes returns the Go types of all requests and responses.
func (a *API) SchemaTypes() (all []reflect.Type) {
	for name := range a.schemas.Map() {
		all = append(all, a.schemas.TypeFromRef("#/components/schemas/"+name))
	}
	return all
}
