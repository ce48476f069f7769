package main

import (
	"cmp"
	"crypto/ed25519"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/quorate/quorate/image"
	"github.com/quorate/quorate/image/ondemand"
	"github.com/quorate/quorate/image/secureboot"
	"github.com/quorate/quorate/image/settings"
	"github.com/quorate/quorate/image/update"
)

const diskUsage = `mkimage disk builds the disk image of an appliance. It also writes the EFI file that
contains the kernel and the programs.

Example:
  image/debian.sh amd64 out/debian-amd64
  mkimage disk -arch amd64 -bin out/bin-amd64 -version v0.2.0 -boot out/w1

`

// runDiskCommand implements `mkimage disk`, which builds the disk image of an appliance.
func runDiskCommand(args []string) error {
	f := flag.NewFlagSet("mkimage disk", flag.ExitOnError)
	appliance := &image.Appliance{Created: image.BuildTime()}
	f.StringVar(&appliance.Arch, "arch", "amd64", "architecture: amd64 or arm64")
	f.StringVar(&appliance.Version, "version", "dev", "version of the image (if several versions are installed, "+
		"the boot loader starts the newest)")
	f.StringVar(&appliance.DebianDir, "debian", "", "directory created by image/debian.sh (default out/debian-ARCH)")
	f.StringVar(&appliance.KernelArgs, "kernel-args", "", "additional arguments for the kernel command line")
	f.IntVar(&appliance.CompressionLevel, "compression-level", maxZstdLevel, "zstd compression level, 1 to 22")
	bin := f.String("bin", "", "directory with the static binaries for the architecture (default out/bin-ARCH)")
	out := f.String("out", "", "output file (default out/quorate-ARCH.img)")
	key := f.String("key", "",
		"private key file for signing updates. The appliance accepts only updates signed with this key. "+
			"Without this flag, the appliance cannot be updated over the network")
	secureBootDir := f.String("secure-boot", "",
		"directory with the Secure Boot keys that 'mkimage keys' created. The image is signed with these keys, and "+
			"its boot loader enrolls them in the firmware")
	board := f.String("board", "",
		"build an SD card image for the given board. Only rpi (Raspberry Pi) is supported. Run 'image/rpi.sh "+
			"out/rpi' first")
	boot := f.String("boot", "", "directory with files to copy to the boot partition, such as appliance.yaml")
	format := f.String("format", "",
		"additional image formats for virtual machines, separated by commas: qcow2, ova, vhdx")
	f.Usage = func() { fmt.Fprint(f.Output(), diskUsage); f.PrintDefaults() }
	_ = f.Parse(args) // Parse exits on an error.
	formats := strings.FieldsFunc(*format, func(r rune) bool { return r == ',' })
	for _, format := range formats {
		if *board != "" {
			return errors.New("-board and -format cannot be combined. " +
				"A virtual machine cannot boot the SD card image of a board")
		}
		if err := appliance.CheckConvert(format); err != nil {
			return err
		}
	}
	appliance.DebianDir = cmp.Or(appliance.DebianDir, "out/debian-"+appliance.Arch)
	*bin = cmp.Or(*bin, "out/bin-"+appliance.Arch)
	*out = cmp.Or(*out, "out/quorate-"+cmp.Or(*board, appliance.Arch)+".img")
	if err := addPrograms(appliance, *bin); err != nil {
		return err
	}
	var signer ed25519.PrivateKey
	if *key != "" {
		text, err := os.ReadFile(*key)
		if err != nil {
			return err
		}
		if signer, err = update.ParseKey(text); err != nil {
			return fmt.Errorf("cannot use %s as the key for signing updates: %w", *key, err)
		}
		appliance.Programs = append(appliance.Programs, image.File{
			Path: "/etc/update.pub",
			Mode: 0o644,
			Data: signer.Public().(ed25519.PublicKey),
		})
	}
	if *secureBootDir != "" {
		keys, err := secureboot.Load(*secureBootDir)
		if err != nil {
			return err
		}
		appliance.SecureBoot = &image.SecureBootKeys{Sign: keys.Sign, EnrollVariables: keys.EnrollVariables}
	}
	bootFiles, err := readDirFiles(*boot)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(bootFiles, func(f image.File) bool {
		return strings.EqualFold(f.Path, "/appliance.yaml")
	}) {
		bootFiles = append(bootFiles, image.File{Path: "/appliance.yaml", Data: settings.Template})
	}
	if *board != "" {
		return buildSDCard(appliance, *board, *out, signer, bootFiles)
	}
	return buildUEFIImage(appliance, *out, signer, bootFiles, formats)
}

// addPrograms adds the init program, witnessd and its child programs from binDir to the appliance.
func addPrograms(appliance *image.Appliance, binDir string) error {
	var errs []error
	read := func(name string) []byte {
		data, err := os.ReadFile(filepath.Join(binDir, name))
		errs = append(errs, err)
		return data
	}
	appliance.Programs = append(appliance.Programs,
		image.File{Path: "/init", Mode: 0o755, Data: read("witness-init")},
		image.File{Path: "/bin/witnessd", Mode: 0o755, Data: read("witnessd")})
	appliance.OnDemand = map[ondemand.Program][]byte{}
	for _, program := range ondemand.Programs {
		appliance.OnDemand[program] = read(program.Name)
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("cannot read a required binary. Build the binaries first, or run `make image`. Cause: %w",
			err)
	}
	return nil
}

// buildUEFIImage writes the disk image to out. Next to it, it writes the EFI file, a signed update
// if signer is set, and a copy of the image in each of the virtual machine formats.
func buildUEFIImage(
	appliance *image.Appliance, out string, signer ed25519.PrivateKey, bootFiles []image.File, formats []string,
) error {
	uki, err := appliance.UKI()
	if err != nil {
		return err
	}
	diskImage, err := appliance.Disk(uki, bootFiles...)
	if err != nil {
		return err
	}
	efi := strings.TrimSuffix(out, ".img") + ".efi"
	if err := errors.Join(diskImage.Write(out), os.WriteFile(efi, uki, 0o644)); err != nil {
		return err
	}
	if err := writeSignedUpdate(out, uki, signer); err != nil {
		return err
	}
	megabytes := float64(len(uki)) / 1e6
	version := update.NormalizeVersion(appliance.Version)
	fmt.Printf("%s: %.1f MB, version %s\n%s: disk image to write to a disk or an SD card\n",
		efi, megabytes, version, out)
	for _, format := range formats {
		file := strings.TrimSuffix(out, ".img") + "." + format
		if err := appliance.Convert(out, format, file); err != nil {
			return err
		}
		fmt.Printf("%s: image for a virtual machine with UEFI (see docs/guides/appliance.md)\n", file)
	}
	return nil
}

// maxZstdLevel is the highest compression level of zstd.
const maxZstdLevel = 22

// readDirFiles reads all regular files below dir, with paths that treat dir as the root. It returns
// no files if dir is "".
func readDirFiles(dir string) ([]image.File, error) {
	var out []image.File
	if dir == "" {
		return nil, nil
	}
	err := filepath.WalkDir(dir, func(p string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		data, err := os.ReadFile(p)
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(dir, p)
		out = append(out, image.File{Path: "/" + filepath.ToSlash(rel), Data: data})
		return err
	})
	return out, err
}
