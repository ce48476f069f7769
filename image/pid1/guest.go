//go:build linux

package pid1

import (
	"context"
	"os"
	"os/signal"
	"syscall"
)

// kernelCalls are the programs that the kernel runs when a hypervisor without a power button,
// Hyper-V or Xen, wants the machine off or started again. They are links to this one, and tell
// the first process by the signals that BusyBox has for it.
var kernelCalls = map[string]syscall.Signal{"/sbin/poweroff": syscall.SIGUSR2, "/sbin/reboot": syscall.SIGTERM}

// watchPoweroff switches the machine off when the kernel asks for that.
func (g *guard) watchPoweroff(ctx context.Context, restart func()) {
	asked := make(chan os.Signal, 1)
	signal.Notify(asked, syscall.SIGUSR2)
	select {
	case <-asked:
		say("the hypervisor or the kernel requested a shutdown, so this machine is powering off")
		g.off.Store(true)
		restart()
	case <-ctx.Done():
	}
}
