// Package runbook tests that every command in a generated runbook works on real clusters, in the
// situation that its section describes. Start reading at TestEveryCommand.
package runbook
