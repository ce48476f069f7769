//go:build integration

package moving

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"quorate/test/ports"

	"github.com/miekg/dns"
)

// declaring is three witnesses on loopback with a cluster that is held all the time, and people who
// declare something else beside it.
type declaring struct {
	t             *testing.T
	dir           string
	apis          []string
	etcd, dnsAddr string
}

const firstCluster = `sites: [{name: north}]
devices:
- {name: hand1, driver: manual, settings: {instructions: "pull the plug of db1"}}
- {name: hand2, driver: manual, settings: {instructions: "pull the plug of db2"}}
hosts:
- {name: db1, site: north, addresses: [127.0.0.1], fence: [{level: 1, device: hand1}]}
- {name: db2, site: north, addresses: [127.0.0.2], fence: [{level: 1, device: hand2}]}
zones: [{name: db.test, ns: [{name: w1, address: 127.0.0.1}]}]
clusters:
- {name: demo, kind: patroni, zone: db.test, members: [{name: pg1, host: db1}, {name: pg2, host: db2}]}
`

func newDeclaring(t *testing.T) *declaring {
	t.Helper()
	d := &declaring{t: t, dir: t.TempDir()}
	for _, name := range []string{"witnessd", "witnessctl"} {
		cmd := exec.CommandContext(t.Context(), "go", "build", "-o", filepath.Join(d.dir, name), "./cmd/"+name)
		cmd.Dir = "../.."
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("build %s: %v\n%s", name, err, out)
		}
	}
	var peers []string
	for i := range 3 {
		peers = append(peers, fmt.Sprintf("w%d: %q", i+1, ports.Addr(t)))
	}
	for i := range 3 {
		api, etcd, names := ports.Addr(t), ports.Addr(t), ports.Addr(t)
		d.apis = append(d.apis, "http://"+api)
		d.etcd, d.dnsAddr = "http://"+etcd, names
		config := filepath.Join(d.dir, fmt.Sprintf("w%d.yaml", i+1))
		text := fmt.Sprintf("clear: [peer, http, etcd]\nnode: w%d\ndata: %s/w%d\npeers: {%s}\npeer: {listen: %s}\nhttp: {listen: %q}\netcd: {listen: %q}\ndns: {listen: %q}\n",
			i+1, d.dir, i+1, strings.Join(peers, ", "), strings.SplitN(peers[i], ": ", 2)[1], api, etcd, names)
		if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		cmd := exec.Command(filepath.Join(d.dir, "witnessd"), "--config", config)
		log, err := os.Create(config + ".log")
		if err != nil {
			t.Fatal(err)
		}
		cmd.Stdout, cmd.Stderr = log, log
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			_ = cmd.Process.Signal(syscall.SIGTERM)
			_ = cmd.Wait()
			_ = log.Close()
			if raw, err := os.ReadFile(config + ".log"); t.Failed() && err == nil {
				t.Logf("%s", raw[max(0, len(raw)-3000):])
			}
		})
	}
	return d
}

// ctl runs one command; stdin is what is typed or piped.
func (d *declaring) ctl(stdin string, args ...string) (int, string) {
	cmd := exec.CommandContext(d.t.Context(), filepath.Join(d.dir, "witnessctl"), append(args, "--server", strings.Join(d.apis, ","))...)
	cmd.Stdin, cmd.Env = strings.NewReader(stdin), append(os.Environ(), "XDG_CONFIG_HOME="+d.dir)
	out, err := cmd.CombinedOutput()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		d.t.Errorf("witnessctl %v: %v", args, err)
	}
	return cmd.ProcessState.ExitCode(), string(out)
}

// until repeats something that a busy machine may take long for.
func (d *declaring) until(what string, f func() error) {
	d.t.Helper()
	var err error
	for end := time.Now().Add(2 * time.Minute); time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
		if err = f(); err == nil {
			return
		}
	}
	d.t.Fatalf("%s: %v", what, err)
}

