package httpapi

import "net/http"

// Undecided adds a path that the table of operations does not have.
func (a *API) Undecided(pattern string) { a.mux.Handle(pattern, http.NotFoundHandler()) }
