package daemon

import (
	"archive/zip"
	"encoding/json"
	"io/fs"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

// readSupportBundle creates a support bundle through w1, and returns its files by name.
func (c *testCluster) readSupportBundle() map[string]string {
	c.Helper()
	path := filepath.Join(c.TempDir(), "bundle.zip")
	c.Log(runWitnessctl(c.ctx, "", "support-bundle demo --out "+path+" --server "+c.nodes[0].HTTPAddr))
	archive := must.Get(zip.OpenReader(path))(c)
	defer archive.Close()
	files := map[string]string{}
	for _, file := range archive.File {
		files[file.Name] = string(must.Get(fs.ReadFile(archive, file.Name))(c))
	}
	return files
}

// A support bundle has the data of all three witnesses and none of their secrets. It can also be
// created without a quorum.
func TestSupportBundle(t *testing.T) {
	t.Parallel()
	c := startTestCluster(t)
	c.callUntilStatus(http.StatusOK, 0, "PUT", "/v1/config?by=qt_0123456789_hushhush", `
devices:
- {name: bmc1, driver: redfish, settings: {url: "https://127.0.0.1:1", user: op, password: hush1}}
hosts:
- {name: db1, addresses: [127.0.0.9], fence: [{level: 1, device: bmc1}]}
clusters:
- {name: demo, kind: patroni, members: [{name: pg1, host: db1}]}
zones: [{name: web.test, ns: [{name: ns, address: 127.0.0.1}]}]
pools:
- name: app
  zone: web.test
  check: {kind: http, port: 1, path: "/health?key=hush4"}
  targets: [{name: a, addresses: [127.0.0.1]}]
receivers:
- {name: chat, driver: slack, settings: {secret: "http://127.0.0.1:1/hush2"}}
- {name: pager, driver: alertmanager, settings: {url: "http://127.0.0.1:1/hush3"}}
`)
	var files map[string]string
	c.eventually("a complete bundle", func() error {
		files = c.readSupportBundle()
		var summary struct{ Missing map[string]string }
		must.NoError(t, json.Unmarshal([]byte(files["summary.json"]), &summary))
		delete(summary.Missing, "journal.txt")
		return errorUnless(len(summary.Missing) == 0, summary)
	})
	for i := range c.nodes {
		must.Contain(t, files["witness-"+witnessName(i)+"/metrics.txt"], "quorate_")
		must.Contain(t, files["witness-"+witnessName(i)+"/cluster-demo-explain.json"], "demo")
	}
	must.Contain(t, files["witness-w1/config.json"], "bmc1", "pager")
	must.Contain(t, files["witness-w1/events.json"], "qt_********")
	for name, content := range files {
		if strings.Contains(content, "hush") {
			t.Errorf("%s contains a secret:\n%s", name, content)
		}
		if filepath.Ext(name) == ".json" && !json.Valid([]byte(content)) {
			t.Errorf("%s is not valid JSON:\n%s", name, content)
		}
	}

	c.stop[1]()
	c.stop[2]()
	waitFor(t, "w1 has lost the quorum", func() bool { return !c.nodes[0].node.etcdBackend().Status().HasLeader })
	files = c.readSupportBundle()
	must.Contain(t, files["witness-w1/config.json"], "bmc1")
	must.Contain(t, files["summary.json"], c.nodes[1].HTTPAddr, c.nodes[2].HTTPAddr)
}
