package image

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/image/ondemand"
	"github.com/quorate/quorate/image/update"
)

// Appliance describes a bootable system that consists of a Debian kernel and the given programs,
// and nothing else.
type Appliance struct {
	Arch             string // amd64 or arm64
	Version          string // Version is the output of version.sh.
	Created          time.Time
	DebianDir        string // DebianDir holds the packages that debian.sh unpacked.
	Programs         []File // The kernel starts /init first.
	KernelArgs       string // KernelArgs is appended to the kernel command line.
	CompressionLevel int    // CompressionLevel is the zstd level, from 1 to 22.

	// OnDemand has the binaries that stay on the disk until the witness uses them. An appliance that
	// lacks one of them lacks only the feature of that program.
	OnDemand map[ondemand.Program][]byte

	SecureBoot *SecureBootKeys // If nil, the image is unsigned and does not boot under Secure Boot.
}

// architectures holds the values that differ between CPU architectures: the file names of systemd's
// EFI stub and boot loader, the path from which the firmware boots, and the console arguments of
// the kernel.
var architectures = map[string]struct{ stub, loader, boot, options string }{
	"amd64": {"linuxx64.efi.stub", "systemd-bootx64.efi", "/EFI/BOOT/BOOTX64.EFI", "console=tty0 console=ttyS0,115200"},
	"arm64": {
		"linuxaa64.efi.stub", "systemd-bootaa64.efi", "/EFI/BOOT/BOOTAA64.EFI", "console=tty0 console=ttyAMA0,115200",
	},
}

// kernelOptions is the kernel command line of every appliance. The reasons for the options are:
//
//   - After a kernel panic, the machine reboots in ten seconds.
//   - Routine kernel messages stay off the console, where they would take seconds on a serial line.
//   - The root file system is ramfs. A tmpfs would be limited to half of the memory, which is too
//     little on a machine with 256 MiB.
//   - The self-tests of the kernel's ciphers are skipped, because they took one second at each
//     boot. Here the ciphers only verify the signatures of drivers.
const kernelOptions = "rdinit=/init rootfstype=ramfs panic=10 oops=panic loglevel=5 printk.devkmsg=on " +
	"cryptomgr.notests initcall_blacklist=" + skippedInitcalls

// skippedInitcalls lists kernel initialization steps that the appliance does not need. The
// thousands of tracing files cost memory and time, and nothing reads them. The self-test of a key
// derivation function made the kernel wait, with idle CPUs, until the initramfs was unpacked. A
// kernel ignores names that it does not know.
const skippedInitcalls = "tracer_init_tracefs,ftrace_check_for_weak_functions,crypto_kdf108_init"

// drivers lists the kernel modules for the disks, network interfaces, watchdogs and file systems of
// common machines. It omits drivers that need firmware from outside Debian.
var drivers = strings.Fields(`
	crc32c_generic ext4 vfat nls_cp437 nls_ascii efivarfs isofs
	nf_tables nft_ct bonding 8021q
	virtio_pci virtio_mmio virtio_blk virtio_scsi virtio_net virtio_rng qemu_fw_cfg
	ahci ata_piix nvme sd_mod sr_mod usb_storage uas xhci_pci ehci_pci mmc_block sdhci_pci sdhci_acpi
	hv_vmbus hv_storvsc hv_netvsc hv_utils vmw_pvscsi vmxnet3 xen_blkfront xen_netfront ptp_kvm ptp_vmw
	e1000 e1000e igb igc r8169 tg3 ax88179_178a r8152
	i6300esb lpc_ich iTCO_wdt sp5100_tco softdog
	leds_gpio ledtrig_timer gpio_keys button evdev`)

// arm64BoardDrivers lists the additional kernel modules for small arm64 machines.
var arm64BoardDrivers = strings.Fields(`
	sdhci_iproc bcm2835_wdt bcm2835_rng genet lan78xx smsc95xx sbsa_gwdt dwmac_generic stmmac_platform dw_mmc_pltfm xhci_plat_hcd`)

