// Package probe looks at hosts from this witness and reports edges.
//
// Two kinds of sign of life are watched. Reach: can this witness open a TCP
// connection to any service of the host's member, at its declared
// addresses? Session: does the host keep its own connections to this witness? The
// second does not depend on the first, and together with the leader's watch of
// renewals they are what fast fencing asks to agree.
//
// How long a host must be silent depends on the link that this witness has measured: see link.go.
//
// A silence that this witness caused itself is reported as such: see [Hearing].
//
// Only edges are proposed, and a "down" is asserted again while it lasts. What
// has been reported is read back from the replicated state, so the reporter
// has no memory that could differ from what the others believe.
//
// Nothing is decided here, and the health checks of DNS pools are in pool/check. Start at [Reporter]; [Life] is
// the last look before a power-off counts as proven, and [Writes] measures outages for reports.
package probe
