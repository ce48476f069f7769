// Package recovery has plans and their executions: steps with gates and time limits that move clusters, each begun and ended
// by an entry of the log, so that a new leader carries on in the middle.
//
// It decides nothing about who holds a cluster or is powered off. A step that moves something places an order like any
// person's (package cluster), in the entry that begins it; all rules of safety hold for that order.
//
// Start at [PlanSpec] and [Execution]. [View.BuildExecution] makes the one of the other, [View.DueCommands] says what comes next, and
// [Commands] has what the log does with it. Package runner is the shell; docs/guides/recovery-plans.md is the page.
package recovery
