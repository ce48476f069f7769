//go:build integration

package cephfence

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/ceph"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/storage/cephlab"
)

const noFindings = "errors: [] warnings: [] unverified: []"

// expectCheck repeats the device check until its findings contain every wanted text.
func expectCheck(t *testing.T, config ceph.Config, want ...string) {
	t.Helper()
	d := openDevice(t, config)
	lab.WaitText(t, cephlab.Timeout, func(ctx context.Context) (string, error) {
		r, _ := d.Check(ctx) // The error is also in r.Errors.
		text := fmt.Sprintf("errors: %v warnings: %v unverified: %v", r.Errors, r.Warnings, r.Unverified)
		t.Log(text)
		must.Equal(t, strings.Contains(text, config.Secret), false, "the key is exposed")
		return text, nil
	}, want...)
}

// expectRefusal checks that both the device check and the command fail for the reason.
func expectRefusal(t *testing.T, config ceph.Config, reason string) {
	t.Helper()
	expectCheck(t, config, reason)
	lab.WaitText(t, cephlab.Timeout, func(ctx context.Context) (string, error) {
		err := openDevice(t, config).Off(ctx)
		if err == nil {
			t.Fatalf("the command was accepted, but want the refusal %q", reason)
		}
		return err.Error(), lab.ErrorUnless(errors.Is(err, fencing.ErrPermanent), err)
	}, reason)
}

func TestWrongSettings(t *testing.T) {
	f := newFixture(t, nil)
	expectCheck(t, f.config, "errors: []", "`addresses` was not verified")
	f.startWriter(t, "rbd")
	expectCheck(t, f.config, noFindings)
	for reason, change := range map[string]func(*ceph.Config){
		"another Ceph cluster":        func(c *ceph.Config) { c.FSID = "00000000-0000-0000-0000-000000000001" },
		"was denied":                  func(c *ceph.Config) { c.User = "admin" },
		"connected from " + f.db.IP(): func(c *ceph.Config) { c.Addresses = "10.77.0.99" },
		"also block the Ceph daemon":  func(c *ceph.Config) { c.Addresses += "," + f.control.IP() },
		"does not exist":              func(c *ceph.Config) { c.Pools = "rdb" },
	} {
		config := f.config
		change(&config)
		expectRefusal(t, config, reason)
	}
	must.Equal(t, strings.Contains(f.Ceph(t, "osd", "blocklist", "ls"), ":0/0 "), false, "an entry was added")

	config := f.config
	config.Clients = "other"
	expectCheck(t, config, "would also block other Ceph clients (client.db")

	// An existing entry for the wrong address is not a fence either.
	config = f.config
	config.Addresses = "10.77.0.99"
	f.Ceph(t, "osd", "blocklist", "add", config.Addresses, "2000000000")
	expectUnconfirmed(t, config, "connected from "+f.db.IP())

	f.Ceph(t, "tell", "osd.0", "config", "set", "osd_enable_op_tracker", "false")
	expectCheck(t, f.config, "osd_enable_op_tracker")

	f.Ceph(t, "osd", "blocklist", "range", "add", f.db.IP()+"/31")
	expectUnconfirmed(t, f.config, "only the host's network is blocklisted")
}

// TestEveryCapabilityIsNeeded weakens each documented capability. All other tests show that the
// capabilities are sufficient.
func TestEveryCapabilityIsNeeded(t *testing.T) {
	f := newFixture(t, nil)
	f.CreateFS(t, "files")
	expectCheck(t, f.config, "errors: [] warnings: []")
	caps := readDocumentedCaps(t)
	weaker := map[string]string{"osd": "allow rwx", "mds": "allow rw", "mgr": "allow command fsid"}
	weaker["mon"] = "allow service mon r"
	for i := 1; i < len(caps); i += 2 {
		grants := strings.Split(caps[i], ", ")
		for j := range grants {
			reduced := slices.Clone(caps)
			reduced[i] = strings.Replace(caps[i], grants[j], weaker[caps[i-1]], 1)
			f.Ceph(t, append([]string{"auth", "caps", "client.quorate"}, reduced...)...)
			t.Logf("without %s %q", caps[i-1], grants[j])
			expectCheck(t, f.config, "was denied")
		}
	}
}
