package corosync

import "github.com/quorate/quorate/witness/cluster"

var _ cluster.BootChecker = Kind{}

// CheckStartsReadOnly returns nil: after a boot, a node has no vote from the quorum device, and
// Pacemaker starts no resource without quorum.
func (Kind) CheckStartsReadOnly(*cluster.Cluster, string) error { return nil }
