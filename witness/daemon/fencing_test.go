package daemon

import (
	"bytes"
	"context"
	"crypto/rand"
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

// startBMC starts a simulated BMC, and returns it with a configuration in which it fences db1.
func startBMC(t *testing.T, cfg simulated.Config) (*simulated.BMC, string) {
	bmc := must.Get(simulated.New(cfg))(t)
	must.Run(t, bmc.Run)
	return bmc, fmt.Sprintf(`
devices:
- {name: bmc1, driver: redfish, settings: {url: %q, user: %s, password: %s, cert_sha256: %q}}
hosts:
- {name: db1, addresses: [127.0.0.9], fence: [{level: 1, device: bmc1}]}
`, bmc.URL(), cfg.User, cfg.Password, bmc.Fingerprint())
}

// requestPower requests a power operation for db1, and returns its outcome. It follows the retry
// rules of the HTTP API. An attempt with an unknown effect is repeated with the same idempotency
// key, and a request that expired during a loss of quorum is replaced by a new request.
func (c *testCluster) requestPower(node int, operation string) (status int, raw []byte) {
	c.Helper()
	const format = `{"op":%q,"host":"db1","by":"anna","reason":"test","key":%q,"wait":"2m"}`
	c.eventually("the request starts", func() error {
		status, raw = c.callWithQuorum(node, "POST", "/v1/fences", fmt.Sprintf(format, operation, rand.Text()))
		hasExpired := bytes.Contains(raw, []byte(`"rule":"request.late"`))
		return errorUnless(!hasExpired || !bytes.Contains(raw, []byte("had no quorum")), string(raw))
	})
	return status, raw
}

// Each of three real witnesses can use a Redfish BMC, and none of them stores its password in
// plaintext. A reboot completes on any witness.
func TestFencingByThreeWitnesses(t *testing.T) {
	t.Parallel()
	const password = "correct-horse-battery"
	c := startTestCluster(t)
	_, config := startBMC(t, simulated.Config{
		User:     "op",
		Password: password,
		Systems:  []simulated.System{{HostName: "db1"}},
	})
	c.applyConfig(1, config)
	for i := range c.nodes {
		c.eventually(witnessName(i)+" can use the BMC", func() error {
			var body struct{ Test api.FenceTest }
			status, raw := c.callAPI(i, "POST", "/v1/hosts/db1/fence-test", "")
			err := json.Unmarshal(raw, &body)
			isReady := len(body.Test.Devices) == 1 && body.Test.Devices[0].Ready
			if err != nil || status != http.StatusOK || !isReady {
				return fmt.Errorf("%d %s (%w)", status, raw, err)
			}
			return nil
		})
	}
	status, raw := c.requestPower(2, "reboot")
	var done adminapi.RequestStatusBody
	err := json.Unmarshal(raw, &done)
	succeeded := err == nil && status == http.StatusOK
	if !succeeded || done.Request.Status != "done" || done.Request.PowerOffAction == "" {
		t.Fatalf("reboot: %d %s (%v)", status, raw, err)
	}
	// Applying the same file again changes nothing, although the encryption of secrets is
	// randomized.
	if status, raw := c.callWithQuorum(0, "PUT", "/v1/config?by=anna", config); status != http.StatusOK ||
		!bytes.Contains(raw, []byte(`"applied":false`)) {
		t.Errorf("the same configuration again: %d %s", status, raw)
	}
	c.eventually("the key is rotated once", func() error {
		// An attempt that failed for lack of a quorum may still have rotated the key.
		if err := c.nodes[0].node.Barrier(c.ctx); err != nil {
			return err
		}
		if getJSON[api.SecretsBody](t, c.nodes[0], "/v1/secrets").Version > 1 {
			return nil
		}
		status, raw := c.callAPI(0, "POST", "/v1/secrets/rotate", `{"by":"anna","reason":"test"}`)
		if status != http.StatusOK && status != http.StatusServiceUnavailable {
			t.Fatalf("rotate: %d %s", status, raw)
		}
		return errorUnless(status == http.StatusOK, string(raw))
	})
	c.eventually("the secret is sealed again", func() error {
		body := getJSON[api.SecretsBody](t, c.nodes[1], "/v1/secrets")
		usesOnlyNewKey := body.Encrypted == 1 && body.EncryptedWithOldKey == 0 && body.Unencrypted == 0
		return errorUnless(body.Version == 2 && usesOnlyNewKey, body)
	})
	status, raw = c.requestPower(0, "off")
	if status != http.StatusOK {
		t.Errorf("off after the rotation: %d %s", status, raw)
	}
	for i := range c.nodes {
		c.stop[i]()
		if found := findFilesContaining(t, c.nodes[i].cfg.DataDir, password); len(found) > 0 {
			t.Errorf("%s has the password in %v", witnessName(i), found)
		}
	}
}

// findFilesContaining returns the files under dir that contain text.
func findFilesContaining(t *testing.T, dir, text string) []string {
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

// The witness that executes a reboot stops halfway. The others continue from the Raft log, and the
// machine is powered on only at the end.
func TestRebootContinuesOnAnotherWitness(t *testing.T) {
	t.Parallel() // This test mostly waits.
	c := startTestCluster(t)
	bmc, config := startBMC(t, simulated.Config{
		User:       "admin",
		Password:   "secret-of-bmc",
		Systems:    []simulated.System{{HostName: "db1"}},
		PowerDelay: 3 * time.Second,
	})
	c.applyConfig(0, config)
	leader := c.waitForLeader()
	other := (leader + 1) % 3
	request := `{"op":"reboot","host":"db1","by":"anna","reason":"test","key":"once"}`
	c.callUntilStatus(http.StatusAccepted, other, "POST", "/v1/fences", request)
	waitFor(t, "the BMC receives the power-off command", func() bool { return len(bmc.Commands()) > 0 })
	c.stop[leader]() // The machine needs 3 s to power off, so another witness has to confirm that.
	c.eventually("the reboot is over", func() error {
		var body adminapi.RequestStatusBody
		status, raw := c.callAPI(other, "POST", "/v1/fences",
			strings.Replace(request, `"key"`, `"wait":"20s","key"`, 1))
		err := json.Unmarshal(raw, &body)
		succeeded := err == nil && status == http.StatusOK
		if !succeeded || body.Request.PowerOffAction == "" || body.Action.Kind != "fence-on" {
			return fmt.Errorf("%d %s (%w)", status, raw, err)
		}
		return nil
	})
	powerOns := 0
	for _, cmd := range bmc.Commands() {
		switch {
		case cmd.ResetType == "On":
			powerOns++
		case powerOns > 0:
			t.Errorf("%s after it was switched on: %+v", cmd.ResetType, bmc.Commands())
		}
	}
	if powerOns == 0 || bmc.Power("1") != "On" {
		t.Errorf("power %s after %+v", bmc.Power("1"), bmc.Commands())
	}
}

// The BMC of another machine reports that the host is off, but the host keeps a connection to a
// witness. The status shows the contradiction before any failover, and a power-off by that BMC is
// never confirmed.
func TestWrongDeviceDoesNotConfirmPowerOff(t *testing.T) {
	t.Parallel()
	c := startTestCluster(t)
	_, config := startBMC(t, simulated.Config{
		User:     "op",
		Password: "pw",
		Systems:  []simulated.System{{HostName: "spare", Power: "Off"}},
	})
	from := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 9)}}
	// This client simulates db1, which is running and queries w2 periodically.
	must.Run(t, func(ctx context.Context) error {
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
	c.applyConfig(1, config)
	c.eventually("the wrong device stands in the status", func() error {
		_, raw := c.callAPI(2, "GET", "/v1/status", "")
		return errorUnless(
			bytes.Contains(raw, []byte("bmc1 appears to control a machine other than host db1. Observed: db1 still")),
			string(raw),
		)
	})
	status, raw := c.requestPower(0, "off")
	if status == http.StatusOK || !bytes.Contains(raw, []byte("db1 still responds to witness w2")) {
		t.Errorf("off by the BMC of another machine: %d %s", status, raw)
	}
}
