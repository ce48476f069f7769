//go:build linux

// Package pid1 is the init process of the appliance. It boots the machine and keeps witnessd (the
// witness) running. The appliance has no login shell. Init runs as root, opens no network port, and
// knows nothing about Raft or clusters. It does not trust the witness, whose requests it handles in
// witness_requests.go.
//
// Start reading at run in boot.go, which shows the boot sequence: the disk (mount.go), the settings
// (import.go), the firewall, network and clock (setup.go), and then the witness (runtime.go) under
// the watchdog (watchdog.go). Upgrades start in upgrade.go.
package pid1

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/image/ondemand"
	"github.com/quorate/quorate/image/settings"
	"github.com/quorate/quorate/image/update"
	"github.com/quorate/quorate/internal/retry"
)

// version and built are the version and the build time of this program. The build time is in
// seconds since 1970, and a clock that shows an earlier time is certainly wrong.
var version, built = "dev", "0"

// remainingDriversDelay is the longest time for which the loading of nonessential drivers waits for
// the witness to start.
const remainingDriversDelay = time.Minute

const helpText = `witness-init is the init process of the appliance image (docs/guides/appliance.md).
It mounts the disk, configures the network, clock and firewall, joins a new machine
to the witness cluster, and keeps witnessd running. It runs only on an appliance.

Example kernel command line:
  rdinit=/init quorate.name=w2 quorate.join=TOKEN`

