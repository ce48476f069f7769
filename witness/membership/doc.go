// Package membership holds the state and the rules about the witnesses themselves: which membership
// changes are safe, invitations and certificates, which witnesses are unreachable, and where each
// is located.
//
// The members of a managed cluster are in package cluster, and Raft stores which witnesses vote.
// The cryptography is in internal/pki, and package enroll admits new witnesses.
//
// Start reading at [Roster], and continue with [Roster.EvaluateMembershipChange].
package membership
