// Package probe monitors hosts from this witness and reports changes to the Raft log.
//
// It watches two independent kinds of sign of life:
//
//   - Reach: this witness can open a TCP connection to a service of the host's member, at the
//     host's configured addresses.
//   - Session: the host keeps its own connections to this witness open.
//
// Fast failover relies on the agreement of these signals and the Raft leader's tracking of lease
// renewals. How long a host must be silent depends on the link that this witness has measured (see
// link.go). If this witness caused the silence itself, it reports that instead (see
// [OverloadTracker]).
//
// Only changes are proposed, and a down signal is repeated while it lasts. The reporter reads its
// earlier reports back from the replicated state, so its memory cannot differ from what the other
// witnesses know.
//
// The package makes no decisions, and the health checks of DNS pools are in pool/healthcheck. Start
// reading at [Reporter]. [LivenessProber] is the last check before a power-off counts as confirmed,
// and [WriteProber] measures outages for reports.
package probe
