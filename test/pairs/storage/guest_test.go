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
	examples = "../../../image/package/storage"
	shipped  = "/usr/share/quorate-agent/storage" // where the package has them
	shell    = "169.254.0.2:23"                   // of a guest, by a cable of its own to its host

	// bound is for whatever has to happen: an emulated machine among many is slow.
	bound  = 5 * time.Minute
	gently = 500 * time.Millisecond
)

var full = lab.IsFullRun()

// guest is a virtual machine that has taken the place of a lab's host: it is cut off and powered off as that is. A reset ends
// QEMU, so that nobody can miss it.
type guest struct {
	*lab.Host
	t     *testing.T
	n     int // its address for storage is 10.0.9.n
	dir   string
	files map[string]string // laid over its root at each start; /etc/rc is run
	qemu  *lab.Process
}

// debian returns the folder that guest.sh has filled.
func debian(t *testing.T) string {
	top, here := lab.ModuleRoot(t), lab.LocalHost(t)
	must.NoError(t, os.MkdirAll(top+"/out", 0o755))
	here.Run(t, "flock", top+"/out/guest.lock", "sh", "-ec", `cd "$0"; image/debian.sh amd64 out/guest-kernel; test/pairs/storage/guest.sh out/guest-kernel out/guest`, top)
	return top + "/out/guest"
}

func newGuest(t *testing.T, l *lab.Lab, name string, n int) *guest {
	g := &guest{Host: l.AddHost(t, name, 50+n), t: t, n: n, dir: filepath.Join(l.DataDir(), name), files: map[string]string{"/etc/rc": ""}}
	g.Run(t, "sh", "-ec", `mkdir "$0"; cd "$0"; ln -s "$1" debian
		truncate -s 128M data; mke2fs -q -t ext4 state 4M
		ip address flush dev eth0; ip link add switch type bridge; ip tuntap add card mode tap; ip tuntap add shell mode tap
		ip link set eth0 master switch; ip link set card master switch; ip address add 169.254.0.1/24 dev shell
		for link in switch card shell; do ip link set $link up; done`, g.dir, debian(t))
	return g
}

func (g *guest) initramfs() []byte {
	r := image.Initramfs{Dirs: []string{"/dev", "/disk", "/work", "/root"}}
	add := func(path string, data []byte) {
		r.Files = append(r.Files, image.File{Path: path, Mode: 0o755, Data: data})
	}
	for from, to := range map[string]string{g.dir + "/debian/early": "/", examples: "/files" + shipped} {
		must.NoError(g.t, fs.WalkDir(os.DirFS(from), ".", func(path string, d fs.DirEntry, err error) error {
			if err == nil && !d.IsDir() {
				add(filepath.Join(to, path), must.ReadFile(g.t, filepath.Join(from, path)))
			}
			return err
		}))
	}
	add("/init", must.ReadFile(g.t, "init.sh"))
	add("/files/usr/sbin/witness-agent", must.ReadFile(g.t, agent(g.t)))
	for path, text := range g.files {
		add("/files"+path, []byte(text))
	}
	return must.Get(r.Bytes())(g.t)
}

// powerOn starts it, and does not wait. Linux shares the processors among sessions, so each machine gets one.
func (g *guest) powerOn() {
	must.WriteFile(g.t, g.dir+"/initramfs", g.initramfs())
	g.qemu = g.MustStart(g.t, lab.Command{Name: "console", Dir: g.dir, Argv: append(strings.Fields(fmt.Sprintf(`setsid -w qemu-system-x86_64
		-nodefaults -display none -serial stdio -no-reboot -m 320 -kernel debian/vmlinux -initrd initramfs -device i6300esb
		-drive if=virtio,format=raw,readonly=on,file=debian/disk
		-drive if=virtio,format=raw,cache=unsafe,file=data -drive if=virtio,format=raw,cache=unsafe,file=state
		-netdev tap,id=card,ifname=card,script=no,downscript=no -device virtio-net-pci,netdev=card,romfile=,mac=52:54:00:00:00:%02x
		-netdev tap,id=shell,ifname=shell,script=no,downscript=no -device virtio-net-pci,netdev=shell,romfile=,mac=52:54:00:00:01:00
		-append`, g.n)),
		fmt.Sprintf("console=ttyS0 quiet norandmaps mitigations=off cryptomgr.notests no_timer_check tsc=reliable ipv6.disable=1 name=%s address=%s n=%d", g.Name(), g.IP(), g.n))})
}

func (g *guest) isOff() bool { return g.qemu.Exited() }

// try runs a script there until a command of it fails, and returns what it has printed.
func (g *guest) try(ctx context.Context, script string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, bound)
	defer cancel()
	qemu := g.qemu
	go func() { // a machine without power closes no connection
		select {
		case <-qemu.Done():
			cancel()
		case <-ctx.Done():
		}
	}()
	soon, stop := context.WithTimeout(ctx, 5*time.Second)
	defer stop()
	c, err := g.DialTCP(soon, shell)
	if err != nil {
		return "", err
	}
	defer c.Close()
	context.AfterFunc(ctx, func() { c.Close() })
	if _, err := fmt.Fprintf(c, "(set -e\n%s\n) </dev/null 2>&1; echo \"exit $?\"; exit\n", script); err != nil {
		return "", err
	}
	raw, err := io.ReadAll(c)
	out, ok := bytes.CutSuffix(raw, []byte("exit 0\n"))
	if !ok {
		return string(out), fmt.Errorf("%s: %s: %s (%v)", g.Name(), script, out, err)
	}
	return string(out), nil
}

func (g *guest) sh(script string) string {
	g.t.Helper()
	return must.Get(g.try(g.t.Context(), script))(g.t)
}

// wait runs a script until it succeeds and prints all of want.
func (g *guest) wait(script string, want ...string) {
	g.t.Helper()
	until(g.t, g.Name()+": "+script, func(ctx context.Context) error {
		out, err := g.try(ctx, script)
		if err != nil {
			return err
		}
		return lab.CheckContains(out, want...)
	})
}

func until(t *testing.T, what string, check func(context.Context) error) {
	t.Helper()
	must.NoError(t, lab.PollEvery(t.Context(), bound, gently, what, check))
}

func agent(t *testing.T) string { return lab.Build(t, "cmd/witness-agent") }
