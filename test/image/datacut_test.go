//go:build integration

package image

import (
	"bufio"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
)

var dataCuts = flag.Int("data-cuts", 50, "after how many power cuts the witness starts on the data partition without its machine")

// witnesses starts the witness after power cuts without a virtual machine, which takes
// seconds: the kernel of this machine mounts the data partition, in a network of its own.
func (f *recording) witnesses(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("only root may mount a partition")
	}
	slowest := time.Duration(0)
	for i := range *dataCuts {
		disk, what := f.after(t, *seed+uint64(i))
		took := votes(t, disk, what)
		slowest = max(slowest, took)
		must.NoError(t, os.Remove(disk))
	}
	t.Logf("the witness votes after %d power cuts of %d, in %.1f s at most", *dataCuts, *dataCuts, slowest.Seconds())
}

// onData makes a root like that of the appliance: $1 is the disk, $2 the root.
const onData = `set -e
mount -t ext4 -o loop,offset=$((257 << 20)),sizelimit=$((512 << 20)) "$1" "$2/data"
ip link set lo up
ip address add ` + slirp + `/24 dev lo
exec chroot "$2" /bin/witnessd --config /etc/quorate/witnessd.yaml`

// addNetworkInterface gives a root directory the sysfs files of the virtual machine's network
// interface. Without its MAC address, the witness concludes that it was moved, and does not vote.
func addNetworkInterface(t *testing.T, root string) {
	dir := filepath.Join(root, "sys/class/net/eth0")
	must.NoError(t, os.MkdirAll(filepath.Join(dir, "device"), 0o755))
	must.WriteFile(t, filepath.Join(dir, "addr_assign_type"), "0")
	must.WriteFile(t, filepath.Join(dir, "address"), guestMAC.String())
}

// votes starts the witness on a disk and returns how long it took until it led.
func votes(t *testing.T, disk, what string) time.Duration {
	t.Helper()
	root := t.TempDir()
	for _, dir := range []string{"bin", "etc", "var/lib", "data", "tmp"} {
		must.NoError(t, os.MkdirAll(filepath.Join(root, dir), 0o755))
	}
	addNetworkInterface(t, root)
	command(t, nil, "cp", filepath.Join(bin, *arch, "v9.2.0", "witnessd"), filepath.Join(root, "bin"))
	command(t, nil, "ln", "-s", "/data/quorate", filepath.Join(root, "etc/quorate"))
	command(t, nil, "ln", "-s", "/data/witness", filepath.Join(root, "var/lib/quorate"))
	cmd := exec.CommandContext(t.Context(), "unshare", "--mount", "--net", "sh", "-c", onData, "sh", disk, root)
	out := must.Get(cmd.StdoutPipe())(t)
	cmd.Stderr = cmd.Stdout
	began := time.Now()
	must.NoError(t, cmd.Start())
	bound := time.AfterFunc(time.Minute, func() { _ = cmd.Process.Kill() })
	defer bound.Stop()
	var said []string
	for in := bufio.NewScanner(out); in.Scan(); {
		if said = append(said, in.Text()); strings.Contains(in.Text(), "this witness is now the Raft leader") {
			took := time.Since(began)
			_ = cmd.Process.Kill()
			for in.Scan() { // to its end
			}
			_ = cmd.Wait() // its error is the signal
			return took
		}
	}
	t.Fatalf("%s: the witness does not vote: %v\n%s", what, cmd.Wait(), strings.Join(said, "\n"))
	return 0
}
