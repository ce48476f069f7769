//go:build integration

package guest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/image"
	"github.com/quorate/quorate/image/ondemand"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

const applianceVersion = "v9.1.0"

// TestFailoverFromAppliance fences the guest with an appliance, which connects to libvirt with SSH.
// The appliance is the only witness, so no other witness can execute the power-off.
func TestFailoverFromAppliance(t *testing.T) {
	requireFullRun(t)
	witnesses := lab.Open(t).InitAppliance(t)
	a := startAppliance(t, witnesses)
	s := newStack(t, witnesses)
	a.waitUntilReady(t)

	// The checksum of the program is in RAM, but has less than 1 KiB.
	if idle := a.readVMFenceUsage(t); idle.processes != 0 || idle.fileKiB != 0 {
		t.Errorf("witness-vmfence uses memory although no VM device is configured: %+v", idle)
	}

	s.configure(t, s.guest.libvirt.SSHSettings(t, s.guest.uuid))
	s.waitUntilProtected(t)
	s.checkFailover(t)

	// This shows that the same measurement detects the program.
	if used := a.readVMFenceUsage(t); used.processes != 1 || used.fileKiB == 0 {
		t.Errorf("witness-vmfence was not found after it has fenced the guest: %+v", used)
	}
	if console := a.qemu.Output(); strings.Contains(strings.ToLower(console), "out of memory") {
		t.Errorf("the appliance ran out of memory:\n%s", console)
	}
}

// appliance is a witness in QEMU. Its image also contains test/image/faultinjector, because an
// appliance has no shell from which to inspect it.
type appliance struct {
	node   *lab.Node
	qemu   *lab.Process // The output of qemu is the console of the appliance.
	socket string       // socket leads to the second serial port, on which the injector accepts commands.
}

// startAppliance starts to boot the only node of the cluster, with UEFI and 256 MiB of memory.
func startAppliance(t *testing.T, witnesses *lab.WitnessCluster) *appliance {
	t.Helper()
	node, dir := witnesses.Nodes[0], witnesses.Lab.DataDir()
	disk, socket := filepath.Join(dir, "appliance.img"), filepath.Join(dir, "injector.sock")
	writeApplianceDisk(t, node, disk)
	variables := must.WriteFile(t, disk+".vars", must.ReadFile(t, "/usr/share/OVMF/OVMF_VARS_4M.fd"))
	bridgeLink(t, node.Host, node.Host)
	node.Host.Run(t, "ip", "tuntap", "add", "tap0", "mode", "tap")
	node.Host.Run(t, "ip", "link", "set", "tap0", "master", bridgeName, "up")
	qemu := node.Host.MustStart(t, lab.Command{Name: "console", Argv: []string{
		"qemu-system-x86_64", "-M", "q35", "-m", "256", "-no-reboot", "-nographic", "-monitor", "none",
		"-drive", "if=pflash,format=raw,readonly=on,file=/usr/share/OVMF/OVMF_CODE_4M.fd",
		"-drive", "if=pflash,format=raw,file=" + variables,
		"-drive", "if=virtio,format=raw,cache=unsafe,file=" + disk,
		"-netdev", "tap,id=lab,ifname=tap0,script=no,downscript=no", "-device", "virtio-net-pci,netdev=lab,romfile=",
		"-device", "i6300esb", "-device", "virtio-rng-pci",
		"-serial", "stdio", "-serial", "unix:" + socket + ",server=on,wait=off",
	}})
	return &appliance{node: node, qemu: qemu, socket: socket}
}

// waitUntilReady waits until the witness accepts requests. It sends none during the boot, which they
// would slow down.
func (a *appliance) waitUntilReady(t *testing.T) {
	t.Helper()
	waitFor(t, "the appliance", func(ctx context.Context) error {
		if a.qemu.Exited() {
			t.Fatal("the appliance has stopped")
		}
		if !strings.Contains(a.qemu.Output(), "this witness is now the Raft leader") {
			return errors.New("the witness is not the Raft leader yet")
		}
		return a.node.Get(ctx, "/v1/status?consistent=1", nil)
	})
}

// writeApplianceDisk builds the image of the appliance, with the configuration and the address of
// the node on its boot partition.
func writeApplianceDisk(t *testing.T, node *lab.Node, disk string) {
	t.Helper()
	bin := t.TempDir()
	runInModule(t, "go", "build", "-buildvcs=false", "-tags", "vmclients", "-o", bin,
		"-ldflags", fmt.Sprintf("-s -w -X main.version=%s -X main.built=%d", applianceVersion, time.Now().Unix()),
		"./cmd/witness-init", "./cmd/witnessd", "./cmd/witness-vmfence", "./test/image/faultinjector")
	program := func(path, name string) image.File {
		return image.File{Path: path, Mode: 0o755, Data: must.ReadFile(t, filepath.Join(bin, name))}
	}
	system := &image.Appliance{
		Arch: "amd64", Version: applianceVersion, Created: time.Now(), DebianDir: unpackDebian(t), CompressionLevel: 1,
		OnDemand: map[ondemand.Program][]byte{
			ondemand.VMFence: must.ReadFile(t, filepath.Join(bin, "witness-vmfence")),
		},
		// The kernel starts the injector, which starts /init.
		KernelArgs: "rdinit=/faultinjector",
		Programs: []image.File{
			program("/init", "witness-init"), program("/bin/witnessd", "witnessd"),
			program("/faultinjector", "faultinjector"),
		},
	}
	lab.WriteFile(t, node.Dir, "witnessd.yaml", lab.ReadFile(t, node.Dir, "witnessd.yaml")+slowWitnessConfig)
	settings := "address: " + node.Host.IP() + "/24\nunhealthy_timeout: 30m\n"
	bootFiles := []image.File{{Path: "/appliance.yaml", Data: []byte(settings)}}
	for _, name := range []string{
		"witnessd.yaml", "identity/node.pem", "identity/node.key", "identity/ca.pem", "identity/ca.key",
		"identity/gossip.key",
	} {
		data := must.ReadFile(t, filepath.Join(node.Dir, name))
		bootFiles = append(bootFiles, image.File{Path: "/quorate/" + name, Data: data})
	}
	uki := must.Get(system.UKI())(t)
	must.NoError(t, must.Get(system.Disk(uki, bootFiles...))(t).Write(disk))
}

// vmFenceUsage is the memory that witness-vmfence uses on the appliance.
type vmFenceUsage struct {
	processes, processKiB int
	fileKiB               int // fileKiB is the size of the program's files in RAM.
	availableKiB          int // availableKiB is the memory that the appliance has left.
}

// readVMFenceUsage asks the injector to inspect the processes and the files of the appliance.
func (a *appliance) readVMFenceUsage(t *testing.T) (usage vmFenceUsage) {
	t.Helper()
	seen := len(a.qemu.Output())
	injector := must.Get(net.Dial("unix", a.socket))(t)
	defer injector.Close()
	must.Get(fmt.Fprintln(injector, "witness-vmfence"))(t)
	waitFor(t, "the memory use of witness-vmfence", func(context.Context) error {
		console := a.qemu.Output()[seen:]
		_, report, _ := strings.Cut(console, "faultinjector: usage: ")
		_, err := fmt.Sscanf(report, "%d processes with %d KiB, files with %d KiB, %d KiB available",
			&usage.processes, &usage.processKiB, &usage.fileKiB, &usage.availableKiB)
		return lab.ErrorUnless(err == nil, console)
	})
	t.Logf("witness-vmfence on the appliance: %+v", usage)
	return usage
}
