// Package view translates the replicated state into the view from which the DNS server of a witness
// answers. It also validates the DNS parts of a configuration.
//
// The package keeps the two sides independent. The state machine stores records as text and does
// not parse DNS, and the server in package dnsfailover knows only the names and addresses of
// clusters. Start reading at [Builder.View].
package view
