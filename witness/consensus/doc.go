// Package consensus replicates the state of a witness to the other witnesses. It runs
// hashicorp/raft around the deterministic state machine of package witness, and owns everything
// that consensus needs: the log on disk, the peer port, the cluster clock and the deadlines of
// leases.
//
// A [Node] is opened once and runs once:
//
//	n, err := consensus.Open(consensus.Options{Name: "a", DataDir: dir, …})
//	go n.Run(ctx)
//	res, err := n.Propose(ctx, entry.Noop{})
//
// The package follows three rules. docs/dev/consensus.md gives the reasons.
//
//   - Readers get a published, immutable state ([Node.State]). They never block the state machine,
//     and the state machine never blocks them.
//   - A leader verifies its leadership before every response that must not be stale
//     ([Node.VerifyLeader]). After the call has begun, it asks a majority of the voters whether
//     their Raft term has advanced.
//   - A lease may expire late, but never early. Only the leader tracks deadlines. It inherits no
//     deadline from its predecessor, and treats a pause of its own process like a new election.
//
// The package makes no decisions about clusters or hosts; package leader does. It does not
// implement Raft either. Elections and replication belong to the library, and this package adds
// what the library lacks. "Raft thesis" in comments means Ongaro, Consensus: Bridging Theory and
// Practice (2014). A "hello" is the status message that witnesses exchange every two seconds.
//
// Start with node.go and run.go, then follow one write through propose.go, fsm.go and read.go. The
// other files cover these subjects:
//
//   - Leadership: leadership.go, verify.go, early_election.go and commit_notify.go.
//   - Leases: lease.go, lease_renew.go, checkpoint.go and package lessor.
//   - Communication between witnesses: transport.go, handshake.go, rpc.go, rpc_client.go and
//     hello.go.
//   - Membership: members.go, member_change.go, move.go, feature_level.go and impairment.go.
//   - Safeguards: service.go, binding.go, divergence.go, skip.go and trust.go.
//   - Storage: store.go, disk.go, identity.go, rollback.go and restore.go. The log itself is in
//     package raftlog.
package consensus
