// Package script runs the agent with services that a script works.
package script
