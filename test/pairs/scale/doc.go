// Package scale measures what many leases cost the witnesses.
package scale
