//go:build vmclients

// Package ec2 fences Amazon EC2 instances with a forced stop.
//
// The EC2 API is eventually consistent, so DescribeInstances can report a running instance as
// stopped. A power-off is therefore confirmed only by the responses to StopInstances. Start reading
// at [Device.Read].
package ec2
