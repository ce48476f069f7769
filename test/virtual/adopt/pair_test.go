//go:build integration

package adopt

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// adaptToValkey replaces "redis" with "valkey" in text if Valkey is installed.
func adaptToValkey(text string) string {
	if _, err := exec.LookPath("valkey-server"); err == nil {
		return strings.ReplaceAll(text, "redis", "valkey")
	}
	return text
}

// startRedisHost boots a host with systemd, the agent's package and a stock Redis server, to whose
// configuration it appends options.
func startRedisHost(t *testing.T, l *lab.Lab, name, ip, options string) *lab.Host {
	h := l.AddRoutedHost(t, name, ip)
	h.BootSystemd(t, filepath.Dir(lab.Build(t, "cmd/witness-agent"))+":/usr/local/bin")
	unit := lab.ReadFile(t, lab.ModuleRoot(t), "image/package/witness-agent.service")
	lab.WriteFile(t, h.RootDir(), "etc/systemd/system/witness-agent.service",
		strings.ReplaceAll(unit, "/usr/sbin/", "/usr/local/bin/"))
	lab.LocalHost(t).Run(t, "cp", "-r", adaptToValkey("/etc/redis"), h.RootDir()+"/etc/")
	must.Get(h.Exec(t.Context(), lab.Command{
		Dir:   "/",
		Stdin: "bind 0.0.0.0\nprotected-mode no\n" + options,
		Argv: []string{"sh", "-ec", adaptToValkey(`useradd --system redis
			mkdir -p /var/lib/redis /var/log/redis
			chown -R redis: /etc/redis /var/lib/redis /var/log/redis
			cat >>/etc/redis/redis.conf
			systemctl daemon-reload
			systemctl enable --now redis-server`)},
	}))(t)
	return h
}

// writeSSHScript returns a script for --ssh that runs its command in the namespaces of the host.
func writeSSHScript(t *testing.T, hosts ...*lab.Host) string {
	script := "#!/bin/sh\ncase $1 in\n"
	for _, h := range hosts {
		pids := must.Get(h.PIDs())(t)
		i := slices.IndexFunc(pids, func(pid int) bool {
			name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid)) // The process may have exited.
			return string(name) == "systemd\n"
		})
		must.Equal(t, i >= 0, true, "systemd runs on "+h.Name())
		script += fmt.Sprintf("root@%s) pid=%d ;;\n", h.Name(), pids[i])
	}
	script += "esac\nshift\nPATH=/usr/local/bin:/usr/sbin:/usr/bin exec nsenter --target $pid " +
		"--mount --net --ipc --uts --pid --root --wd -- \"$@\"\n"
	path := lab.WriteFile(t, t.TempDir(), "ssh", script)
	must.NoError(t, os.Chmod(path, 0o700))
	return path
}

// TestAdoptRedisPairOnVMs adopts a running Redis pair. MariaDB pairs find their VMs in the same way.
func TestAdoptRedisPairOnVMs(t *testing.T) {
	if !lab.IsFullRun() {
		t.Skip("this test boots two hosts with systemd, and runs only with QUORATE_FULL=1")
	}
	l := lab.Open(t)
	lab.Build(t, "cmd/witness-vmfence")
	f := &fixture{
		witnesses: l.InitWitnesses(t, lab.WitnessOptions{}),
		complete:  startPlatform(t, l, "pve1", "10.0.1.151"),
	}
	primary := startRedisHost(t, l, "db1", "10.0.1.21", "")
	replica := startRedisHost(t, l, "db2", "10.0.2.21", "replicaof 10.0.1.21 6379\n")
	lab.Wait(t, lab.DefaultTimeout, "replication", func(ctx context.Context) error {
		out, _ := replica.Exec(ctx, lab.Command{Dir: "/", Argv: []string{adaptToValkey("redis-cli"), "info"}})
		return lab.CheckContains(out, "master_link_status:up")
	})
	adopt := "cluster adopt --redis db1,db2 --name cache --site db1=north,db2=south --yes --vm-platform - --ssh " +
		writeSSHScript(t, primary, replica)
	initialVersion := f.readConfig(t).Version

	f.expectCtl(t, false, withWrongToken(f.complete.file), adopt, "stdin:", "rejected the API token")
	f.expectCtl(t, true, f.complete.file, adopt+" --dry-run -o json", "vm-db1", uuidOf(105))
	must.Equal(t, f.readConfig(t).Version, initialVersion, "as the version of the configuration")

	f.expectCtl(t, true, f.complete.file, adopt, "vmid 105). It was matched by IP address",
		"the VM of db2 was matched by its name only", "Adopted cache. db1 is the primary")
	f.expectVMs(t, map[string]int{"db1": 105, "db2": 106})
	f.complete.expectNoCommand(t)
}
