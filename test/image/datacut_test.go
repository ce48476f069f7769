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

var dataCuts = flag.Int("data-cuts", 50,
	"after how many power cuts the witness starts on the data partition without its machine")

// checkWitnessStarts verifies that the witness becomes leader after each of many simulated power
// cuts. A virtual machine would take seconds for each start, so the local kernel mounts the data
// partition, and the witness runs in its own network namespace.
func (rec *updateRecording) checkWitnessStarts(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("only root may mount a partition")
	}
	slowest := time.Duration(0)
	for i := range *dataCuts {
		disk, description := rec.diskAfterPowerCut(t, *seed+uint64(i))
		took := measureTimeToLeader(t, disk, description)
		slowest = max(slowest, took)
		must.NoError(t, os.Remove(disk))
	}
	t.Logf("the witness votes after %d power cuts of %d, in %.1f s at most", *dataCuts, *dataCuts, slowest.Seconds())
}

// chrootScript runs witnessd in a root directory like that of the appliance. $1 is the disk image,
// and $2 is the root directory.
const chrootScript = `set -e
mount -t ext4 -o loop,offset=$((257 << 20)),sizelimit=$((512 << 20)) "$1" "$2/data"
ip link set lo up
ip address add ` + guestIP + `/24 dev lo
exec chroot "$2" /bin/witnessd --config /etc/quorate/witnessd.yaml`

// addNetworkInterface gives a root directory the sysfs files of the virtual machine's network
// interface. Without its MAC address, the witness concludes that it was moved, and does not vote.
func addNetworkInterface(t *testing.T, root string) {
	dir := filepath.Join(root, "sys/class/net/eth0")
	must.NoError(t, os.MkdirAll(filepath.Join(dir, "device"), 0o755))
	must.WriteFile(t, filepath.Join(dir, "addr_assign_type"), "0")
	must.WriteFile(t, filepath.Join(dir, "address"), guestMAC.String())
}

// measureTimeToLeader starts witnessd on the data partition of a disk image, and returns how long
// it takes to become the Raft leader. The description identifies the disk in a failure message.
func measureTimeToLeader(t *testing.T, disk, description string) time.Duration {
	t.Helper()
	root := t.TempDir()
	for _, dir := range []string{"bin", "etc", "var/lib", "data", "tmp"} {
		must.NoError(t, os.MkdirAll(filepath.Join(root, dir), 0o755))
	}
	addNetworkInterface(t, root)
	runCommand(t, nil, "cp", filepath.Join(binDir, *arch, "v9.2.0", "witnessd"), filepath.Join(root, "bin"))
	runCommand(t, nil, "ln", "-s", "/data/quorate", filepath.Join(root, "etc/quorate"))
	runCommand(t, nil, "ln", "-s", "/data/witness", filepath.Join(root, "var/lib/quorate"))
	cmd := exec.CommandContext(t.Context(), "unshare", "--mount", "--net", "sh", "-c", chrootScript, "sh", disk, root)
	out := must.Get(cmd.StdoutPipe())(t)
	cmd.Stderr = cmd.Stdout
	began := time.Now()
	must.NoError(t, cmd.Start())
	timeout := time.AfterFunc(time.Minute, func() { _ = cmd.Process.Kill() })
	defer timeout.Stop()
	var output []string
	for scanner := bufio.NewScanner(out); scanner.Scan(); {
		output = append(output, scanner.Text())
		if strings.Contains(scanner.Text(), "this witness is now the Raft leader") {
			took := time.Since(began)
			_ = cmd.Process.Kill()
			for scanner.Scan() { // Read the output to its end.
			}
			_ = cmd.Wait() // The error only reports the kill signal.
			return took
		}
	}
	t.Fatalf("%s: the witness does not vote: %v\n%s", description, cmd.Wait(), strings.Join(output, "\n"))
	return 0
}
