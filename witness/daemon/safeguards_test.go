package daemon

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"hash/crc64"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
)

// corruptSnapshot changes the state in the only snapshot of a stopped witness, and corrects the
// checksums. The result resembles a snapshot that was taken from faulty memory.
func corruptSnapshot(t *testing.T, dataDir string) {
	dir := must.Get(filepath.Glob(filepath.Join(dataDir, "snapshots", "*")))(t)[0]
	lines := bytes.Split(must.ReadFile(t, filepath.Join(dir, "state.bin")), []byte("\n"))
	s := must.Get(witness.Unmarshal(lines[1]))(t)
	s.Incarnation++
	content := fmt.Appendf(nil, "%s\n%s\n%s", lines[0], must.Get(s.Marshal())(t), s.Hash())
	checksum := crc64.New(crc64.MakeTable(crc64.ECMA))
	must.Get(checksum.Write(content))(t)
	var meta map[string]any
	must.NoError(t, json.Unmarshal(must.ReadFile(t, filepath.Join(dir, "meta.json")), &meta))
	meta["CRC"], meta["Size"] = checksum.Sum(nil), len(content)
	must.WriteFile(t, filepath.Join(dir, "state.bin"), string(content))
	must.WriteFile(t, filepath.Join(dir, "meta.json"), string(must.Get(json.Marshal(meta))(t)))
}

// waitForCondition waits until w1 reports a condition, from which the leader makes the alert.
func (c *testCluster) waitForCondition(kind string) {
	c.Helper()
	waitFor(c.T, "the condition "+kind, func() bool {
		return slices.ContainsFunc(c.nodes[0].lastConditions(), func(found alert.Condition) bool {
			return found.Kind == kind
		})
	})
}

func TestDivergedWitnessStopsServingOnEveryPort(t *testing.T) {
	t.Parallel()
	c := startTestCluster(t)
	c.applyConfig(0, "zones: [{name: example.test, ns: [{name: ns1, address: 192.0.2.1}]}]")
	servesZone := func(i int) bool {
		response, err := dns.Exchange(new(dns.Msg).SetQuestion("example.test.", dns.TypeSOA), c.nodes[i].DNSAddr)
		return err == nil && response.Rcode == dns.RcodeSuccess
	}
	waitFor(t, "w3 serves the zone", func() bool { return servesZone(2) })
	must.NoError(t, c.nodes[2].node.TakeSnapshot(c.ctx))
	c.stop[2]()
	corruptSnapshot(t, c.nodes[2].cfg.DataDir)
	c.nodes[2], c.stop[2] = startWitness(t, c.nodes[2].cfg, discardLog)

	c.waitForCondition(alert.WitnessDiverged)
	for _, path := range []string{"/v1/status", "/v1/clusters/demo/role/primary"} {
		status, body := c.callAPI(2, "GET", path, "")
		if status != http.StatusServiceUnavailable || !strings.Contains(string(body), "its data differs") {
			t.Errorf("%s: %d %s", path, status, body)
		}
	}
	c.callUntilStatus(http.StatusOK, 2, "GET", "/healthz", "") // A restart would not help.
	if servesZone(2) || !servesZone(0) {
		t.Error("only the healthy witnesses should serve the zone")
	}
	ctx, cancel := context.WithTimeout(c.ctx, time.Second)
	defer cancel()
	if _, err := c.conns[2].Get(ctx, "x", clientv3.WithSerializable()); err == nil {
		t.Error("the etcd API answers a local read")
	}
	waitFor(t, "qnetd refuses connections", func() bool {
		conn, err := net.Dial("tcp", c.nodes[2].QnetdAddr)
		return err != nil || conn.Close() != nil
	})
	c.eventually("w1 accepts a write", func() error { _, err := c.conns[0].Put(c.ctx, "x", "v"); return err })
	if !c.nodes[0].node.InService() || !c.nodes[1].node.InService() {
		t.Error("a healthy witness has stopped serving")
	}
}

func TestMovedDataDirectoryNeedsConfirmation(t *testing.T) {
	t.Parallel()
	c := startTestCluster(t)
	c.stop[2]()
	cfg := *c.nodes[2].cfg
	cfg.DataDir += "-moved"
	must.NoError(t, os.Rename(c.nodes[2].cfg.DataDir, cfg.DataDir))
	c.nodes[2], c.stop[2] = startWitness(t, &cfg, discardLog)
	c.waitForCondition(alert.WitnessMoved)
	if _, body := c.callAPI(2, "GET", "/v1/status", ""); !strings.Contains(string(body), "witnessd confirm-move") {
		t.Errorf("the witness reports %s", body)
	}

	file := filepath.Join(t.TempDir(), "witnessd.yaml")
	must.WriteFile(t, file, fmt.Sprintf(
		"name: w3\ndata_dir: %s\npeers: {w3: %q}\npeer: {listen: %[2]q}\nplaintext_ports: [peer, http, etcd]\n"+
			"http: {listen: '127.0.0.1:8080'}\n",
		cfg.DataDir, cfg.Peer.Listen,
	))
	out, err := runWitnessd(t, "", "confirm-move", "--config", file, "--by", "anna", "-o", "json")
	if err != nil || !json.Valid([]byte(out)) {
		t.Fatal(out, err)
	}
	c.eventually("w3 serves again", func() error { _, err := c.conns[2].Put(c.ctx, "x", "v"); return err })

	_, err = runWitnessd(t, "", "skip-entry", "--config", file, "--index", "18234", "--term", "7")
	must.Contain(t, fmt.Sprint(err), "has not crashed", "--force")
}
