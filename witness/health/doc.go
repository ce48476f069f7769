// Package health has the words in which rooms tell people how things are: a [Health] with its cause, a [Finding] of one rule, the
// [Remedy] that ends a state. It judges nothing; each room does that for its own things.
//
// Start at [Causes], the table behind docs/reference/health.md.
package health
