//go:build integration

package image

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/image"
	"github.com/quorate/quorate/test/must"
)

// pi is a card in QEMU's model of a Raspberry Pi 3. That one has no firmware: the test
// reads autoboot.txt and loads the kernel as the real one does.
type pi struct {
	t    *testing.T
	card string
}

// start switches the machine on, with the order that Linux has left or without.
func (p *pi) start(try bool) *vm {
	t := p.t
	t.Helper()
	text, part, counts := command(t, nil, "mtype", "-i", p.card+"@@4M", "::autoboot.txt"), 0, true
	for _, line := range strings.Fields(text) {
		if line[0] == '[' {
			counts = line == "[all]" || try && line == "[tryboot]"
		}
		if counts {
			_, _ = fmt.Sscanf(line, "boot_partition=%d", &part)
		}
	}
	dir := t.TempDir()
	from := fmt.Sprintf("%s@@%dM", p.card, map[int]int{2: 68, 3: 196}[part])
	command(t, nil, "mcopy", "-i", from, "::kernel8.img", "::initramfs8", "::bcm2710-rpi-3-b.dtb", "::cmdline.txt", dir)
	packed := must.ReadFile(t, filepath.Join(dir, "kernel8.img"))
	z := must.Get(gzip.NewReader(bytes.NewReader(packed)))(t)
	kernel, err := io.ReadAll(z)
	must.NoError(t, err)
	must.WriteFile(t, filepath.Join(dir, "kernel"), kernel)
	line := must.ReadFile(t, filepath.Join(dir, "cmdline.txt"))
	m := &vm{t: t, address: slirp}
	// QEMU 7.2 resets the machine as soon as its watchdog is armed, and has no graphics
	// processor: the drivers of both stay away.
	options := strings.Replace(strings.TrimSpace(string(line)), "serial0", "ttyAMA1", 1) +
		" dwc_otg.lpm_enable=0 initcall_blacklist=bcm2835_wdt_driver_init,vchiq_driver_init"
	m.launch("qemu-system-aarch64", "-M", "raspi3b",
		"-kernel", filepath.Join(dir, "kernel"), "-initrd", filepath.Join(dir, "initramfs8"), "-dtb", filepath.Join(dir, "bcm2710-rpi-3-b.dtb"),
		"-append", options, "-drive", "if=sd,format=raw,file="+p.card,
		"-netdev", "user,id=net,restrict=on"+m.forwarding(), "-device", "usb-net,netdev=net")
	return m
}

// TestRaspberryPi founds a cluster on a card, and brings it a version.
func TestRaspberryPi(t *testing.T) {
	if _, err := exec.LookPath("qemu-system-aarch64"); err != nil || !*full {
		t.Skip("`make image-test` runs this one, with Debian's package qemu-system-arm")
	}
	pub := newPublisher(t)
	const parts = "../../out/rpi"
	command(t, nil, "../../image/rpi.sh", parts)
	system := func(version string) (*image.Appliance, []byte) {
		a := &image.Appliance{Arch: "arm64", Version: version, Created: time.Unix(1_700_000_000, 0), CompressionLevel: 1}
		a.Programs = append(programs(t, a.Arch, version), pub.public)
		raw := must.Get(a.PiSystemImage(parts))(t)
		return a, raw
	}
	a, first := system("v9.1.0")
	files, client := owned(t, "w1", slirp)
	c := must.Get(a.SDCard(parts, first, files...))(t)
	p := &pi{t, filepath.Join(t.TempDir(), "card.img")}
	must.NoError(t, c.Write(p.card))
	if err := os.Truncate(p.card, 1<<30); err != nil { // QEMU takes only powers of two
		t.Fatal(err)
	}
	// The model's network card takes minutes for a megabyte, so the update is there already
	// when somebody orders to install it.
	_, next := system("v9.2.0")
	file := pub.sign(next)
	data := fmt.Sprintf("%s?offset=%d", p.card, 324<<20)
	command(t, nil, "/usr/sbin/debugfs", "-w", "-R", "mkdir witness", data)
	command(t, nil, "/usr/sbin/debugfs", "-w", "-R", "write "+file+" witness/update", data)
	command(t, nil, "/usr/sbin/debugfs", "-w", "-R", "sif witness/update flags 0x80010", data) // immutable, or the witness clears it away

	began := time.Now()
	m := p.start(false)
	t.Logf("votes %.1f s after the kernel's start, %.1f s after power-on", m.says("this witness is now the Raft leader").Seconds(), time.Since(began).Seconds())
	ctx, cancel := context.WithTimeout(t.Context(), bootBound)
	defer cancel()
	who := identity(t, client)
	hardware, err := m.ask(ctx, who, "GET", "/v1/hardware", "")
	if err != nil || !strings.Contains(hardware, "Raspberry Pi 3 Model B") {
		t.Errorf("hardware: %s, %v", hardware, err)
	}
	if out, err := m.ask(ctx, who, "POST", "/v1/update", ""); err != nil || !strings.Contains(out, "9.2.0") {
		t.Fatalf("a good update: %s, %v", out, err)
	}
	m.says("with command '0 tryboot'")
	m.cut()

	m = p.start(true)
	m.says("quorate v9.2.0 is starting")
	m.says("this version is on trial")
	m.says("the new version is healthy and is now the default")
	m.cut() // right now

	m = p.start(false)
	m.says("quorate v9.2.0 is starting")
	m.says("this witness is now the Raft leader")
}
