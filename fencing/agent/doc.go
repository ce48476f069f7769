// Package agent powers a host off by running one of the fence agents (fence_*) that are installed
// on the witness. Further runs of the agent confirm that the host is off. README.md is the guide
// for operators.
//
// The interface is defined in FenceAgentAPI.md from ClusterLabs: the agent reads key=value lines
// from standard input and reports the result in its exit code.
package agent