// Main runs the init program. programBuilt is the build time in seconds since 1970. As process 1,
// Main boots the appliance, ends with a reboot or a power-off, and does not return. If the kernel
// has started the program as /sbin/poweroff or /sbin/reboot, Main signals process 1. Started as
// a program of package ondemand, it launches that program. In all other cases it prints a help text.
func Main(programVersion, programBuilt string) {
	version, built = programVersion, programBuilt
	if sig, ok := kernelHelperSignals[os.Args[0]]; ok {
		_ = unix.Kill(1, sig) // Only root may signal init.
		return
	}
	if program, ok := ondemand.FindByLauncher(os.Args[0]); ok {
		fmt.Fprintf(os.Stderr, "cannot start %s: %v\n", program.Name, launchProgram(program))
		os.Exit(1)
	}
	if os.Getpid() != 1 {
		fmt.Println(helpText)
		return
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	sup, err := run(ctx)
	stop()
	if err != nil {
		logf("%v", err)
		logf("the machine will reboot in one minute")
		time.Sleep(time.Minute)
	}
	unix.Sync()
	for _, dir := range []string{dataDir, bootDir} {
		_ = unix.Mount("", dir, "", unix.MS_REMOUNT|unix.MS_RDONLY, "")
	}
	sup.disarmWatchdog()
	if sup != nil && sup.powerOff.Load() {
		_ = unix.Reboot(unix.LINUX_REBOOT_CMD_POWER_OFF) // If the power-off fails, the machine reboots below.
	}
	// reboot returns only if it fails. The exit of init then causes a kernel panic, and the kernel
	// argument panic=10 reboots the machine.
	reboot(sup.rebootArgument())
}

// run boots the machine, runs the witness, and returns when the machine must reboot or power off.
// The returned supervisor, which feeds the watchdog and holds the state for shutdowns and upgrades,
// is nil if the boot failed before it was created.
func run(ctx context.Context) (*supervisor, error) {
	go reapChildren()
	if err := mountKernelFilesystems(); err != nil {
		return nil, err
	}
	openLog()
	logf("quorate %s is starting", version)
	setKernelParameters()
	go gatherRandomness()
	drivers, err := readDrivers()
	if err != nil {
		return nil, err
	}
	sup := newSupervisor(ctx, drivers)
	// From here on, the watchdog reboots the machine if the disk hangs.
	sup.transitionStartedAt.Store(sup.uptimeSeconds())
	if err := mountDisk(ctx, drivers); err != nil {
		return sup, err
	}
	ctx, shutDown := context.WithCancel(ctx)
	defer shutDown()
	sup.loadRebootCount(rebootCountFile, publishedRebootCountFile)
	go sup.loadRemainingDrivers(ctx, drivers)
	drivers.load("ledtrig_timer", "ptp_kvm") // No device triggers the loading of these modules.
	sup.led.setState(hw.LEDStarting)
	go sup.watchButtons(ctx, shutDown)
	go sup.watchPoweroff(ctx, shutDown)
	sup.loader = findLoader(findPartition(bootPartitionName))
	// After an upgrade, the new version runs on trial, and trialName is not empty. The trial makes
	// that version the default once the witness is healthy, and otherwise reboots to roll it back.
	trialName := sup.loader.trialName()
	logIfError("the event log may miss an upgrade or rollback, because the version number cannot be saved",
		recordRunningVersion(sup.loader, update.NormalizeVersion(version), trialName != ""))
	if trialName != "" {
		go sup.runVersionTrial(ctx, trialName, shutDown)
	}
	sup.transitionStartedAt.Store(0) // The disk responds, so the boot timeout ends.
	// The same timeout also limits the shutdown.
	context.AfterFunc(ctx, func() { sup.transitionStartedAt.Store(sup.uptimeSeconds()) })
	logSecureBootState()
	logIfError("the appliance cannot open its command socket. `witnessctl appliance upgrade` and `witnessctl "+
		"appliance set` will not work until the next reboot",
		sup.serveWitnessRequests(ctx, settings.WitnessSocket, shutDown))
	return sup, sup.configureAndRunWitness(ctx, drivers)
}

// configureAndRunWitness imports the settings, enables the firewall, sets a new machine up as a
// witness, and then runs the witness until the machine must shut down.
func (sup *supervisor) configureAndRunWitness(ctx context.Context, drivers *driverLoader) error {
	// Remove the data of a restore from a backup that was interrupted before this boot.
	if err := undoRestore(); err != nil {
		return err
	}
	config, state := importSettings(drivers)
	if len(state.Errors) > 0 {
		// The valid settings still apply, because one wrong line must not lock the operator out.
		logf("continuing to boot, but these settings or files have problems:\n%v", state.Errors)
	}
	logIfError("cannot set the host name", unix.Sethostname([]byte(config.hostname())))
	drivers.load("nf_tables", "nft_ct")
	configureConnectionTracking()
	if err := closeFirewall(); err != nil {
		return fmt.Errorf("the network stays down because the firewall cannot be enabled: %w", err)
	}
	config, err := sup.setUp(ctx, config, state, drivers)
	if err != nil {
		return ignoreCancellation(ctx, err)
	}
	// The machine is now a witness, so erase any backup key that is still on the boot partition.
	finishRestore()
	// This module provides the VM generation ID, which the witness needs before its first vote. It
	// therefore cannot wait for loadRemainingDrivers.
	drivers.load("qemu_fw_cfg")
	grantGenerationIDAccess()
	grantMachineIDAccess()
	return sup.runWitness(ctx, config, drivers)
}

// loadRemainingDrivers loads the drivers of all other devices as soon as the witness has started,
// or after remainingDriversDelay. It also gives the witness access to the GPIO chips.
func (sup *supervisor) loadRemainingDrivers(ctx context.Context, drivers *driverLoader) {
	grantGPIOAccess("/dev")
	defer grantGPIOAccess("/dev") // Some GPIO chips appear only with their drivers.
	for range remainingDriversDelay / time.Second {
		if !retry.Sleep(ctx, time.Second) {
			return
		}
		// The value is 0 until the witness has started.
		if sup.lastHealthyAt.Load() != 0 {
			break
		}
	}
	drivers.probeDevices(probeAll)
}

// ignoreCancellation returns nil if err only reports that ctx was canceled, which is how a reboot
// or a power-off is requested. Otherwise it returns err.
func ignoreCancellation(ctx context.Context, err error) error {
	if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
		return nil
	}
	return err
}
