// Package httpapi serves the JSON API of a witness under /v1, as well as health endpoints, metrics,
// an event stream and the role checks of load balancers.
//
// Every witness serves the whole API. Reads use the local state and report its age, and
// consistent=1 makes a read linearizable. Writes go to the Raft leader through [Backend]. A witness
// without a quorum refuses writes but keeps serving reads, so that a load balancer does not take a
// healthy primary out of service.
//
// The package makes no decisions. It returns the state, converted by package apiconv, and proposes
// commands. The request and response bodies are in the packages api and adminapi. Only the daemon
// imports httpapi.
//
// Start with the table in operations.go. The name of every other file starts with its feature:
//
//	server     routing, limits, errors and pagination
//	watch      ETags and long polling
//	openapi    the document at /openapi.json, generated from the table and the types
//	access     authentication, sessions, principals and tokens
//	alert      alerts, receivers and health checks
//	cluster    clusters, leases, requests and their history
//	config     the configuration and its secrets
//	dns        zones and pools
//	events     events and the audit log
//	fencing    hosts and power actions
//	recovery   plans, executions, drills and reports
//	service    business services
//	status     the status, the overview and the site map
//	webui      the files and the live updates of the web UI
//	witness    membership, certificates, backups and appliance settings
package httpapi
