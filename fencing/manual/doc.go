// Package manual provides a fence device for hosts whose power-off only a named operator can
// confirm. The device switches and reads nothing, but reports where the host is and what to do.
// README.md is the guide for operators.
package manual
