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
		CurrentHistory:     in.CurrentHistory,
		Follows:            in.Follows,
		After:              in.After,
		LostWrites:         in.LostWrites,
		LinkError:          in.LinkError,
		ApplyLag:           in.ApplyLag,
		NoFailover:         in.NoFailover,
		Unreplicated:       in.Unreplicated,
		HasAllWrites:       in.HasAllWrites,
		Failsafe:           convertFailsafeReport(in.Failsafe),
		Component:          lease.Component(in.Component),
		Conflicts:          lease.Conflicts(in.Conflicts),
		Mode:               in.Mode,
		Seq:                in.Seq,
		SelfFencing:        in.SelfFencing,
		SelfFencingTimeout: in.SelfFencingTimeout,
		StartsReadOnly:     in.StartsReadOnly,
	}
}

// convertFailsafeReport converts the failsafe part of a member's report for the Raft log, which
// stores the remaining time in milliseconds.
func convertFailsafeReport(in api.FailsafeReport) lease.FailsafeReport {
	return lease.FailsafeReport{
		Port:       in.Port,
		Generation: in.Generation,
		Reached:    in.Reached,
		Error:      in.Error,
		Active:     in.Active,
		Stopped:    in.Stopped,
		Remaining:  ceilMilliseconds(in.Remaining),
	}
}

// StoredSBDStatus converts a corosync node's report about SBD (watchdog-based self-fencing) for the
// Raft log, which stores the timeouts in milliseconds.
func StoredSBDStatus(in api.SBDStatus) corosync.SBDStatus {
	return corosync.SBDStatus{
		Problem:      in.Problem,
		WatchdogMS:   uint32(ceilMilliseconds(in.WatchdogTimeout)),
		SyncMS:       uint32(ceilMilliseconds(in.SyncTimeout)),
		MembershipMS: uint32(ceilMilliseconds(in.MembershipTimeout)),
	}
}

// ceilMilliseconds returns d in milliseconds, rounded up. The witnesses wait for these durations
// before they promote a replica, so rounding down could end the wait too early.
func ceilMilliseconds(d api.Duration) int64 { return (d.Std() + time.Millisecond - 1).Milliseconds() }
