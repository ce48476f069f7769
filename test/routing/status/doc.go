// Package status tests what the witnesses report about the routing, against real routers and
// databases.
package status
