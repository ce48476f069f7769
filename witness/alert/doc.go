// Package alert decides who is told of what, and remembers it. It does not find out what is wrong, and it sends nothing:
// package condition does the first, package send the second. Nothing that decides a failover reads it.
//
// A [Condition] is one thing that is wrong now, of a row of [Kinds]. A [Tracker] watches them come and go, and concludes
// an [Alert] for each cause; the [Board] keeps those in the log, with who was told. Start at [Tracker.DueRevisions]. docs/guides/alerts.md is the page.
package alert
