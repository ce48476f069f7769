package httpapi

import "net/http"

// Listed says whether the table of operations has one.
func Listed(id string) bool { _, ok := operations[id]; return ok }

// Undecided adds a path that the table of operations does not have.
func (a *API) Undecided(pattern string) { a.mux.Handle(pattern, http.NotFoundHandler()) }
