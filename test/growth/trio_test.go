//go:build integration

package growth

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"quorate/test/lab"
	"quorate/witness"
)

const zone = "db.test."

// trio is three witnesses or three etcd on loopback, with default settings.
type trio struct {
	t       *testing.T
	ours    bool
	servers []string
	pids    []int
	logs    string
}

func ip(i int) string { return fmt.Sprintf("127.66.0.%d", i+1) }

func name(cluster int) string { return fmt.Sprint("c", cluster) }

func address(cluster, member int) string {
	return fmt.Sprintf("127.%d.%d.%d", 100+member, cluster/250, 1+cluster%250)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newTrio starts one, and declares so many clusters of two members to witnesses.
func newTrio(t *testing.T, ours bool, clusters int) *trio {
	c, dir := &trio{t: t, ours: ours, logs: filepath.Join("../../out/lab", t.Name())}, t.TempDir()
	must(t, os.MkdirAll(c.logs, 0o755))
	for i := range 3 {
		expand := strings.NewReplacer("NAME", fmt.Sprint("w", i), "IP0", ip(0), "IP1", ip(1), "IP2", ip(2), "IP", ip(i), "DIR", dir).Replace
		argv := strings.Fields(expand(`etcd --name NAME --data-dir DIR/NAME --listen-client-urls http://IP:2379 --advertise-client-urls http://IP:2379
			--listen-peer-urls http://IP:2380 --initial-advertise-peer-urls http://IP:2380 --initial-cluster w0=http://IP0:2380,w1=http://IP1:2380,w2=http://IP2:2380`))
		if ours {
			argv = []string{lab.Build(t, "cmd/witnessd"), "--config", expand("DIR/NAME.yaml")}
			must(t, os.WriteFile(argv[2], []byte(expand(`{node: NAME, data: NAME, clear: [peer, http, etcd], peers: {w0: "IP0:7400", w1: "IP1:7400", w2: "IP2:7400"},
				peer: {listen: "IP:7400"}, etcd: {listen: "IP:2379"}, http: {listen: "IP:8080"}, dns: {listen: "IP:5353"}}`)), 0o600))
		}
		log, err := os.Create(filepath.Join(c.logs, expand("NAME.log")))
		must(t, err)
		cmd := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
		cmd.Stderr, cmd.SysProcAttr = log, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		must(t, cmd.Start())
		t.Cleanup(func() { _, _ = cmd.Wait(), log.Close() })
		c.pids, c.servers = append(c.pids, cmd.Process.Pid), append(c.servers, ip(i)+":2379")
	}
	for _, server := range c.servers {
		c.until("a leader", func() bool {
			res, err := http.Get("http://" + server + "/health")
			return err == nil && res.Body.Close() == nil && res.StatusCode == http.StatusOK
		})
	}
	if ours {
		c.declare(clusters, filepath.Join(dir, "quorate.json"))
	}
	return c
}

// declare gives each host a person as its fence device: thousands of BMCs would need processors of their own.
func (c *trio) declare(clusters int, file string) {
	cfg := witness.Config{Zones: []witness.ZoneSpec{{Name: zone, NS: []witness.NameServer{{Name: "ns." + zone, Address: ip(0)}}}}}
	for i := range clusters {
		spec := witness.ClusterSpec{Name: name(i), Kind: witness.KindPatroni, Zone: zone, Fencing: witness.FencingRequired}
		for j, member := range []string{"a", "b"} {
			host := spec.Name + member
			cfg.Devices = append(cfg.Devices, witness.Device{Name: host, Driver: "manual", Settings: map[string]string{"instructions": host}})
			cfg.Hosts = append(cfg.Hosts, witness.Host{Name: host, Addresses: []string{address(i, j)}, Fence: []witness.FenceStep{{Level: 1, Device: host}}})
			spec.Members = append(spec.Members, witness.MemberSpec{Name: member, Host: host})
		}
		cfg.Clusters = append(cfg.Clusters, spec)
	}
	raw, _ := json.Marshal(cfg)
	must(c.t, os.WriteFile(file, raw, 0o600))
	control := lab.Build(c.t, "cmd/witnessctl")
	began := time.Now()
	if out, err := exec.Command(control, "--server", "http://"+ip(0)+":8080", "apply", "-f", file, "--by", "bench", "--reason", "growth").CombinedOutput(); err != nil {
		c.t.Fatalf("apply: %v\n%s", err, out[max(0, len(out)-1000):])
	}
	c.t.Logf("apply of %d clusters: %.1f s", clusters, time.Since(began).Seconds())
}

// until gives up after a minute, which is a result too.
func (c *trio) until(what string, ok func() bool) {
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		if ok() {
			return
		}
	}
	c.t.Log("not within a minute:", what)
}

// spent returns the processor time of all three while something is done, and how long that took, in seconds.
func (c *trio) spent(do func()) (processor, took float64) {
	add := func(sign float64) {
		for _, pid := range c.pids {
			processor += sign * lab.Processor(c.t, pid)
		}
	}
	began := time.Now()
	add(-1)
	do()
	add(1)
	return processor, time.Since(began).Seconds()
}

// memory is that of the largest, in MiB.
func (c *trio) memory() (most float64) {
	for _, pid := range c.pids {
		most = max(most, float64(lab.ProcField(c.t, pid, "status", "VmRSS"))/1024)
	}
	return most
}
