package image

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"text/template"
)

// formats are the options of qemu-img(1) for the disk in each kind of file. VHDX knows no
// compression; with small blocks it holds little that is empty.
var formats = map[string][]string{
	"qcow2": {"-O", "qcow2", "-c"},
	"vhdx":  {"-O", "vhdx", "-o", "subformat=dynamic,block_size=1M"},
	"ova":   {"-O", "vmdk", "-o", "subformat=streamOptimized"},
}

//go:embed quorate.ovf
var envelope string

// CheckConvert says why [Appliance.Convert] would fail, before there is a disk.
func (a *Appliance) CheckConvert(format string) error {
	if formats[format] == nil {
		return fmt.Errorf("image: unknown format %q. Use qcow2 for Proxmox and libvirt, ova for VMware, or vhdx for Hyper-V", format)
	}
	if format == "ova" && a.Arch != "amd64" {
		return fmt.Errorf("image: the ova format supports only amd64. Use qcow2 or vhdx for %s", a.Arch)
	}
	if _, err := exec.LookPath("qemu-img"); err != nil {
		return fmt.Errorf("image: qemu-img is required. Install the Debian package qemu-utils. Cause: %w", err)
	}
	return nil
}

// Convert makes a file for a hypervisor of a raw disk: qcow2, ova or vhdx.
func (a *Appliance) Convert(raw, format, file string) (err error) {
	if err := a.CheckConvert(format); err != nil {
		return err
	}
	convert := func(to string) error {
		return run(nil, "qemu-img", slices.Concat([]string{"convert", "-f", "raw"}, formats[format], []string{raw, to})...)
	}
	if format != "ova" {
		return convert(file)
	}
	work, err := os.MkdirTemp("", "quorate-ova-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(work)) }()
	if err := convert(filepath.Join(work, ovaDisk)); err != nil {
		return err
	}
	vmdk, err := os.ReadFile(filepath.Join(work, ovaDisk))
	info, serr := os.Stat(raw)
	if err = errors.Join(err, serr); err != nil {
		return err
	}
	ova, err := a.ova(vmdk, info.Size())
	if err != nil {
		return err
	}
	return os.WriteFile(file, ova, 0o644)
}

const ovaDisk = "quorate.vmdk"

// ova packs description, manifest and disk, in this order and as USTAR: DMTF's DSP0243, 5.3.
func (a *Appliance) ova(vmdk []byte, capacity int64) ([]byte, error) {
	var ovf, out bytes.Buffer
	values := map[string]any{"Disk": ovaDisk, "Size": len(vmdk), "Capacity": capacity, "Number": a.number(), "Version": a.Version}
	if err := template.Must(template.New("").Parse(envelope)).Execute(&ovf, values); err != nil {
		return nil, err
	}
	manifest := fmt.Appendf(nil, "SHA256(quorate.ovf)= %x\nSHA256(%s)= %x\n", sha256.Sum256(ovf.Bytes()), ovaDisk, sha256.Sum256(vmdk))
	w := tar.NewWriter(&out)
	for _, f := range []File{{Path: "quorate.ovf", Data: ovf.Bytes()}, {Path: "quorate.mf", Data: manifest}, {Path: ovaDisk, Data: vmdk}} {
		if err := w.WriteHeader(&tar.Header{Name: f.Path, Size: int64(len(f.Data)), Mode: 0o644, ModTime: a.Created, Format: tar.FormatUSTAR}); err != nil {
			return nil, err
		}
		if _, err := w.Write(f.Data); err != nil {
			return nil, err
		}
	}
	err := w.Close()
	return out.Bytes(), err
}
