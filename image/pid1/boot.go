//go:build linux

// Package pid1 is the first process of the appliance: it brings up the machine and keeps witnessd running. There
// is no other program to log in to. It is root and has no open port; it knows nothing of Raft or clusters, and does
// not trust the witness, whose requests it reads in orders.go.
//
// Start at run in boot.go, which is the order of a start: disk (mount.go), settings (import.go), firewall, network
// and clock (setup.go), then the witness (running.go) under the watchdog (guard.go). Updates begin in upgrade.go.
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
	"github.com/quorate/quorate/image/settings"
	"github.com/quorate/quorate/image/update"
	"github.com/quorate/quorate/internal/retry"
)

// version and built are those of the program: built is in seconds since 1970, and no
// clock that is right shows an earlier time.
var version, built = "dev", "0"

// restTime is how long drivers that no vote needs wait for the vote.
const restTime = time.Minute

const help = `witness-init is the init process of the appliance image (docs/guides/appliance.md).
It mounts the disk, configures the network, clock and firewall, joins a new machine
to the witness cluster, and keeps witnessd running. It does nothing on other machines.

Example kernel command line:
  rdinit=/init quorate.name=w2 quorate.join=TOKEN`

// Main is the whole program, of a version and a time of its build. As process 1 it does not return.
func Main(programVersion, programBuilt string) {
	version, built = programVersion, programBuilt
	if order, ok := kernelCalls[os.Args[0]]; ok {
		_ = unix.Kill(1, order) // only root may
		return
	}
	if os.Getpid() != 1 {
		fmt.Println(help)
		return
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	g, err := run(ctx)
	stop()
	if err != nil {
		say("%v", err)
		say("the machine will reboot in one minute")
		time.Sleep(time.Minute)
	}
	unix.Sync()
	for _, dir := range []string{dataDir, bootDir} {
		_ = unix.Mount("", dir, "", unix.MS_REMOUNT|unix.MS_RDONLY, "")
	}
	g.close()
	if g != nil && g.off.Load() {
		_ = unix.Reboot(unix.LINUX_REBOOT_CMD_POWER_OFF) // or it starts again
	}
	// It returns only if it fails; then the end of this process is a panic, and
	// panic=10 starts the machine again.
	reboot(g.order())
}

// run brings up the machine and returns when it is to start again.
func run(ctx context.Context) (*guard, error) {
	go reap()
	if err := mountKernel(); err != nil {
		return nil, err
	}
	openLog()
	say("quorate %s is starting", version)
	setKernel()
	go gatherRandomness()
	drivers, err := readDrivers()
	if err != nil {
		return nil, err
	}
	g := newGuard(ctx, drivers)
	g.leave.Store(g.now())
	if err := mountDisk(ctx, drivers); err != nil {
		return g, err
	}
	ctx, restart := context.WithCancel(ctx)
	defer restart()
	g.recallRestarts(restartsFile, restartsNews)
	go g.rest(ctx, drivers)
	drivers.load("ledtrig_timer", "ptp_kvm") // no device asks for these
	g.lamp.show(hw.LEDStarting)
	go g.watchButtons(ctx, restart)
	go g.watchPoweroff(ctx, restart)
	g.loader = findLoader(partition(bootName))
	name := g.loader.trial()
	sayFault("cannot record the running version for the event log", recall(g.loader, update.NormalizeVersion(version), name != ""))
	if name != "" {
		go g.trial(ctx, name, restart)
	}
	g.leave.Store(0) // the disk answers
	context.AfterFunc(ctx, func() { g.leave.Store(g.now()) })
	sayFirmware()
	sayFault("`witnessctl appliance upgrade` and `witnessctl appliance set` will not work until the next reboot. "+
		"The init process cannot accept requests from the witness", g.takeOrders(ctx, settings.WitnessSocket, restart))
	return g, g.bringUp(ctx, drivers)
}

// bringUp makes the machine a witness, and returns when it ends.
func (g *guard) bringUp(ctx context.Context, drivers *drivers) error {
	if err := undoRestore(); err != nil {
		return err
	}
	set, told := importSettings(drivers)
	if len(told.Faults) > 0 {
		say("continuing to boot despite problems with the settings or the boot partition: %v", told.Faults) // the rest holds: a wrong line must not lock anybody out
	}
	sayFault("cannot set the host name", unix.Sethostname([]byte(set.hostname())))
	drivers.load("nf_tables", "nft_ct")
	if err := closeFirewall(); err != nil {
		return fmt.Errorf("the network stays down because the firewall cannot be enabled: %w", err)
	}
	set, err := g.setUp(ctx, set, told, drivers)
	if err != nil {
		return ended(ctx, err)
	}
	endRestore()
	drivers.load("qemu_fw_cfg") // not with the rest: the first vote depends on it
	grantGeneration()
	grantIdentity()
	return g.live(ctx, set, drivers)
}

// rest loads the other drivers when the witness votes, or at least has had its time.
func (g *guard) rest(ctx context.Context, drivers *drivers) {
	grantRelays("/dev")
	defer grantRelays("/dev") // some come late
	for range restTime / time.Second {
		if !retry.Sleep(ctx, time.Second) {
			return
		}
		if g.well.Load() != 0 {
			break
		}
	}
	drivers.probe(all)
}

// ended turns an order to start again into no error.
func ended(ctx context.Context, err error) error {
	if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
		return nil
	}
	return err
}
