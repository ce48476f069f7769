package image

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/image/update"
)

// Appliance is a witness that is a whole machine: a kernel of Debian, and the
// programs as everything that it runs.
type Appliance struct {
	Arch             string // amd64 or arm64
	Version          string // of version.sh
	Created          time.Time
	DebianDir        string // folder with the unpacked packages, see debian.sh
	Programs         []File // /init is the first
	KernelArgs       string // more for the kernel's command line
	CompressionLevel int    // of zstd, 1 to 22

	SecureBoot *SecureBootKeys // nil: any machine starts it, one with Secure Boot does not
}

// machines are what differs between the architectures.
var machines = map[string]struct{ stub, loader, boot, options string }{
	"amd64": {"linuxx64.efi.stub", "systemd-bootx64.efi", "/EFI/BOOT/BOOTX64.EFI", "console=tty0 console=ttyS0,115200"},
	"arm64": {"linuxaa64.efi.stub", "systemd-bootaa64.efi", "/EFI/BOOT/BOOTAA64.EFI", "console=tty0 console=ttyAMA0,115200"},
}

// A machine that panics starts again after ten seconds. The kernel's own chatter
// stays off the console, where it would take seconds on a serial line. The root is
// ramfs: tmpfs would have half of the memory, too little on a machine of 256 MiB. The
// kernel's ciphers, which only check the signatures of drivers here, are not tested at
// each start: that took a second.
const kernelOptions = "rdinit=/init rootfstype=ramfs panic=10 oops=panic loglevel=5 printk.devkmsg=on cryptomgr.notests initcall_blacklist=" + unneeded

// unneeded are steps of the kernel's start without which it does the same. Thousands of
// files for tracing took memory and time, and nobody is there to read them. The test of a
// way to derive keys made the kernel wait until everything was unpacked, with processors
// idle. A kernel that does not know one of these names goes on.
const unneeded = "tracer_init_tracefs,ftrace_check_for_weak_functions,crypto_kdf108_init"

// drivers are what the image has for the disks, networks, watchdogs and file systems
// of common machines. Those that need firmware from outside Debian are not here.
var drivers = strings.Fields(`
	crc32c_generic ext4 vfat nls_cp437 nls_ascii efivarfs isofs
	nf_tables nft_ct bonding 8021q
	virtio_pci virtio_mmio virtio_blk virtio_scsi virtio_net virtio_rng qemu_fw_cfg
	ahci ata_piix nvme sd_mod sr_mod usb_storage uas xhci_pci ehci_pci mmc_block sdhci_pci sdhci_acpi
	hv_vmbus hv_storvsc hv_netvsc hv_utils vmw_pvscsi vmxnet3 xen_blkfront xen_netfront ptp_kvm ptp_vmw
	e1000 e1000e igb igc r8169 tg3 ax88179_178a r8152
	i6300esb lpc_ich iTCO_wdt sp5100_tco softdog
	leds_gpio ledtrig_timer gpio_keys button evdev`)

// boards are the drivers of small machines with arm64.
var boards = strings.Fields(`
	sdhci_iproc bcm2835_wdt bcm2835_rng genet lan78xx smsc95xx sbsa_gwdt dwmac_generic stmmac_platform dw_mmc_pltfm xhci_plat_hcd`)

// UKI returns the one file that is a version of the appliance.
func (a *Appliance) UKI() ([]byte, error) {
	m, ok := machines[a.Arch]
	if !ok {
		return nil, fmt.Errorf("image: unsupported appliance architecture %s. Use amd64 or arm64", a.Arch)
	}
	kernels, err := filepath.Glob(filepath.Join(a.DebianDir, "boot", "vmlinuz-*"))
	if err == nil && len(kernels) != 1 {
		err = fmt.Errorf("image: %s must contain exactly one kernel, but contains %d", a.DebianDir, len(kernels))
	}
	if err != nil {
		return nil, err
	}
	kernel, kerr := os.ReadFile(kernels[0])
	stub, serr := os.ReadFile(a.loader(m.stub))
	release := strings.TrimPrefix(filepath.Base(kernels[0]), "vmlinuz-")
	wanted := drivers
	if a.Arch == "arm64" {
		wanted = slices.Concat(drivers, boards)
	}
	modules, _, merr := CollectModules(filepath.Join(a.DebianDir, "lib/modules", release), wanted)
	if err := errors.Join(kerr, serr, merr); err != nil {
		return nil, err
	}
	packed, err := a.root(modules)
	if err != nil {
		return nil, err
	}
	options := strings.TrimSpace(m.options + " " + kernelOptions + " " + a.KernelArgs)
	// The boot loader takes the newest version by this text, not by the file's name.
	osRelease := fmt.Sprintf("ID=quorate\nNAME=Quorate\nPRETTY_NAME=\"Quorate %s\"\nVERSION_ID=%s\nIMAGE_VERSION=%s\n", a.Version, a.number(), a.number())
	uki, err := UKI(stub, []Section{
		{".osrel", []byte(osRelease)},
		{".cmdline", append([]byte(options), 0)},
		{".uname", []byte(release)},
		{".initrd", packed},
		{".linux", kernel},
	})
	if err != nil {
		return nil, err
	}
	return a.SecureBoot.sign(uki)
}

func (a *Appliance) loader(name string) string {
	return filepath.Join(a.DebianDir, "usr/lib/systemd/boot/efi", name)
}

func (a *Appliance) number() string { return update.NormalizeVersion(a.Version) }

// Disk returns the disk that starts a unified kernel image. More files may go
// beside it, such as the settings of one machine.
func (a *Appliance) Disk(uki []byte, more ...File) (*Disk, error) {
	m := machines[a.Arch]
	loader, err := os.ReadFile(a.loader(m.loader))
	if err == nil {
		loader, err = a.SecureBoot.sign(loader)
	}
	if err != nil {
		return nil, err
	}
	files := []File{
		{Path: m.boot, Data: loader},
		{Path: "/loader/loader.conf", Data: []byte("timeout 0\neditor no\n" + a.SecureBoot.options())},
		{Path: "/EFI/Linux/quorate-" + a.number() + ".efi", Data: uki},
	}
	return &Disk{Created: a.Created, Seed: a.Version + a.Arch, BootFiles: slices.Concat(files, a.SecureBoot.files(), more)}, nil
}

// zstd compresses. The kernel needs as much memory as the window has, 32 MiB, to
// unpack it: on a small machine that counts.
func zstd(data []byte, level int) ([]byte, error) {
	cmd := exec.Command("zstd", "-q", "-c", "--ultra", fmt.Sprint("-", level), "--long=25", "--single-thread", "--no-check")
	var out, complaint bytes.Buffer
	cmd.Stdin, cmd.Stdout, cmd.Stderr = bytes.NewReader(data), &out, &complaint
	if err := cmd.Run(); err != nil {
		return nil, fmt.Errorf("cannot compress the image with zstd (Debian package zstd): %w. Output: %s", err, complaint.String())
	}
	return out.Bytes(), nil
}
