//go:build integration

package onboarding

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// applyFixture is three witnesses on loopback addresses. A test keeps the Patroni cluster demo
// running on them while it applies other configuration files.
type applyFixture struct {
	*lab.WitnessCluster
	t *testing.T
}

const firstCluster = `sites: [{name: north}]
devices:
- {name: hand1, driver: manual, settings: {instructions: "pull the plug of db1"}}
- {name: hand2, driver: manual, settings: {instructions: "pull the plug of db2"}}
hosts:
- {name: db1, site: north, addresses: [127.0.0.1], fence: [{level: 1, device: hand1}]}
- {name: db2, site: north, addresses: [127.0.0.2], nat_addresses: [127.0.0.1], fence: [{level: 1, device: hand2}]}
zones: [{name: db.test, ns: [{name: w1, address: 127.0.0.1}]}]
clusters:
- {name: demo, kind: patroni, zone: db.test, members: [{name: pg1, host: db1}, {name: pg2, host: db2}]}
`

// postEtcd sends a request to the JSON gateway of the etcd API, as Patroni does, and decodes the
// response into out.
func (d *applyFixture) postEtcd(path string, in, out any) error {
	raw, err := json.Marshal(in)
	if err != nil {
		return err
	}
	return d.Client.APIClient(10*time.Second, nil).CallOK(d.t.Context(), "POST",
		"http://"+d.Nodes[2].Addr(lab.EtcdPort)+path, string(raw), out)
}

func encodeBase64(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }

// holdLeaderKey acquires the leader key of demo as pg1, and renews its lease until the returned
// function is called. That function returns an error if a renewal found that the lease had ended.
func (d *applyFixture) holdLeaderKey() (end func() error) {
	d.t.Helper()
	var lease struct{ ID string }
	lab.Wait(d.t, lab.DefaultTimeout, "a lease", func(context.Context) error {
		return d.postEtcd("/v3/lease/grant", map[string]any{"TTL": 60}, &lease)
	})
	for _, pair := range [][2]string{ // Like Patroni, the test writes the member key before the leader key.
		{"members/pg1", `{"role":"master","state":"running"}`},
		{"leader", "pg1"},
		{"members/pg2", `{"role":"replica","state":"streaming"}`},
	} {
		var put struct{ Succeeded bool }
		key, value := encodeBase64("/service/demo/"+pair[0]), pair[1]
		err := d.postEtcd("/v3/kv/txn", map[string]any{
			"compare": []any{map[string]any{"key": key, "target": "CREATE", "create_revision": "0"}},
			"success": []any{
				map[string]any{
					"request_put": map[string]any{"key": key, "value": encodeBase64(value), "lease": lease.ID},
				},
			},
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
			err := d.postEtcd("/v3/lease/keepalive", map[string]any{"ID": lease.ID}, &alive)
			hasNoTTL := alive.Result.TTL == "" || alive.Result.TTL == "0"
			if err == nil && hasNoTTL {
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

// checkDemoUnchanged returns an error unless pg1 is the primary of demo in epoch 1 (the first
// promotion), and the DNS name of the primary resolves to its address.
func (d *applyFixture) checkDemoUnchanged() error {
	out, _ := d.CtlWithInput(d.t, "", "cluster", "show", "demo", "-o", "json")
	var body struct {
		Cluster struct {
			Holder string `json:"primary"`
			Epoch  uint64
		}
	}
	if err := json.Unmarshal([]byte(out), &body); err != nil || body.Cluster.Holder != "pg1" ||
		body.Cluster.Epoch != 1 {
		return fmt.Errorf("demo is held no more: %s", out)
	}
	question := new(dns.Msg)
	question.SetQuestion("primary.demo.db.test.", dns.TypeA)
	answer, _, err := (&dns.Client{Net: "tcp", Timeout: 10 * time.Second}).Exchange(question, d.Nodes[2].Addr(5353))
	if err != nil || len(answer.Answer) != 1 || !strings.HasSuffix(answer.Answer[0].String(), "127.0.0.1") {
		return fmt.Errorf("its name is gone: %v, %v", answer, err)
	}
	return nil
}

// TestApplyDoesNotDisruptRunningCluster makes ten kinds of configuration change next to a running
// cluster. None of them may disrupt that cluster, until the operator confirms its removal by typing
// its name.
func TestApplyDoesNotDisruptRunningCluster(t *testing.T) {
	d := &applyFixture{
		lab.OpenLoopback(t).StartWitnesses(t, lab.WitnessOptions{Config: lab.EtcdConfig + `dns: {listen: "$IP:5353"}`}),
		t,
	}
	d.Apply(t, firstCluster)
	stopRenewing := d.holdLeaderKey()
	lab.Wait(t, lab.DefaultTimeout, "the holder", func(context.Context) error { return d.checkDemoUnchanged() })

	dir := t.TempDir()
	const orders = "hosts: [{name: o1, site: north, addresses: [127.0.0.3]}]\n" +
		"clusters: [{name: orders, kind: patroni, fencing: none, members: [{name: o1, host: o1}]}]\n"
	lab.WriteFile(t, dir, "orders.yaml", orders)
	demo := func(settings string) string {
		return "clusters: [{name: demo, kind: patroni, " + settings + "}]"
	}
	for _, tc := range []struct {
		name, stdin string
		args        []string
		code        int
		says        string
	}{
		{"a directory", "", []string{"apply", "-f", dir}, 0, "+ cluster orders"},
		{"a single file", "sites: [{name: south}]", []string{"apply", "-f", "-"}, 0, "+ site south"},
		{
			"a renamed cluster",
			"clusters: [{name: neu, kind: patroni, scope: demo, members: [{name: pg1, host: db1}]}]",
			[]string{"apply", "-f", "-"},
			1,
			`same hosts or etcd keys as the existing cluster "demo"`,
		},
		{
			"a removed host",
			demo("zone: db.test, members: [{name: pg1, host: db1}]"),
			[]string{"apply", "-f", "-"},
			2,
			"pg2 is connected but will no longer be a member",
		},
		{"a removed device", "", []string{"config", "remove", "device/hand1"}, 1, `refers to fence device "hand1"`},
		{
			"a removed zone",
			demo("members: [{name: pg1, host: db1}, {name: pg2, host: db2}]"),
			[]string{"apply", "-f", "-"},
			2,
			"names under demo.db.test will no longer resolve",
		},
		{"an empty file", "", []string{"apply", "-f", "-"}, 1, "the file is empty"},
		{"another format", "format: 2\nclusters: []", []string{"apply", "-f", "-"}, 1, "reads only format 1"},
		{
			"only the second cluster",
			orders,
			[]string{"apply", "--prune", "-f", "-"},
			1,
			`host "o1" refers to site "north"`,
		},
		{"nothing but a site", "sites: [{name: north}]", []string{"apply", "--prune", "-f", "-"}, 2, "config.confirm"},
	} {
		d.ExpectCtl(t, tc.code, tc.says, tc.stdin, tc.args...)
		if err := d.checkDemoUnchanged(); err != nil {
			t.Fatalf("%s: %v", tc.name, err)
		}
	}

	t.Run("two users at once", func(t *testing.T) {
		var all sync.WaitGroup
		for i := range 8 {
			all.Go(func() { d.ExpectCtl(t, 0, "", fmt.Sprintf("sites: [{name: s%d}]", i), "apply", "-f", "-") })
		}
		all.Wait()
		out, _ := d.CtlWithInput(d.t, "", "config", "show")
		for i := range 8 {
			if !strings.Contains(out, fmt.Sprintf("- name: s%d\n", i)) {
				t.Errorf("the configuration that user %d applied is missing:\n%s", i, out)
			}
		}
	})
	t.Run("the API", func(t *testing.T) {
		url := d.Nodes[1].URL() + "/v1/config?by=old-client"
		body := strings.NewReader("sites: [{name: north}]\n")
		req := must.Get(http.NewRequestWithContext(t.Context(), http.MethodPut, url, body))(t)
		res := must.Get(http.DefaultClient.Do(req))(t)
		_ = res.Body.Close()
		if res.StatusCode != http.StatusUnprocessableEntity {
			t.Errorf("status %d", res.StatusCode)
		}
	})
	if err := d.checkDemoUnchanged(); err != nil {
		t.Error(err)
	}

	// The operator types the cluster's name, which removes it. Its history is kept, and its epoch
	// continues when it is configured again.
	d.ExpectCtl(t, 0, "pg1 is primary (epoch 1)", "demo\n", "cluster", "remove", "demo")
	d.ExpectCtl(t, 0, "was removed from the configuration", "", "cluster", "history", "demo")
	d.ExpectCtl(t, 0, "", firstCluster, "apply", "-f", "-")
	d.ExpectCtl(t, 0, `"epoch": 2`, "", "cluster", "show", "demo", "-o", "json")
	if err := stopRenewing(); err != nil {
		t.Error(err)
	}
}
