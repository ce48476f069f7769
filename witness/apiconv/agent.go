package apiconv

import (
	"time"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/cluster/lease"
)

// StoredReport converts the report of a lease member for the Raft log.
func StoredReport(in api.MemberReport) lease.MemberReport {
	return lease.MemberReport{
		Ready:              in.Ready,
		Primary:            in.Primary,
		Reason:             in.Reason,
		Unchecked:          in.Unchecked,
		Failure:            in.Failure,
		Warnings:           in.Warnings,
		WritesBlocked:      in.WritesBlocked,
		Unreachable:        in.Unreachable,
		Maintenance:        in.Maintenance,
		MayBePrimary:       in.MayBePrimary,
		Position:           in.Position,
		Follows:            in.Follows,
		After:              in.After,
		LostWrites:         in.LostWrites,
		LinkError:          in.LinkError,
		ApplyLag:           in.ApplyLag,
		NoFailover:         in.NoFailover,
		Unreplicated:       in.Unreplicated,
		HasAllWrites:       in.HasAllWrites,
		Failsafe:           storedFailsafeReport(in.Failsafe),
		Mode:               in.Mode,
		Seq:                in.Seq,
		SelfFencing:        in.SelfFencing,
		SelfFencingTimeout: in.SelfFencingTimeout,
		StartsReadOnly:     in.StartsReadOnly,
	}
}

func storedFailsafeReport(in api.FailsafeReport) lease.FailsafeReport {
	return lease.FailsafeReport{
		Port:       in.Port,
		Generation: in.Generation,
		Reached:    in.Reached,
		Error:      in.Error,
		Active:     in.Active,
		Stopped:    in.Stopped,
		Remaining:  millisecondsUp(in.Remaining),
	}
}

// StoredSBDStatus converts the SBD report of a corosync node for the Raft log.
func StoredSBDStatus(in api.SBDStatus) corosync.SBDStatus {
	return corosync.SBDStatus{
		Problem:      in.Problem,
		WatchdogMS:   uint32(millisecondsUp(in.WatchdogTimeout)),
		SyncMS:       uint32(millisecondsUp(in.SyncTimeout)),
		MembershipMS: uint32(millisecondsUp(in.MembershipTimeout)),
	}
}

// millisecondsUp rounds up, because the witnesses wait for these durations before they promote a replica.
func millisecondsUp(d api.Duration) int64 { return (d.Std() + time.Millisecond - 1).Milliseconds() }
