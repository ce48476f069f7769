// Package siteswitchover is the laboratory of whole plans: two Patroni clusters, behind PgBouncer and HAProxy, and a Pacemaker pair go to
// another site and back while clients write, and the witnesses' leader is killed. All programs are the real ones.
package siteswitchover
