//go:build integration && linux

package pid1

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// testLAN is a switch that also acts as the router and as every other machine. The test process is
// the appliance. Its eth0 is connected to the port p0, and its eth1 initially has no link.
type testLAN struct {
	*testing.T
	switchNetns         *netns
	isolated, networkUp atomic.Bool
	ended               chan error
}

const otherMAC, ownMAC = "02:00:00:00:00:01", "02:00:00:00:00:10"

// rerunInNetns runs the test again in a child process with its own network namespace, because
// background goroutines would not stay in the namespace of a thread. In the child, it returns an
// empty directory. In the parent, it returns "" after the child has exited.
func rerunInNetns(t *testing.T) (dir string) {
	if dir = os.Getenv("QUORATE_LAN"); dir == "" {
		t.Parallel()
		c := exec.Command(os.Args[0], "-test.run", "^"+t.Name()+"$")
		c.Env = append(os.Environ(), "QUORATE_LAN="+t.TempDir())
		c.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
		out, err := c.CombinedOutput()
		t.Logf("%s", out)
		if err != nil {
			t.Error(err)
		}
	}
	return dir
}

// inLAN runs a scenario as a subtest with its own network and root directory.
func inLAN(t *testing.T, name string, scenario func(*testLAN)) {
	t.Run(name, func(t *testing.T) {
		root := rerunInNetns(t)
		if root == "" {
			return
		}
		l := &testLAN{T: t, switchNetns: netnsAt(t, "/"), ended: make(chan error, 1)}
		l.runOnSwitch("ip link add sw0 address " + otherMAC + " up type bridge mcast_snooping 0; ip addr add " +
			"10.9.0.1/24 dev sw0; ip addr add fd00::1/64 dev sw0 nodad")
		l.addInterface(0)
		l.addInterface(1)
		l.runOnSwitch("ip link set p1 down; cd " + root + "; mkdir -p run data/quorate sys/class/net/eth0/device " +
			"sys/class/net/eth1/device")
		must.NoError(l.T, syscall.Chroot(root))
		scenario(l)
	})
}

// runOnSwitch runs a shell script in the namespace of the switch, and returns its output.
func (l *testLAN) runOnSwitch(script string) (out string) {
	l.Helper()
	l.switchNetns.run(l.T, func() error {
		raw, err := exec.Command("sh", "-ec", script).CombinedOutput()
		if out = string(raw); err != nil {
			return fmt.Errorf("%s: %w: %s", script, err, raw)
		}
		return nil
	})
	return out
}

// addInterface creates the appliance's interface ethN, connected to the switch port pN.
func (l *testLAN) addInterface(n int) {
	l.runOnSwitch(fmt.Sprintf(
		"ip link add p%[1]d up arp off master sw0 type veth peer name eth%[1]d address 02:00:00:00:00:1%[1]d netns %d",
		n, os.Getpid(),
	))
}

// startDnsmasq starts a DHCP server on the switch, and returns a function that stops it.
func (l *testLAN) startDnsmasq(options string) (end func()) {
	var c *exec.Cmd
	l.switchNetns.run(l.T, func() error {
		c = exec.Command("/usr/sbin/dnsmasq", strings.Fields(
			"-d -C /dev/null -p0 -i sw0 --leasefile-ro --no-ping -K -F 10.9.0.50,10.9.0.59,12h "+options,
		)...)
		c.Stderr = os.Stderr
		return c.Start()
	})
	end = func() { _, _ = c.Process.Kill(), c.Wait() }
	l.Cleanup(end)
	return end
}

// startNetwork maintains the appliance's network in the background, with the YAML settings in text.
// The appliance is a witness at witnessAddr, or a new machine if witnessAddr is empty.
func (l *testLAN) startNetwork(witnessAddr, text string) *machineSettings {
	if witnessAddr != "" {
		must.NoError(l.T, os.WriteFile(witnessConfigFile,
			fmt.Appendf(nil, "peer: {listen: %q}", netip.AddrPortFrom(netip.MustParseAddr(witnessAddr), 7400)), 0o600))
	}
	s, err := parseSettings([]byte("{name: w2, " + text + "}"))
	must.NoError(l.T, err)
	l.Cleanup(startBackground(l.Context(), func(ctx context.Context) {
		l.ended <- s.maintainNetwork(ctx, parseDrivers(""), l.isolated.Load, func(netip.Addr) {
			l.networkUp.Store(true)
		})
	}))
	return s
}

// waitFor waits up to one minute until the result of got contains want.
func (l *testLAN) waitFor(want string, got func() string) {
	l.Helper()
	must.NoError(l.T, lab.Poll(l.Context(), time.Minute, want, func(context.Context) error {
		if text := got(); !strings.Contains(text, want) {
			return errors.New(text)
		}
		return nil
	}))
}

// kernelNetwork formats the kernel's addresses and gateways, such as [eth0 10.9.0.7 via 10.9.0.1].
func kernelNetwork() string {
	var words []string
	links, _ := netlink.LinkList()
	for _, link := range links {
		have, _ := netlink.AddrList(link, netlink.FAMILY_ALL)
		for _, a := range have {
			if a.IP.IsGlobalUnicast() {
				words = append(words, link.Attrs().Name, a.IP.String())
			}
		}
		routes, _ := netlink.RouteList(link, netlink.FAMILY_ALL)
		for _, r := range routes {
			if r.Gw != nil {
				words = append(words, "via", r.Gw.String())
			}
		}
	}
	return fmt.Sprint(words)
}

func reportedProblems() string { return fmt.Sprint(hw.Root("/").Problems()) }

// expectConflict checks that the appliance stops with an address conflict that contains want, and
// has no address left.
func (l *testLAN) expectConflict(want string) {
	l.Helper()
	select {
	case err := <-l.ended:
		if !strings.Contains(fmt.Sprint(err), otherMAC+" "+want+". This machine (MAC "+ownMAC) ||
			kernelNetwork() != "[]" {
			l.Fatalf("%v; it has %s", err, kernelNetwork())
		}
	case <-time.After(time.Minute):
		l.Fatalf("it has %s", kernelNetwork())
	}
}
