// Package agents tests the agent driver with Debian's fence agents: their options, and a false "off"
// from fence_virsh.
package agents
