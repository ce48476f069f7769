// Package effects tests that a step of a plan fails if its endpoint claims success without effect.
// See docs/dev/testing.md.
package effects
