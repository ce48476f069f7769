// Package entry is what every log entry has, whatever it is about: its place and time, the transaction in which it is applied,
// the events that it causes with their hash chain and budgets, and the errors that it is answered with. It knows no host and no cluster.
//
// Start at [Entry] and [Row], then [Tx].
package entry
