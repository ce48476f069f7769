// Package alert decides which receivers are notified of which problems, and records the
// notifications. It neither detects problems nor sends anything: the packages condition and notify
// do that. No failover decision depends on this package.
//
// A [Condition] is one current problem, of one of the [Kinds]. A [Tracker] observes conditions over
// time, and groups them into one [Alert] for each root cause. [State] keeps the alerts and their
// deliveries in the replicated state.
//
// Start reading at [Tracker.DueRevisions]. The user guide is docs/guides/alerts.md.
package alert
