//go:build integration

package image

import (
	"encoding/xml"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/image"
	"github.com/quorate/quorate/test/must"
)

// TestVirtualMachines builds one cluster from the three image formats for hypervisors: VHDX, qcow2
// and OVA. Two machines get their settings from a cloud-init disk, and two are shut down in the way
// that their hypervisors use.
func TestVirtualMachines(t *testing.T) {
	requireFullRun(t, *arch == "amd64", "`make image-test` runs this one, for amd64: it needs three machines at a time")
	r, dir, a := newRack(t), t.TempDir(), newAppliance(t, "v9.1.0")
	convert := func(a *image.Appliance, format string, files ...image.File) string {
		raw, _ := flashDisk(t, a, files...)
		must.NoError(t, a.Convert(raw, format, raw+"."+format))
		return raw + "." + format
	}
	file := func(name, text string) string { return must.WriteFile(t, filepath.Join(dir, name), text) }
	invite := func(name, site string) string {
		token := r.createJoinToken(name)
		return "#cloud-config\nquorate:\n  site: " + site + "\n  join: " + token + "\n"
	}
	const scsi = "-nodefaults -m 512 -device virtio-scsi-pci -device scsi-hd,drive=disk -device " +
		"virtio-net-pci,netdev=card,romfile=,mac=bc:24:11:00:00:0"

	// This machine stands in for Hyper-V, whose devices QEMU does not emulate.
	disk := convert(addInjectorAsInit(t, *a), "vhdx", r.firstWitnessFiles()...)
	w1 := r.startMachine(1, disk, append(strings.Fields(scsi+"1"), "-drive", "if=none,id=disk,format=vhdx,file="+disk,
		"-serial", "unix:"+dir+"/orders,server=on,wait=off")...)
	w1.waitForConsole("this witness is now the Raft leader")

	// These devices and files are the same as in Proxmox.
	runCommand(t, nil, "genisoimage", "-quiet", "-iso-level", "3", "-R", "-V", "cidata", "-o", dir+"/w2.iso",
		file("meta-data", "instance-id: 1\n"), file("vendor-data", invite("w2", "south")),
		file("user-data", "#cloud-config\nhostname: w2\nmanage_etc_hosts: true\n"),
		file("network-config", "version: 1\nconfig:\n- {type: physical, name: eth0, "+
			"mac_address: 'bc:24:11:00:00:02', subnets: [{type: static, address: '10.0.2.12', "+
			"netmask: '255.255.255.0'}]}\n"))
	disk = convert(a, "qcow2")
	w2 := r.startMachine(2, disk, append(strings.Fields(scsi+"2 -device vmgenid -device ide-cd,drive=cd,bus=ide.1"),
		"-drive", "if=none,id=disk,format=qcow2,file="+disk,
		"-drive", "if=none,id=cd,media=cdrom,file="+dir+"/w2.iso", "-qmp", "unix:"+dir+"/qmp,server=on,wait=off")...)

	runCommand(t, nil, "cloud-localds", "-H", "w3", "-N",
		file("netplan", "version: 2\nethernets:\n  ens192: {addresses: [10.0.2.13/24]}\n"), dir+"/w3.iso",
		file("w3", invite("w3", "west")))
	disk = convert(a, "ova")
	w3 := r.startMachine(3, disk, unpackOVA(t, disk, dir+"/w3.iso")...)
	w2.waitForConsole("w2 has the address 10.0.2.12")
	w3.waitForConsole("w3 has the address 10.0.2.13")
	r.waitForAllVoters(w1, w2, w3)

	w2.pressPowerButton(dir + "/qmp")
	w2.waitForPowerOff()
	r.checkEtcdWrite([]*vm{w1, w3}, "without w2")
	injector := must.Get(net.Dial("unix", dir+"/orders"))(t)
	defer injector.Close()
	fmt.Fprintln(injector, "poweroff")
	w1.waitForPowerOff()
}

// waitForPowerOff waits until the machine announces its shutdown and QEMU exits.
func (m *vm) waitForPowerOff() {
	m.t.Helper()
	m.waitForConsole("this machine is powering off")
	select {
	case <-m.ended:
	case <-time.After(bootTimeout):
		m.t.Fatal("the machine is still on")
	}
}

// addInjectorAsInit returns a copy of the appliance whose kernel starts the fault injector as init.
// All existing files stay unchanged.
func addInjectorAsInit(t *testing.T, a image.Appliance) *image.Appliance {
	t.Helper()
	data := buildProgram(t, a.Version, "./faultinjector")
	a.KernelArgs = "rdinit=/faultinjector"
	a.Programs = append(slices.Clone(a.Programs), executableFile("/faultinjector", data))
	return &a
}

// unpackOVA extracts an OVA archive, and returns the QEMU options for the machine that it
// describes, with the image cd in its CD drive.
func unpackOVA(t *testing.T, ova, cd string) []string {
	t.Helper()
	dir := t.TempDir()
	names := strings.Fields(runCommand(t, nil, "tar", "-C", dir, "-xvf", ova))
	var ovf struct {
		File struct {
			Name string `xml:"href,attr"`
		} `xml:"References>File"`
		Items []struct {
			ResourceType, ResourceSubType, InstanceID, Parent, AddressOnParent, VirtualQuantity string
		} `xml:"VirtualSystem>VirtualHardwareSection>Item"`
	}
	raw, err := os.ReadFile(filepath.Join(dir, names[0]))
	err = errors.Join(err, xml.Unmarshal(raw, &ovf))
	if err != nil || !strings.Contains(string(raw), `vmw:key="firmware" vmw:value="efi"`) {
		t.Fatalf("this describes no machine with UEFI: %v\n%s", err, raw)
	}
	// A stream-optimized disk is not writable, so every hypervisor converts it first.
	runCommand(t, nil, "qemu-img", "convert", "-f", "vmdk", "-O", "vmdk", filepath.Join(dir, ovf.File.Name),
		dir+"/disk")
	options := []string{"-nodefaults"}
	for _, item := range ovf.Items {
		bus := ",bus=c" + item.Parent + "." + item.AddressOnParent
		more, ok := map[string][]string{
			"3 ":         {"-smp", item.VirtualQuantity},
			"4 ":         {"-m", item.VirtualQuantity},
			"10 VmxNet3": {"-device", "vmxnet3,netdev=card,romfile="},
			"15 ": {
				"-device", "ide-cd,drive=cd" + bus, "-drive", "if=none,id=cd,media=cdrom,file=" + cd,
			},
			"17 ": {
				"-device",
				"ide-hd,drive=disk" + bus,
				"-drive",
				"if=none,id=disk,format=vmdk,file=" + dir + "/disk",
			},
			"20 vmware.sata.ahci": {"-device", "ahci,id=c" + item.InstanceID},
		}[item.ResourceType+" "+item.ResourceSubType]
		if !ok {
			t.Fatalf("which device of QEMU is %+v?", item)
		}
		options = append(options, more...)
	}
	return options
}
