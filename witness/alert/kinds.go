package alert

import "time"

// The kinds that several packages name.
const (
	SiteLost       = "site-lost"
	NoQuorum       = "no-quorum" // the only one that a witness tells by itself
	WitnessLost    = "witness-lost"
	ClusterDown    = "cluster-down"
	Failover       = "failover"
	Unprotected    = "unprotected"
	Suspect        = "suspect"
	Undeliverable  = "undeliverable"
	PagerDrill     = "pager-drill"
	AlertsUnheeded = "alerts-unheeded"
)

// Kinds is the table of all conditions. docs/runbooks.md has a section for each row.
var Kinds = []Kind{
	// Sites and witnesses.
	{ID: SiteLost, Severity: Critical, Weight: Notable, For: 3 * time.Second, Title: "a site is lost", Next: "its clusters fail over where their hosts can be proven off"},
	{ID: NoQuorum, Severity: Critical, Weight: Outage, For: 5 * time.Second, Title: "the witnesses have no majority", Next: "nothing is decided: no failover, no power-off"},
	{ID: WitnessLost, Topic: "witnesses", Severity: Warning, For: 5 * time.Second, Louder: true, Title: "a witness is lost", Next: "one more lost witness may stop all decisions"},

	// Clusters.
	{ID: ClusterDown, Topic: "cluster", Severity: Critical, Weight: Outage, For: 2 * time.Second, Title: "a cluster is down", Next: "it stays down until a person acts"},
	{ID: Failover, Topic: "cluster", Severity: Warning, Weight: Notable, Title: "a cluster fails over", Next: "another member takes over"},
	{ID: Unprotected, Topic: "cluster", Severity: Warning, For: 5 * time.Second, Louder: true, Title: "a cluster is unprotected", Next: "the next failure needs a person"},
	{ID: Suspect, Topic: "cluster", Severity: Warning, For: time.Minute, Title: "a cluster may be lost", Next: "it fails over if its lease ends"},

	// Checks and baselines.

	// Alerts themselves.
	{ID: Undeliverable, Severity: Warning, For: 30 * time.Second, Louder: true, Title: "a receiver is not reached", Next: "all witnesses go on trying"},
	{ID: PagerDrill, Severity: Critical, Title: "TEST of the pager, nothing is wrong", Next: "the next in line is told"},
	{ID: AlertsUnheeded, Severity: Warning, Once: true, Title: "alerts that nobody acted on last month", Next: "they come again as before"},
}
