// Package health defines the types with which other packages report their condition to operators: a
// [Health] with its cause, the [Finding] of one rule, the [Impairment] of a witness, and the steps
// ([api.Remedy]) that resolve a problem. The package evaluates nothing. Each feature evaluates its
// own objects.
//
// Start reading at [Causes], the table from which docs/reference/health.md is generated.
package health
