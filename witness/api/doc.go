// Package api defines request and response types of the HTTP API. It depends on no server package, and
// other modules may import it. Package client sends the requests, and docs/http-api.md describes them.
//
// The package covers fencing, events, leases and agent tasks. [Request], [Action], [Host], [Cluster] and
// [Event] contain only the fields that clients need. The OpenAPI document at /openapi.json lists all fields.
package api
