// Package textutil has the small functions by which rooms word and bound texts. Texts of events are part of the state, so what
// these return never changes. Start at [Count].
package textutil
