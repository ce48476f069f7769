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

// convertOptions holds the qemu-img(1) options for each output format. VHDX does not support
// compression, so it uses small blocks to store little empty space.
var convertOptions = map[string][]string{
	"qcow2": {"-O", "qcow2", "-c"},
	"vhdx":  {"-O", "vhdx", "-o", "subformat=dynamic,block_size=1M"},
	"ova":   {"-O", "vmdk", "-o", "subformat=streamOptimized"},
}

//go:embed quorate.ovf
var ovfTemplate string

// CheckConvert returns an error if the format is not supported or qemu-img is not installed. It
// lets the caller detect that [Appliance.Convert] would fail before a disk is built.
func (a *Appliance) CheckConvert(format string) error {
	if convertOptions[format] == nil {
		return fmt.Errorf("image: unknown format %q. "+
			"Use qcow2 for Proxmox and libvirt, ova for VMware, or vhdx for Hyper-V", format)
	}
	if format == "ova" && a.Arch != "amd64" {
		return fmt.Errorf("image: the ova format supports only amd64. Use qcow2 or vhdx for %s", a.Arch)
	}
	if _, err := exec.LookPath("qemu-img"); err != nil {
		return fmt.Errorf("image: qemu-img is required. Install the Debian package qemu-utils. Cause: %w", err)
	}
	return nil
}

// Convert converts the raw disk image at the path raw into a file for a hypervisor. format is
// qcow2, ova or vhdx.
func (a *Appliance) Convert(raw, format, file string) (err error) {
	if err := a.CheckConvert(format); err != nil {
		return err
	}
	convert := func(to string) error {
		return runCommand(nil, "qemu-img",
			slices.Concat([]string{"convert", "-f", "raw"}, convertOptions[format], []string{raw, to})...)
	}
	if format != "ova" {
		return convert(file)
	}
	workDir, err := os.MkdirTemp("", "quorate-ova-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(workDir)) }()
	if err := convert(filepath.Join(workDir, ovaDisk)); err != nil {
		return err
	}
	vmdk, err := os.ReadFile(filepath.Join(workDir, ovaDisk))
	info, statErr := os.Stat(raw)
	if err = errors.Join(err, statErr); err != nil {
		return err
	}
	ova, err := a.packOVA(vmdk, info.Size())
	if err != nil {
		return err
	}
	return os.WriteFile(file, ova, 0o644)
}

const ovaDisk = "quorate.vmdk"

// packOVA returns an OVA archive for a VMDK disk whose virtual size is capacity bytes. The archive
// contains the OVF descriptor, the manifest and the disk, in this order and in the USTAR format
// (DMTF DSP0243, section 5.3).
func (a *Appliance) packOVA(vmdk []byte, capacity int64) ([]byte, error) {
	var ovf, out bytes.Buffer
	values := map[string]any{
		"Disk":     ovaDisk,
		"Size":     len(vmdk),
		"Capacity": capacity,
		"Number":   a.versionNumber(),
		"Version":  a.Version,
	}
	if err := template.Must(template.New("").Parse(ovfTemplate)).Execute(&ovf, values); err != nil {
		return nil, err
	}
	ovfSum := sha256.Sum256(ovf.Bytes())
	vmdkSum := sha256.Sum256(vmdk)
	manifest := fmt.Appendf(nil, "SHA256(quorate.ovf)= %x\nSHA256(%s)= %x\n", ovfSum, ovaDisk, vmdkSum)
	w := tar.NewWriter(&out)
	for _, f := range []File{
		{Path: "quorate.ovf", Data: ovf.Bytes()},
		{Path: "quorate.mf", Data: manifest},
		{Path: ovaDisk, Data: vmdk},
	} {
		header := &tar.Header{
			Name:    f.Path,
			Size:    int64(len(f.Data)),
			Mode:    0o644,
			ModTime: a.Created,
			Format:  tar.FormatUSTAR,
		}
		if err := w.WriteHeader(header); err != nil {
			return nil, err
		}
		if _, err := w.Write(f.Data); err != nil {
			return nil, err
		}
	}
	err := w.Close()
	return out.Bytes(), err
}
