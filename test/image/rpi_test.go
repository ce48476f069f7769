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

// raspberryPi is an SD card in QEMU's model of a Raspberry Pi 3. The model has no firmware, so the
// test reads autoboot.txt and loads the kernel as the real firmware does.
type raspberryPi struct {
	t      *testing.T
	sdCard string
}

// start boots the machine from the partition that autoboot.txt selects. If tryboot is set, it also
// applies the [tryboot] section, as the firmware does when Linux has requested a trial boot.
func (p *raspberryPi) start(tryboot bool) *vm {
	t := p.t
	t.Helper()
	text := runCommand(t, nil, "mtype", "-i", p.sdCard+"@@4M", "::autoboot.txt")
	partition := 0
	sectionApplies := true
	for _, cmdline := range strings.Fields(text) {
		if cmdline[0] == '[' {
			sectionApplies = cmdline == "[all]" || tryboot && cmdline == "[tryboot]"
		}
		if sectionApplies {
			_, _ = fmt.Sscanf(cmdline, "boot_partition=%d", &partition)
		}
	}
	dir := t.TempDir()
	from := fmt.Sprintf("%s@@%dM", p.sdCard, map[int]int{2: 68, 3: 196}[partition])
	runCommand(t, nil, "mcopy", "-i", from, "::kernel8.img", "::initramfs8", "::bcm2710-rpi-3-b.dtb", "::cmdline.txt",
		dir)
	packed := must.ReadFile(t, filepath.Join(dir, "kernel8.img"))
	z := must.Get(gzip.NewReader(bytes.NewReader(packed)))(t)
	kernel, err := io.ReadAll(z)
	must.NoError(t, err)
	must.WriteFile(t, filepath.Join(dir, "kernel"), kernel)
	cmdline := must.ReadFile(t, filepath.Join(dir, "cmdline.txt"))
	m := &vm{t: t, address: guestIP}
	// QEMU 7.2 resets the machine as soon as its watchdog is armed, and it has no GPU. The drivers
	// of both devices are therefore disabled.
	options := strings.Replace(strings.TrimSpace(string(cmdline)), "serial0", "ttyAMA1", 1) +
		" dwc_otg.lpm_enable=0 initcall_blacklist=bcm2835_wdt_driver_init,vchiq_driver_init"
	m.launchQEMU("qemu-system-aarch64", "-M", "raspi3b",
		"-kernel", filepath.Join(dir, "kernel"), "-initrd", filepath.Join(dir, "initramfs8"), "-dtb",
		filepath.Join(dir, "bcm2710-rpi-3-b.dtb"),
		"-append", options, "-drive", "if=sd,format=raw,file="+p.sdCard,
		"-netdev", "user,id=net,restrict=on"+m.allocatePortForwards(), "-device", "usb-net,netdev=net")
	return m
}

// TestRaspberryPi creates a cluster from an SD card image, and updates it to a new version.
func TestRaspberryPi(t *testing.T) {
	if _, err := exec.LookPath("qemu-system-aarch64"); err != nil || !*full {
		t.Skip("`make image-test` runs this one, with Debian's package qemu-system-arm")
	}
	pub := newPublisher(t)
	const parts = "../../out/rpi"
	runCommand(t, nil, "../../image/rpi.sh", parts)
	system := func(version string) (*image.Appliance, []byte) {
		a := &image.Appliance{
			Arch:             "arm64",
			Version:          version,
			Created:          time.Unix(1_700_000_000, 0),
			CompressionLevel: 1,
		}
		a.Programs = append(appliancePrograms(t, a.Arch, version), pub.publicKeyFile)
		raw := must.Get(a.PiSystemImage(parts))(t)
		return a, raw
	}
	a, first := system("v9.1.0")
	files, client := initWitnessFiles(t, "w1", guestIP)
	c := must.Get(a.SDCard(parts, first, files...))(t)
	p := &raspberryPi{t, filepath.Join(t.TempDir(), "card.img")}
	must.NoError(t, c.Write(p.sdCard))
	if err := os.Truncate(p.sdCard, 1<<30); err != nil { // QEMU requires the size to be a power of two.
		t.Fatal(err)
	}
	// The emulated network interface takes minutes per megabyte, so the test writes the update to
	// the data partition before it requests the installation.
	_, next := system("v9.2.0")
	file := pub.signUpdate(next)
	data := fmt.Sprintf("%s?offset=%d", p.sdCard, 324<<20)
	runCommand(t, nil, "/usr/sbin/debugfs", "-w", "-R", "mkdir witness", data)
	runCommand(t, nil, "/usr/sbin/debugfs", "-w", "-R", "write "+file+" witness/update", data)
	// The file must be immutable, or the witness deletes it.
	runCommand(t, nil, "/usr/sbin/debugfs", "-w", "-R", "sif witness/update flags 0x80010", data)

	began := time.Now()
	m := p.start(false)
	t.Logf("votes %.1f s after the kernel's start, %.1f s after power-on",
		m.waitForConsole("this witness is now the Raft leader").Seconds(), time.Since(began).Seconds())
	ctx, cancel := context.WithTimeout(t.Context(), bootTimeout)
	defer cancel()
	clientTLS := loadAdminTLS(t, client)
	hardware, err := m.callAPI(ctx, clientTLS, "GET", "/v1/hardware", "")
	if err != nil || !strings.Contains(hardware, "Raspberry Pi 3 Model B") {
		t.Errorf("hardware: %s, %v", hardware, err)
	}
	if out, err := m.callAPI(ctx, clientTLS, "POST", "/v1/update", ""); err != nil || !strings.Contains(out, "9.2.0") {
		t.Fatalf("a good update: %s, %v", out, err)
	}
	m.waitForConsole("with command '0 tryboot'")
	m.cutPower()

	m = p.start(true)
	m.waitForConsole("quorate v9.2.0 is starting")
	m.waitForConsole("testing the newly installed version")
	m.waitForConsole("the new version is healthy and is now the default")
	m.cutPower() // Cut the power immediately after the new version became the default.

	m = p.start(false)
	m.waitForConsole("quorate v9.2.0 is starting")
	m.waitForConsole("this witness is now the Raft leader")
}
