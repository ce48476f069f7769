// Package siteswitchover tests complete recovery plans with real programs. Two Patroni clusters,
// behind PgBouncer and HAProxy, and a Pacemaker pair switch over to another site and back.
// Meanwhile, clients write and the Raft leader of the witnesses is killed.
package siteswitchover