// UKI builds the unified kernel image, which is the single EFI file that holds one version of the
// appliance: the kernel, its command line, and the initramfs with the drivers and programs. The
// file is signed if a.SecureBoot is set.
func (a *Appliance) UKI() ([]byte, error) {
	arch, ok := architectures[a.Arch]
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
	kernel, kernelErr := os.ReadFile(kernels[0])
	stub, stubErr := os.ReadFile(a.systemdBootPath(arch.stub))
	release := strings.TrimPrefix(filepath.Base(kernels[0]), "vmlinuz-")
	wanted := drivers
	if a.Arch == "arm64" {
		wanted = slices.Concat(drivers, arm64BoardDrivers)
	}
	modules, _, modulesErr := CollectModules(filepath.Join(a.DebianDir, "lib/modules", release), wanted)
	if err := errors.Join(kernelErr, stubErr, modulesErr); err != nil {
		return nil, err
	}
	compressModules(modules)
	initramfs, err := a.buildInitramfs(modules)
	if err != nil {
		return nil, err
	}
	options := strings.TrimSpace(arch.options + " " + kernelOptions + " " + a.KernelArgs)
	// The boot loader selects the newest version by this text, and not by the file name.
	osRelease := fmt.Sprintf("ID=quorate\nNAME=Quorate\nPRETTY_NAME=\"Quorate %s\"\nVERSION_ID=%s\nIMAGE_VERSION=%s\n",
		a.Version, a.versionNumber(), a.versionNumber())
	sections := []Section{
		{".osrel", []byte(osRelease)},
		{".cmdline", append([]byte(options), 0)},
		{".uname", []byte(release)},
		{".initrd", initramfs},
	}
	for _, program := range a.listOnDemand() {
		sections = append(sections, Section{program.Section, a.compressProgram(program)})
	}
	// The kernel must be the last section, because it may use the memory that follows it.
	uki, err := UKI(stub, append(sections, Section{".linux", kernel}))
	if err != nil {
		return nil, err
	}
	return a.SecureBoot.signEFI(uki)
}

// listOnDemand returns the programs in a.OnDemand in a fixed order, which keeps the image reproducible.
func (a *Appliance) listOnDemand() []ondemand.Program {
	isMissing := func(program ondemand.Program) bool { return len(a.OnDemand[program]) == 0 }
	return slices.DeleteFunc(slices.Clone(ondemand.Programs), isMissing)
}

// compressProgram returns a program in the format that [ondemand.Unpack] reads.
func (a *Appliance) compressProgram(program ondemand.Program) []byte {
	return compressGzip(a.OnDemand[program], min(max(a.CompressionLevel, gzip.BestSpeed), gzip.BestCompression))
}

// systemdBootPath returns the path of an EFI file of systemd-boot in the unpacked Debian packages.
func (a *Appliance) systemdBootPath(name string) string {
	return filepath.Join(a.DebianDir, "usr/lib/systemd/boot/efi", name)
}

// versionNumber returns the version in the normalized form that file names and updates use.
func (a *Appliance) versionNumber() string { return update.NormalizeVersion(a.Version) }

// Disk returns the description of a disk that boots the unified kernel image uki with systemd-boot.
// The files in more, such as the settings of one machine, are added to the boot partition.
func (a *Appliance) Disk(uki []byte, more ...File) (*Disk, error) {
	arch := architectures[a.Arch]
	loader, err := os.ReadFile(a.systemdBootPath(arch.loader))
	if err == nil {
		loader, err = a.SecureBoot.signEFI(loader)
	}
	if err != nil {
		return nil, err
	}
	files := []File{
		{Path: arch.boot, Data: loader},
		{Path: "/loader/loader.conf", Data: []byte("timeout 0\neditor no\n" + a.SecureBoot.loaderOptions())},
		{Path: "/EFI/Linux/quorate-" + a.versionNumber() + ".efi", Data: uki},
	}
	return &Disk{
		Created:   a.Created,
		Seed:      a.Version + a.Arch,
		BootFiles: slices.Concat(files, a.SecureBoot.enrollmentFiles(), more),
	}, nil
}

// compressZstd compresses data with the zstd program. The window is 32 MiB. The kernel needs that
// much memory to decompress the data, which matters on a small machine.
func compressZstd(data []byte, level int) ([]byte, error) {
	cmd := exec.Command("zstd", "-q", "-c", "--ultra", fmt.Sprint("-", level), "--long=25", "--single-thread",
		"--no-check")
	var out, stderr bytes.Buffer
	cmd.Stdin = bytes.NewReader(data)
	cmd.Stdout = &out
	cmd.Stderr = &stderr
	if err := cmd.Run(); err != nil {
		return nil, fmt.Errorf("cannot compress the image with zstd (Debian package zstd): %w. Output: %s",
			err, stderr.String())
	}
	return out.Bytes(), nil
}
