// Package script tests witness-agent with services that a script controls, and with commands that
// run under `witness-agent exec`.
package script
