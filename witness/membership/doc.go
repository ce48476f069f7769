// Package membership is the witnesses themselves: which change of their membership is safe, invitations and certificates, who is
// silent, where each stands. Members of a managed cluster are in package cluster, and who votes is kept by Raft. pki/ has the
// cryptography, enrol/ takes new witnesses in.
//
// Start at [Roster], then [Roster.EvaluateMembershipChange].
package membership