// post asks the JSON gateway of the etcd API, as Patroni does.
func (d *declaring) post(path string, in, out any) error {
	raw, err := json.Marshal(in)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, d.etcd+path, bytes.NewReader(raw))
	if err != nil {
		return err
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: status %d", path, res.StatusCode)
	}
	return json.NewDecoder(res.Body).Decode(out)
}

func b64(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }

// hold takes the leader key as pg1 and renews its lease until the returned function is called, which
// says whether a renewal was ever refused.
func (d *declaring) hold() (end func() error) {
	d.t.Helper()
	var lease struct{ ID string }
	d.until("a lease", func() error { return d.post("/v3/lease/grant", map[string]any{"TTL": 60}, &lease) })
	for _, pair := range [][2]string{ // in Patroni's order: who it is comes before what it wants
		{"members/pg1", `{"role":"master","state":"running"}`}, {"leader", "pg1"}, {"members/pg2", `{"role":"replica","state":"streaming"}`},
	} {
		var put struct{ Succeeded bool }
		key, value := b64("/service/demo/"+pair[0]), pair[1]
		err := d.post("/v3/kv/txn", map[string]any{
			"compare": []any{map[string]any{"key": key, "target": "CREATE", "create_revision": "0"}},
			"success": []any{map[string]any{"request_put": map[string]any{"key": key, "value": b64(value), "lease": lease.ID}}},
		}, &put)
		if err != nil || !put.Succeeded {
			d.t.Fatalf("%s is not taken: %v", value, err)
		}
	}
	stop, done := make(chan struct{}), make(chan error, 1)
	go func() {
		tick := time.NewTicker(500 * time.Millisecond)
		defer tick.Stop()
		for {
			var alive struct{ Result struct{ TTL string } }
			if err := d.post("/v3/lease/keepalive", map[string]any{"ID": lease.ID}, &alive); err == nil && (alive.Result.TTL == "" || alive.Result.TTL == "0") {
				done <- errors.New("the lease of the holder is gone")
				return
			}
			select {
			case <-stop:
				done <- nil
				return
			case <-tick.C:
			}
		}
	}()
	return func() error { close(stop); return <-done }
}

// runs says what is wrong with the first cluster, if anything: its vote, its name, its epoch.
func (d *declaring) runs() error {
	_, out := d.ctl("", "cluster", "show", "demo", "-o", "json")
	var body struct {
		Cluster struct {
			Holder string
			Epoch  uint64
		}
	}
	if err := json.Unmarshal([]byte(out), &body); err != nil || body.Cluster.Holder != "pg1" || body.Cluster.Epoch != 1 {
		return fmt.Errorf("demo is held no more: %s", out)
	}
	question := new(dns.Msg)
	question.SetQuestion("primary.demo.db.test.", dns.TypeA)
	answer, _, err := (&dns.Client{Net: "tcp", Timeout: 10 * time.Second}).Exchange(question, d.dnsAddr)
	if err != nil || len(answer.Answer) != 1 || !strings.HasSuffix(answer.Answer[0].String(), "127.0.0.1") {
		return fmt.Errorf("its name is gone: %v, %v", answer, err)
	}
	return nil
}

