package fence

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/host"
)

// LivenessChecker checks whether any witness sees signs of life of a host.
type LivenessChecker interface {
	// SignOfLifeSince returns a description of the first sign of life that any witness saw later
	// than after. It waits up to window, and returns "" if there was none.
	SignOfLifeSince(ctx context.Context, host string, after time.Time, window time.Duration) string
	// AwaitRenewal returns a description of a lease renewal from the host that any witness received
	// later than after. It waits only while a renewal is due, and returns "" if none arrives.
	AwaitRenewal(ctx context.Context, host string, after time.Time) string
}

// These constants time the checks for signs of life.
const (
	// shortLivenessWindow is the time that the check for signs of life adds to a normal power-off.
	shortLivenessWindow = 100 * time.Millisecond
	// longLivenessWindow applies if the confirmation took seconds anyway. It is long enough for the
	// next keepalive of an open connection.
	longLivenessWindow = 1500 * time.Millisecond
	// maxReadingAge is how old a reading may be when the device's response arrives.
	maxReadingAge = time.Second
	// holdUpTime is how long a host may keep running on the energy in its power supplies after its
	// outlets were switched off.
	holdUpTime = 2 * time.Second
)

// recheckAfterHoldUp discards a sign of life that the host may have given on residual power. offAt
// is when the device first reported Off. Until holdUpTime has passed, the function repeats the
// check for as long as the host responds. It returns the latest sign of life, or "" if the host
// stopped responding.
//
// The repeated checks use the long window, because a host that has just responded must be silent
// for longer than one that has not.
func recheckAfterHoldUp(ctx context.Context, liveness LivenessChecker, host, sign string, offAt time.Time) string {
	for sign != "" && time.Since(offAt) < holdUpTime {
		select {
		case <-ctx.Done():
		case <-time.After(shortLivenessWindow):
		}
		sign = liveness.SignOfLifeSince(ctx, host, time.Now(), longLivenessWindow)
	}
	return sign
}

// awaitRenewalAfterOff returns a description of a lease renewal that the host cannot have sent if
// it lost power at offAt, or "" if there is none. Renewals come only every few seconds, so the
// brief check for other signs of life can miss them.
func awaitRenewalAfterOff(ctx context.Context, liveness LivenessChecker, host string, offAt time.Time) string {
	return liveness.AwaitRenewal(ctx, host, offAt.Add(holdUpTime))
}

// compareWithLiveness compares the device readings in res with the host's own signs of life, to
// detect a device that controls another machine. It sets ConfirmedOn for a device that reports On
// while the host is alive, and WrongReason for a device that reports Off while the host is alive.
//
// The witnesses check the host only if a device reports Off, or reports On without having been
// confirmed before or after an unfinished power-off. wasPoweredOn must read the devices again and
// report whether one that reported Off has been switched on since.
func (f *Fencer) compareWithLiveness(ctx context.Context, s *witness.State, res *HostCheck, wasPoweredOn func() bool) {
	needsComparison := func(d DeviceCheck) bool {
		trust := s.DeviceTrust(res.Host, d.Device)
		isUnconfirmed := !trust.ReportedOn || trust.WrongReason != "" || trust.UnfinishedStop != ""
		return d.hostState() == fencing.PowerOff || d.hostState() == fencing.PowerOn && isUnconfirmed
	}
	if f.Liveness == nil || !slices.ContainsFunc(res.Devices, needsComparison) {
		return
	}
	readAt := time.Now()
	sign := f.Liveness.SignOfLifeSince(ctx, res.Host, readAt, longLivenessWindow)
	alive := sign != ""
	if res.hasOff() { // The host may have lost its power only a moment ago.
		sign = recheckAfterHoldUp(ctx, f.Liveness, res.Host, sign, readAt)
	}
	if sign == "" && res.hasOff() {
		sign = awaitRenewalAfterOff(ctx, f.Liveness, res.Host, readAt)
		alive = alive || sign != ""
		// A device was found wrong earlier, and an On reading clears that only if the host is
		// alive. A lease renewal is therefore awaited as a further sign of life.
	} else if !alive && len(s.WrongDevices(res.Host)) > 0 {
		alive = f.Liveness.AwaitRenewal(ctx, res.Host, readAt) != ""
	}
	// The sign of life is newer than the Off reading. It contradicts that reading only if the host
	// was not powered on in between, as it is during a reboot.
	if sign != "" && res.hasOff() && wasPoweredOn() {
		sign = ""
		res.isInconclusive = true
	}
	for i := range res.Devices {
		switch d := &res.Devices[i]; {
		case d.hostState() == fencing.PowerOn:
			d.ConfirmedOn = alive
		case d.hostState() == fencing.PowerOff && sign != "":
			d.WrongReason = fmt.Sprintf("%s, although %s reports Off", sign, describeDevice(s.Config, d.Device))
		}
	}
}

// trustObservations returns the results of compareWithLiveness and observePoweredOn that the
// replicated state does not contain yet. hasWrongDevice is true if a device reports Off while the
// host is alive, in which case an operator may be repairing it.
//
// A check never marks a device as tested (FollowsHost). A host that is unreachable while its device
// reports Off may only be disconnected, and may still be running.
func (c *Checker) trustObservations(res *HostCheck) (items []host.Observation, hasWrongDevice bool) {
	s := c.Node.State()
	items = slices.Concat(res.poweredOn, res.blocklistChanges)
	for i := range res.Devices {
		device := &res.Devices[i]
		trust := s.DeviceTrust(res.Host, device.Device)
		isWrong := device.WrongReason != ""
		newlyWrong := isWrong && trust.WrongReason == ""
		newlyConfirmed := device.ConfirmedOn && (trust.WrongReason != "" || !trust.ReportedOn)
		if !device.Passive && (newlyWrong || newlyConfirmed) {
			items = append(items, host.Observation{
				Host:   res.Host,
				Kind:   host.SignalPower,
				Device: device.Device,
				Down:   isWrong,
				Detail: device.WrongReason,
			})
		}
		hasWrongDevice = hasWrongDevice || isWrong
	}
	return items, hasWrongDevice
}

// describeWrongDevices returns a sentence that names the likely cause when devices report Off while
// the host is alive.
func describeWrongDevices(cfg *witness.Config, devices []string) string {
	var out []string
	for _, name := range devices {
		out = append(out, describeDevice(cfg, name))
	}
	if len(out) > 1 {
		return "Fence devices " + strings.Join(out, " and ") + " report Off although the host is running. " +
			"The host probably also gets power from a source that these devices do not switch"
	}
	return "Fence device " + strings.Join(out, "") + " reports Off although the host is running. " +
		"The device is probably configured for the wrong machine"
}

// describeDevice returns the name of a device with the outlets or the machine that it switches.
func describeDevice(cfg *witness.Config, name string) string {
	if d := cfg.Device(name); d != nil && len(d.PowerTargets()) > 0 {
		targets := strings.Join(d.PowerTargets(), ", ")
		return name + " (" + strings.Replace(targets, "machine of ", "at ", 1) + ")"
	}
	return name
}
