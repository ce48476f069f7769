// Package adminapi defines the request and response bodies of the HTTP API that contain types of
// server packages. Package httpapi serves these bodies, and witnessctl and package doctor read
// them. The package has no handlers.
//
// The bodies contain the configuration schema, such as [witness.Config], or a model that the server
// computes, such as a health status. The configuration schema is deliberately shared between the
// stored state, the YAML files and the API, so that a setting is defined in one place.
// [RequestStatusBody] and [EventsBody] are the complete forms of two bodies that package api has in
// a shorter form.
//
// Importing this package links the state machine. Package client and the agents must therefore use
// package api instead. Other modules should not import this package.
package adminapi
