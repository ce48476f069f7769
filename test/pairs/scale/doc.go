// Package scale measures the CPU time and memory that the witnesses need for many leases.
package scale
