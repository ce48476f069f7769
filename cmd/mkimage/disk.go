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
	"github.com/quorate/quorate/image/secureboot"
	"github.com/quorate/quorate/image/settings"
	"github.com/quorate/quorate/image/update"
)

const diskUsage = `mkimage disk makes the disk image of an appliance, and beside it the EFI file that
holds kernel and programs.

Example:
  image/debian.sh amd64 out/debian-amd64
  mkimage disk -arch amd64 -bin out/bin-amd64 -version v0.2.0 -boot out/w1

`

// disk makes the image of an appliance.
func disk(args []string) error {
	f := flag.NewFlagSet("mkimage disk", flag.ExitOnError)
	a := &image.Appliance{Created: image.Created()}
	f.StringVar(&a.Arch, "arch", "amd64", "architecture: amd64 or arm64")
	f.StringVar(&a.Version, "version", "dev", "version, by which the boot loader finds the newest")
	f.StringVar(&a.Debian, "debian", "", "folder that image/debian.sh made; default out/debian-ARCH")
	f.StringVar(&a.Options, "options", "", "more options for the kernel's command line")
	f.IntVar(&a.Level, "level", maxZstdLevel, "how hard zstd compresses, 1 to 22")
	bin := f.String("bin", "", "folder with the static binaries of that architecture; default out/bin-ARCH")
	out := f.String("out", "", "file to write; default out/quorate-ARCH.img")
	key := f.String("key", "", "private key that signs updates; the image takes only those of this key. Without it, it takes none over the network")
	owner := f.String("secure-boot", "", "folder that `mkimage keys` made: signs for machines with Secure Boot, and lets them learn the keys")
	board := f.String("board", "", "rpi for the card of a Raspberry Pi; image/rpi.sh out/rpi brings its parts")
	boot := f.String("boot", "", "folder whose files go onto the boot partition, such as appliance.yaml")
	format := f.String("format", "", "also a file for virtual machines: qcow2, ova or vhdx, or several with commas")
	f.Usage = func() { fmt.Fprint(f.Output(), diskUsage); f.PrintDefaults() }
	_ = f.Parse(args) // it exits
	formats := strings.FieldsFunc(*format, func(r rune) bool { return r == ',' })
	for _, format := range formats {
		if *board != "" {
			return errors.New("no virtual machine starts the card of a board: leave out the board or the format")
		}
		if err := a.CanConvert(format); err != nil {
			return err
		}
	}
	a.Debian, *bin = cmp.Or(a.Debian, "out/debian-"+a.Arch), cmp.Or(*bin, "out/bin-"+a.Arch)
	*out = cmp.Or(*out, "out/quorate-"+cmp.Or(*board, a.Arch)+".img")
	for from, to := range map[string]string{"witness-init": "/init", "witnessd": "/bin/witnessd"} {
		data, err := os.ReadFile(filepath.Join(*bin, from))
		if err != nil {
			return fmt.Errorf("%w: build the binaries first, `make image` does both", err)
		}
		a.Programs = append(a.Programs, image.File{Path: to, Mode: 0o755, Data: data})
	}
	var signer ed25519.PrivateKey
	if *key != "" {
		text, err := os.ReadFile(*key)
		if err != nil {
			return err
		}
		if signer, err = update.ParseKey(text); err != nil {
			return fmt.Errorf("%s: %w", *key, err)
		}
		a.Programs = append(a.Programs, image.File{Path: "/etc/update.pub", Mode: 0o644, Data: signer.Public().(ed25519.PublicKey)})
	}
	if *owner != "" {
		keys, err := secureboot.Load(*owner)
		if err != nil {
			return err
		}
		a.Owner = &image.Owner{Sign: keys.Sign, Enrol: keys.Enrol}
	}
	more, err := folder(*boot)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(more, func(f image.File) bool { return strings.EqualFold(f.Path, "/appliance.yaml") }) {
		more = append(more, image.File{Path: "/appliance.yaml", Data: settings.Template})
	}
	if *board != "" {
		return card(a, *board, *out, signer, more)
	}
	uki, err := a.UKI()
	if err != nil {
		return err
	}
	d, err := a.Disk(uki, more...)
	if err != nil {
		return err
	}
	efi := strings.TrimSuffix(*out, ".img") + ".efi"
	if err := errors.Join(d.Write(*out), os.WriteFile(efi, uki, 0o644)); err != nil {
		return err
	}
	if err := sign(*out, uki, signer); err != nil {
		return err
	}
	fmt.Printf("%s: %.1f MB, version %s\n%s: write it to a disk or a card\n", efi, float64(len(uki))/1e6, update.Number(a.Version), *out)
	for _, format := range formats {
		file := strings.TrimSuffix(*out, ".img") + "." + format
		if err := a.Convert(*out, format, file); err != nil {
			return err
		}
		fmt.Printf("%s: for a virtual machine with UEFI, see docs/virtual-machines.md\n", file)
	}
	return nil
}

// maxZstdLevel is the highest compression level of zstd.
const maxZstdLevel = 22

// folder returns the files of a folder with their paths in it.
func folder(dir string) ([]image.File, error) {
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
