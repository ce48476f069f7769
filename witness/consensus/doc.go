// Package consensus keeps one witness in agreement with the others: it runs
// hashicorp/raft around the pure state machine of package witness and owns all
// that the agreement needs: the log on disk, the peer port, the cluster clock
// and the deadlines of leases.
//
// A [Node] is opened once and runs once:
//
//	n, err := consensus.Open(consensus.Options{Name: "a", DataDir: dir, …})
//	go n.Run(ctx)
//	res, err := n.Propose(ctx, witness.Touch{})
//
// Three rules carry the package; docs/dev/consensus.md has the reasons.
//
//   - What is read is a published, immutable state ([Node.State]); nobody waits
//     for the state machine, and the state machine waits for nobody.
//   - A leader proves its leadership anew before every answer that must not be
//     stale ([Node.VerifyLeader]): a majority of voters is asked, after the
//     call, whether their Raft term has moved on.
//   - A lease may live too long, never too short. Only the leader has deadlines;
//     it takes no deadline from its predecessor, and a pause of its own process
//     counts as a new election.
//
// It decides nothing about clusters or hosts: that is package leader. Nor is it an
// implementation of Raft: elections and replication are the library's, and what stands
// here is what the library lacks. "Thesis" in comments is Ongaro, Consensus: Bridging
// Theory and Practice (2014).
//
// Start with node.go and run.go, then follow one write: propose.go, fsm.go, read.go. The
// rest, by subject:
//
//   - leading: leadership.go, verify.go, early_election.go, commit_notify.go
//   - leases: lease.go and the files that it names
//   - between witnesses: transport.go, handshake.go, rpc.go, links.go, hello.go
//   - membership: members.go, member_change.go, move.go, level.go, impairment.go
//   - safeguards: service.go, binding.go, divergence.go, skip.go, trust.go
//   - the disk: store.go, disk.go, identity.go, rollback.go, restore.go; the log itself
//     is package raftlog
package consensus
