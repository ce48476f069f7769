// Package relay fences a machine by switching off its outlets on a relay or power strip with an
// HTTP API, and reads back that the outlets are off. The supported devices are described by a table
// in protocols.go, which lists the requests to send and the location of the state in each response.
// README.md is the documentation for operators.
package relay
