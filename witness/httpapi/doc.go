// Package httpapi is the JSON API of a witness under /v1, with health,
// metrics, an event stream and the role checks of load balancers.
//
// Every witness serves all of it. Reads come from the local state and say how
// old that is; consistent=1 makes one linearizable. Writes go to the leader
// through [Backend]. Without contact to a quorum a witness refuses writes and
// goes on answering reads, so a load balancer that asks it does not take down
// a healthy primary.
//
// The package makes no decisions. It shows the state, converted by package apiconv, and proposes requests.
// The request and response bodies are in the packages api and adminapi. Only the daemon imports httpapi.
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
//	status     the status, the overview and the site map
//	webui      the files and the live updates of the web UI
//	witness    membership, certificates, backups and appliance settings
package httpapi
