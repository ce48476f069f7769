// Package provider writes names into zones that somebody else serves: a DNS
// provider with an API, or a name server that takes updates.
//
// Records are those of github.com/libdns/libdns, and every module of libdns can be a
// provider by [Plain]. Its interfaces know no condition, though, and a name that follows
// a failover needs one: a writer that slept must not put back what was before. Providers
// that can do it therefore implement [Provider] themselves.
//
// It does not decide what a name is to say. Start at Target.Write in provider.go; open.go has the table of drivers.
package provider
