// Package hostnet prepares the network of a witness's machine for the routes whose next hop is the
// witness itself. It needs the capability CAP_NET_ADMIN, unless the operator has made the settings.
package hostnet
