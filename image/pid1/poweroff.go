//go:build linux

package pid1

import (
	"context"
	"os"
	"os/signal"
	"syscall"
)

// kernelHelperSignals lists the programs that the kernel runs when a hypervisor without a power
// button (Hyper-V or Xen) requests a power-off or a reboot. They are links to this program, and
// notify init with the same signals that BusyBox uses.
var kernelHelperSignals = map[string]syscall.Signal{"/sbin/poweroff": syscall.SIGUSR2, "/sbin/reboot": syscall.SIGTERM}

// watchPoweroff powers the machine off when the kernel requests it through /sbin/poweroff.
func (sup *supervisor) watchPoweroff(ctx context.Context, shutDown func()) {
	asked := make(chan os.Signal, 1)
	signal.Notify(asked, syscall.SIGUSR2)
	select {
	case <-asked:
		logf("the hypervisor or the kernel requested a shutdown, so this machine is powering off")
		sup.powerOff.Store(true)
		shutDown()
	case <-ctx.Done():
	}
}