// TestSecondFile applies a second file in ten variations. None of them takes anything from the cluster
// that runs, until somebody says its name.
func TestSecondFile(t *testing.T) {
	d := newDeclaring(t)
	d.until("the first file", func() error {
		if code, out := d.ctl(firstCluster, "apply", "-f", "-"); code != 0 {
			return errors.New(out)
		}
		return nil
	})
	d.until("the feature level", func() error { // before it, only the API asks for a name
		if _, out := d.ctl("", "status", "-o", "json"); !strings.Contains(out, `"level": 2`) {
			return errors.New(out)
		}
		return nil
	})
	end := d.hold()
	d.until("the holder", d.runs)

	folder := filepath.Join(d.dir, "more")
	if err := os.Mkdir(folder, 0o700); err != nil {
		t.Fatal(err)
	}
	const orders = "hosts: [{name: o1, site: north, addresses: [127.0.0.3]}]\nclusters: [{name: orders, kind: patroni, fencing: none, members: [{name: o1, host: o1}]}]\n"
	if err := os.WriteFile(filepath.Join(folder, "orders.yaml"), []byte(orders), 0o600); err != nil {
		t.Fatal(err)
	}
	demo := func(settings string) string {
		return "clusters: [{name: demo, kind: patroni, " + settings + "}]"
	}
	for _, v := range []struct {
		name, stdin string
		args        []string
		code        int
		says        string
	}{
		{"a folder", "", []string{"apply", "-f", folder}, 0, "+ cluster orders"},
		{"a single file", "sites: [{name: south}]", []string{"apply", "-f", "-"}, 0, "+ site south"},
		{"a renamed cluster", "clusters: [{name: neu, kind: patroni, scope: demo, members: [{name: pg1, host: db1}]}]", []string{"apply", "-f", "-"}, 1, `the new name of "demo"`},
		{"a removed host", demo("zone: db.test, members: [{name: pg1, host: db1}]"), []string{"apply", "-f", "-"}, 2, "pg2 is in touch"},
		{"a removed device", "", []string{"config", "remove", "device/hand1"}, 1, `fenced by device "hand1"`},
		{"a removed zone", demo("members: [{name: pg1, host: db1}, {name: pg2, host: db2}]"), []string{"apply", "-f", "-"}, 2, "the names below demo.db.test. end"},
		{"an empty file", "", []string{"apply", "-f", "-"}, 1, "the file is empty"},
		{"another format", "format: 2\nclusters: []", []string{"apply", "-f", "-"}, 1, "reads format 1"},
		{"only the second cluster", orders, []string{"apply", "--prune", "-f", "-"}, 1, `host "o1" is at site "north"`},
		{"nothing but a site", "sites: [{name: north}]", []string{"apply", "--prune", "-f", "-"}, 2, "config.confirm"},
	} {
		if code, out := d.ctl(v.stdin, v.args...); code != v.code || !strings.Contains(out, v.says) {
			t.Errorf("%s: exit code %d, want %d with %q:\n%s", v.name, code, v.code, v.says, out)
		}
		if err := d.runs(); err != nil {
			t.Fatalf("%s: %v", v.name, err)
		}
	}

	t.Run("two people at once", func(t *testing.T) {
		var all sync.WaitGroup
		for i := range 8 {
			all.Go(func() {
				if code, out := d.ctl(fmt.Sprintf("sites: [{name: s%d}]", i), "apply", "-f", "-"); code != 0 {
					t.Errorf("%d: %s", i, out)
				}
			})
		}
		all.Wait()
		_, out := d.ctl("", "config")
		for i := range 8 {
			if !strings.Contains(out, fmt.Sprintf("- name: s%d\n", i)) {
				t.Errorf("what person %d has declared is lost:\n%s", i, out)
			}
		}
	})
	t.Run("the API", func(t *testing.T) {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, d.apis[1]+"/v1/config?by=old-client", strings.NewReader("sites: [{name: north}]\n"))
		if err != nil {
			t.Fatal(err)
		}
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		_ = res.Body.Close()
		if res.StatusCode != http.StatusUnprocessableEntity {
			t.Errorf("status %d", res.StatusCode)
		}
	})
	if err := d.runs(); err != nil {
		t.Error(err)
	}

	// Its name is typed: it goes, its history stays, and so do its epochs when it is back.
	if code, out := d.ctl("demo\n", "cluster", "remove", "demo"); code != 0 || !strings.Contains(out, "pg1 holds it with epoch 1") {
		t.Errorf("%d %s", code, out)
	}
	if code, out := d.ctl("", "cluster", "history", "demo"); code != 0 || !strings.Contains(out, "declared no more") {
		t.Errorf("%d %s", code, out)
	}
	if code, out := d.ctl(firstCluster, "apply", "-f", "-"); code != 0 {
		t.Errorf("%d %s", code, out)
	}
	if _, out := d.ctl("", "cluster", "show", "demo", "-o", "json"); !strings.Contains(out, `"epoch": 2`) {
		t.Errorf("its epochs do not go on: %s", out)
	}
	if err := end(); err != nil {
		t.Error(err)
	}
}
