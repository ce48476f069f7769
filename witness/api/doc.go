// Package api defines request and response types of the HTTP API. It depends on no server package,
// and other modules may import it. Package client sends the requests, and
// docs/reference/http-api.md describes them.
//
// Bodies that contain the configuration schema or a model that the server computes are in package
// adminapi. [Host], [Cluster], [RequestStatusBody] and [EventsBody] are shorter forms of types in
// that package, for clients that must not link the server. The OpenAPI document at /openapi.json
// lists all fields.
package api
