// Package provider writes names into zones that somebody else serves: a DNS
// provider with an API, or a name server that takes updates.
//
// It uses the record types of github.com/libdns/libdns, but not its interfaces, which have no conditional
// write. Without one, a witness that was paused could restore the address of an old primary.
//
// It does not decide what a name is to say. Start at Target.Write in provider.go; open.go has the table of drivers.
package provider
