package daemon

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing/simulated"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
)

// withBMC serves a BMC, and returns it with the configuration in which it fences db1.
func withBMC(t *testing.T, cfg simulated.Config) (*simulated.BMC, string) {
	bmc := must.Get(simulated.New(cfg))(t)
	must.Run(t, bmc.Run)
	return bmc, fmt.Sprintf(`
devices:
- {name: bmc1, driver: redfish, settings: {url: %q, user: %s, password: %s, cert_sha256: %q}}
hosts:
- {name: db1, addresses: [127.0.0.9], fence: [{level: 1, device: bmc1}]}
`, bmc.URL(), cfg.User, cfg.Password, bmc.Fingerprint())
}

// Three real witnesses and a BMC that speaks Redfish: every one of them can use
// the device, whose password none of them has written down; a reboot comes to
// its end on any of them.
func TestFencingByThreeWitnesses(t *testing.T) {
	t.Parallel()
	const password = "correct-horse-battery"
	c := startTrio(t)
	_, config := withBMC(t, simulated.Config{User: "op", Password: password, Systems: []simulated.System{{HostName: "db1"}}})
	c.apply(1, config)
	for i := range c.nodes {
		c.eventually(name(i)+" can use the BMC", func() error {
			var body struct{ Test api.FenceTest }
			status, raw := c.call(i, "POST", "/v1/hosts/db1/fence-test", "")
			if err := json.Unmarshal(raw, &body); err != nil || status != http.StatusOK || len(body.Test.Devices) != 1 || !body.Test.Devices[0].Ready {
				return fmt.Errorf("%d %s (%w)", status, raw, err)
			}
			return nil
		})
	}
	status, raw := c.call(2, "POST", "/v1/fences", `{"op":"reboot","host":"db1","by":"anna","reason":"test","key":"k","wait":"2m"}`)
	var done adminapi.RequestStatusBody
	if err := json.Unmarshal(raw, &done); err != nil || status != http.StatusOK || done.Request.Status != "done" || done.Request.PowerOffAction == "" {
		t.Fatalf("reboot: %d %s (%v)", status, raw, err)
	}
	// The same file again changes nothing, although secrets are sealed at random.
	if status, raw := c.call(0, "PUT", "/v1/config?by=anna", config); status != http.StatusOK || !bytes.Contains(raw, []byte(`"applied":false`)) {
		t.Errorf("the same configuration again: %d %s", status, raw)
	}
	if status, raw := c.call(0, "POST", "/v1/secrets/rotate", `{"by":"anna","reason":"test"}`); status != http.StatusOK {
		t.Errorf("rotate: %d %s", status, raw)
	}
	c.eventually("the secret is sealed anew", func() error {
		body := get[api.SecretsBody](t, c.nodes[1], "/v1/secrets")
		return unless(body.Version == 2 && body.Encrypted == 1 && body.EncryptedWithOldKey == 0 && body.Unencrypted == 0, body)
	})
	if status, raw := c.call(0, "POST", "/v1/fences", `{"op":"off","host":"db1","by":"anna","reason":"test","wait":"2m"}`); status != http.StatusOK {
		t.Errorf("off after the rotation: %d %s", status, raw)
	}
	for i := range c.nodes {
		c.stop[i]()
		if found := filesWith(t, c.nodes[i].cfg.DataDir, password); len(found) > 0 {
			t.Errorf("%s has the password in %v", name(i), found)
		}
	}
}

// filesWith returns the files below a folder that contain a text.
func filesWith(t *testing.T, dir, text string) []string {
	t.Helper()
	var out []string
	seen := 0
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		raw, err := os.ReadFile(path)
		seen++
		if bytes.Contains(raw, []byte(text)) {
			out = append(out, path)
		}
		return err
	})
	if err != nil || seen < 2 {
		t.Fatalf("%d files in %s: %v", seen, dir, err)
	}
	return out
}

// The witness that does a reboot stops in the middle of it. The others carry on
// from what the log says, and the machine is switched on only once, at the end.
func TestRebootGoesOnElsewhere(t *testing.T) {
	t.Parallel() // it waits
	c := startTrio(t)
	bmc, config := withBMC(t, simulated.Config{User: "admin", Password: "secret-of-bmc", Systems: []simulated.System{{HostName: "db1"}}, PowerDelay: 3 * time.Second})
	c.apply(0, config)
	leader := c.leader()
	other := (leader + 1) % 3
	order := `{"op":"reboot","host":"db1","by":"anna","reason":"test","key":"once"}`
	c.until(http.StatusAccepted, other, "POST", "/v1/fences", order)
	waitFor(t, "the machine is told to go off", func() bool { return len(bmc.Commands()) > 0 })
	c.stop[leader]() // the machine needs 3 s more: the proof is for somebody else to find
	c.eventually("the reboot is over", func() error {
		var body adminapi.RequestStatusBody
		status, raw := c.call(other, "POST", "/v1/fences", strings.Replace(order, `"key"`, `"wait":"20s","key"`, 1))
		if err := json.Unmarshal(raw, &body); err != nil || status != http.StatusOK || body.Request.PowerOffAction == "" || body.Action.Kind != "fence-on" {
			return fmt.Errorf("%d %s (%w)", status, raw, err)
		}
		return nil
	})
	ons := 0
	for _, cmd := range bmc.Commands() {
		switch {
		case cmd.ResetType == "On":
			ons++
		case ons > 0:
			t.Errorf("%s after it was switched on: %+v", cmd.ResetType, bmc.Commands())
		}
	}
	if ons == 0 || bmc.Power("1") != "On" {
		t.Errorf("power %s after %+v", bmc.Power("1"), bmc.Commands())
	}
}

// A BMC that belongs to another machine says off. The witnesses know that the host is
// alive, since it keeps a connection to one of them: that stands in the status long before
// it counts, and no power-off by that BMC is called proven.
func TestWrongDeviceIsNoProof(t *testing.T) {
	t.Parallel()
	c := startTrio(t)
	_, config := withBMC(t, simulated.Config{User: "op", Password: "pw", Systems: []simulated.System{{HostName: "spare", Power: "Off"}}})
	from := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 9)}}
	must.Run(t, func(ctx context.Context) error { // db1 runs, and asks w2 for something now and then
		client := http.Client{Transport: &http.Transport{DialContext: from.DialContext}}
		defer client.CloseIdleConnections()
		for ctx.Err() == nil {
			if res, err := client.Get("http://" + c.nodes[1].HTTPAddr + "/v1/status"); err == nil {
				_, _ = io.Copy(io.Discard, res.Body)
				_ = res.Body.Close()
			}
			time.Sleep(50 * time.Millisecond)
		}
		return nil
	})
	c.apply(1, config)
	c.eventually("the wrong device stands in the status", func() error {
		_, raw := c.call(2, "GET", "/v1/status", "")
		return unless(bytes.Contains(raw, []byte("bmc1 reports db1 as off, but the host is running: db1 still responds to w2")), string(raw))
	})
	if status, raw := c.call(0, "POST", "/v1/fences", `{"op":"off","host":"db1","by":"anna","reason":"test","wait":"2m"}`); status == http.StatusOK || !bytes.Contains(raw, []byte("db1 still responds to w2")) {
		t.Errorf("off by the BMC of another machine: %d %s", status, raw)
	}
}
