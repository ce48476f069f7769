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

// lan is a switch, which is also the router and every other machine. The process of the test
// is the appliance, with a cable from eth0 to the port p0, and eth1 without one.
type lan struct {
	*testing.T
	other           *netns
	cutOff, listens atomic.Bool
	ended           chan error
}

const otherMAC, ownMAC = "02:00:00:00:00:01", "02:00:00:00:00:10"

// isolate runs a test again, in a process with a network of its own: what is started in the background
// knows nothing of namespaces. There it returns an empty folder; here "", when the test is over.
func isolate(t *testing.T) (folder string) {
	if folder = os.Getenv("QUORATE_LAN"); folder == "" {
		t.Parallel()
		c := exec.Command(os.Args[0], "-test.run", "^"+t.Name()+"$")
		c.Env, c.SysProcAttr = append(os.Environ(), "QUORATE_LAN="+t.TempDir()), &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
		out, err := c.CombinedOutput()
		if t.Logf("%s", out); err != nil {
			t.Error(err)
		}
	}
	return folder
}

// inLAN runs a scene with its own network and root folder.
func inLAN(t *testing.T, name string, scene func(*lan)) {
	t.Run(name, func(t *testing.T) {
		root := isolate(t)
		if root == "" {
			return
		}
		l := &lan{T: t, other: netnsAt(t, "/"), ended: make(chan error, 1)}
		l.sh("ip link add sw0 address " + otherMAC + " up type bridge mcast_snooping 0; ip addr add 10.9.0.1/24 dev sw0; ip addr add fd00::1/64 dev sw0 nodad")
		l.card(0)
		l.card(1)
		l.sh("ip link set p1 down; cd " + root + "; mkdir -p run data/quorate sys/class/net/eth0/device sys/class/net/eth1/device")
		must.NoError(l.T, syscall.Chroot(root))
		scene(l)
	})
}

// sh runs commands on the switch.
func (l *lan) sh(script string) (out string) {
	l.Helper()
	l.other.run(l.T, func() error {
		raw, err := exec.Command("sh", "-ec", script).CombinedOutput()
		if out = string(raw); err != nil {
			return fmt.Errorf("%s: %w: %s", script, err, raw)
		}
		return nil
	})
	return out
}

func (l *lan) card(n int) {
	l.sh(fmt.Sprintf("ip link add p%[1]d up arp off master sw0 type veth peer name eth%[1]d address 02:00:00:00:00:1%[1]d netns %d", n, os.Getpid()))
}

// dhcp runs dnsmasq until what it returns is called.
func (l *lan) dhcp(options string) (end func()) {
	var c *exec.Cmd
	l.other.run(l.T, func() error {
		c = exec.Command("/usr/sbin/dnsmasq", strings.Fields("-d -C /dev/null -p0 -i sw0 --leasefile-ro --no-ping -K -F 10.9.0.50,10.9.0.59,12h "+options)...)
		c.Stderr = os.Stderr
		return c.Start()
	})
	end = func() { _, _ = c.Process.Kill(), c.Wait() }
	l.Cleanup(end)
	return end
}

// start brings the network up, of a witness that is known by an address or of a new machine.
func (l *lan) start(known, text string) *machineSettings {
	if known != "" {
		must.NoError(l.T, os.WriteFile(nodeFile, fmt.Appendf(nil, "peer: {listen: %q}", netip.AddrPortFrom(netip.MustParseAddr(known), 7400)), 0o600))
	}
	s, err := parseSettings([]byte("{name: w2, " + text + "}"))
	must.NoError(l.T, err)
	l.Cleanup(background(l.Context(), func(ctx context.Context) {
		l.ended <- s.attend(ctx, parseDrivers(""), l.cutOff.Load, func(netip.Addr) { l.listens.Store(true) })
	}))
	return s
}

func (l *lan) until(want string, got func() string) {
	l.Helper()
	must.NoError(l.T, lab.Poll(l.Context(), time.Minute, want, func(context.Context) error {
		if text := got(); !strings.Contains(text, want) {
			return errors.New(text)
		}
		return nil
	}))
}

// kernel words addresses and gateways as the kernel has them: [eth0 10.9.0.7 via 10.9.0.1].
func kernel() string {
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

func told() string { return fmt.Sprint(hw.Root("/").Problems()) }

func (l *lan) givesUp(want string) {
	l.Helper()
	select {
	case err := <-l.ended:
		if !strings.Contains(fmt.Sprint(err), otherMAC+" "+want+", so this machine ("+ownMAC) || kernel() != "[]" {
			l.Fatalf("%v; it has %s", err, kernel())
		}
	case <-time.After(time.Minute):
		l.Fatalf("it has %s", kernel())
	}
}
