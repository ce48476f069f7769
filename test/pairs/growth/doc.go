// Package growth measures what many leases cost the witnesses.
package growth
