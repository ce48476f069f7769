//go:build integration

package storage

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/image"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

const (
	examplesDir  = "../../../image/package/storage"
	installedDir = "/usr/share/quorate-agent/storage" // The package installs the examples here.
	shellAddress = "169.254.0.2:23"                   // A guest's shell listens here, on a dedicated link to its host.

	// waitTimeout limits every wait. It is long because an emulated machine is slow when many
	// others are running.
	waitTimeout  = 5 * time.Minute
	pollInterval = 500 * time.Millisecond
)

var isFullRun = lab.IsFullRun()

// guest is a virtual machine that takes the place of a host of the test environment. Isolating or
// powering off that host does the same to the guest. A reset makes QEMU exit, so a test cannot miss
// it.
type guest struct {
	*lab.Host
	t      *testing.T
	number int // The guest's storage address is 10.0.9.<number>.
	dir    string
	files  map[string]string // These files are copied over the root at each boot, and /etc/rc is run.
	qemu   *lab.Process
}

// buildGuestFiles runs guest.sh, which prepares the Debian kernel and root file system for the
// guests, and returns its output directory.
func buildGuestFiles(t *testing.T) string {
	top, here := lab.ModuleRoot(t), lab.LocalHost(t)
	must.NoError(t, os.MkdirAll(top+"/out", 0o755))
	here.Run(t, "flock", top+"/out/guest.lock", "sh", "-ec",
		`cd "$0"; image/debian.sh amd64 out/guest-kernel; test/pairs/storage/guest.sh out/guest-kernel out/guest`, top)
	return top + "/out/guest"
}

// newGuest creates a host with the disks and network interfaces for a guest. It does not power the
// guest on.
func newGuest(t *testing.T, l *lab.Lab, name string, n int) *guest {
	g := &guest{
		Host:   l.AddHost(t, name, 50+n),
		t:      t,
		number: n,
		dir:    filepath.Join(l.DataDir(), name),
		files:  map[string]string{"/etc/rc": ""},
	}
	g.Run(t, "sh", "-ec", `mkdir "$0"; cd "$0"; ln -s "$1" debian
		truncate -s 128M data; mke2fs -q -t ext4 state 4M
		ip address flush dev eth0; ip link add switch type bridge; ip tuntap add card mode tap; ip tuntap add shell mode tap
		ip link set eth0 master switch; ip link set card master switch; ip address add 169.254.0.1/24 dev shell
		for link in switch card shell; do ip link set $link up; done`, g.dir, buildGuestFiles(t))
	return g
}

// buildInitramfs returns an initramfs with the early boot files, the storage examples, the agent
// and g.files.
func (g *guest) buildInitramfs() []byte {
	archive := image.Initramfs{Dirs: []string{"/dev", "/disk", "/work", "/root"}}
	add := func(path string, data []byte) {
		archive.Files = append(archive.Files, image.File{Path: path, Mode: 0o755, Data: data})
	}
	for from, to := range map[string]string{g.dir + "/debian/early": "/", examplesDir: "/files" + installedDir} {
		must.NoError(g.t, fs.WalkDir(os.DirFS(from), ".", func(path string, d fs.DirEntry, err error) error {
			if err == nil && !d.IsDir() {
				add(filepath.Join(to, path), must.ReadFile(g.t, filepath.Join(from, path)))
			}
			return err
		}))
	}
	add("/init", must.ReadFile(g.t, "init.sh"))
	add("/files/usr/sbin/witness-agent", must.ReadFile(g.t, buildAgent(g.t)))
	for path, text := range g.files {
		add("/files"+path, []byte(text))
	}
	return must.Get(archive.Bytes())(g.t)
}

// powerOn starts the virtual machine, and does not wait for it to boot. Each machine runs in its
// own session, because Linux divides CPU time among sessions.
func (g *guest) powerOn() {
	must.WriteFile(g.t, g.dir+"/initramfs", g.buildInitramfs())
	g.qemu = g.MustStart(g.t, lab.Command{
		Name: "console",
		Dir:  g.dir,
		Argv: append(strings.Fields(fmt.Sprintf(`setsid -w qemu-system-x86_64
		-nodefaults -display none -serial stdio -no-reboot -m 320 -kernel debian/vmlinux -initrd initramfs -device i6300esb
		-drive if=virtio,format=raw,readonly=on,file=debian/disk
		-drive if=virtio,format=raw,cache=unsafe,file=data -drive if=virtio,format=raw,cache=unsafe,file=state
		-netdev tap,id=card,ifname=card,script=no,downscript=no -device virtio-net-pci,netdev=card,romfile=,mac=52:54:00:00:00:%02x
		-netdev tap,id=shell,ifname=shell,script=no,downscript=no -device virtio-net-pci,netdev=shell,romfile=,mac=52:54:00:00:01:00
		-append`, g.number)),
			fmt.Sprintf("console=ttyS0 quiet norandmaps mitigations=off cryptomgr.notests no_timer_check "+
				"tsc=reliable ipv6.disable=1 name=%s address=%s n=%d", g.Name(), g.IP(), g.number)),
	})
}

func (g *guest) isOff() bool { return g.qemu.Exited() }

// tryScript runs a shell script in the guest and returns its output. The script stops at the first
// command that fails, and tryScript then returns an error.
func (g *guest) tryScript(ctx context.Context, script string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	qemu := g.qemu
	go func() { // A machine without power does not close its connections.
		select {
		case <-qemu.Done():
			cancel()
		case <-ctx.Done():
		}
	}()
	dialCtx, stop := context.WithTimeout(ctx, 5*time.Second)
	defer stop()
	conn, err := g.DialTCP(dialCtx, shellAddress)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	context.AfterFunc(ctx, func() { conn.Close() })
	if _, err := fmt.Fprintf(conn, "(set -e\n%s\n) </dev/null 2>&1; echo \"exit $?\"; exit\n", script); err != nil {
		return "", err
	}
	raw, err := io.ReadAll(conn)
	out, ok := bytes.CutSuffix(raw, []byte("exit 0\n"))
	if !ok {
		return string(out), fmt.Errorf("%s: %s: %s (%v)", g.Name(), script, out, err)
	}
	return string(out), nil
}

// runScript runs a shell script in the guest and returns its output. It fails the test if the
// script fails.
func (g *guest) runScript(script string) string {
	g.t.Helper()
	return must.Get(g.tryScript(g.t.Context(), script))(g.t)
}

// waitForOutput runs a script repeatedly until it succeeds and prints all of want.
func (g *guest) waitForOutput(script string, want ...string) {
	g.t.Helper()
	waitUntil(g.t, g.Name()+": "+script, func(ctx context.Context) error {
		out, err := g.tryScript(ctx, script)
		if err != nil {
			return err
		}
		return lab.CheckContains(out, want...)
	})
}

// waitUntil calls check until it returns nil, and fails the test after waitTimeout.
func waitUntil(t *testing.T, what string, check func(context.Context) error) {
	t.Helper()
	must.NoError(t, lab.PollEvery(t.Context(), waitTimeout, pollInterval, what, check))
}

func buildAgent(t *testing.T) string { return lab.Build(t, "cmd/witness-agent") }
