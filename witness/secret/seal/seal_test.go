package seal

import (
	"bytes"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/membership"
	"github.com/quorate/quorate/witness/zone"
)

// cluster is witnesses on one log, of which the first leads.
type cluster struct{ *memlog.Node }

func newCluster(voters ...string) *cluster { return &cluster{memlog.New(voters...)} }

// stored is everything that would be on a disk: the log and a snapshot.
func (c *cluster) stored(t *testing.T) string {
	t.Helper()
	all := must.Get(c.State().Marshal())(t)
	for _, e := range c.Entries() {
		all = append(all, memlog.EncodeCommand(t, e.Cmd, e.Stamp)...)
	}
	return string(all)
}

func (c *cluster) keeper(t *testing.T, name string) *KeyManager {
	t.Helper()
	return must.Get(Open(t.TempDir(), c.Witness(name), slog.New(slog.DiscardHandler)))(t)
}

// start runs a keeper until the test ends.
func (c *cluster) start(t *testing.T, name string) *KeyManager {
	t.Helper()
	k := c.keeper(t, name)
	must.Run(t, k.Run)
	return k
}

const plainText = "hunter2-is-secret"

func config() *witness.Config {
	return &witness.Config{Devices: []host.Device{
		{Name: "bmc1", Driver: "redfish", Settings: map[string]string{"url": "https://10.0.0.1", "user": "op", "password": plainText}},
		{Name: "pdu", Driver: "pdu", Settings: map[string]string{"community": plainText + "-too", "host": "10.0.0.9"}},
		{Name: "open", Driver: "x"},
	}, Providers: []zone.Provider{{Name: "pdu", Driver: "cloudflare", Settings: map[string]string{"token": plainText + "-dns"}}}}
}

// reads says whether a witness can read the secret of a device, and that of the provider.
func reads(k *KeyManager, device, setting, want string) bool {
	cfg := k.node.State().Config
	got, err := k.DecryptSettings(device, cfg.Device(device).Settings)
	dns, derr := k.DecryptSettings(cfg.Providers[0].SecretScope(), cfg.Providers[0].Settings)
	return err == nil && got[setting] == want && derr == nil && dns["token"] == plainText+"-dns"
}

func (c *cluster) put(t *testing.T, k *KeyManager) {
	t.Helper()
	cfg := must.Get(k.Seal(t.Context(), config()))(t)
	c.Must(t, witness.Configure{Config: *cfg})
}

func TestSecretsAreNeverStoredInClear(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster("w1", "w2", "w3")
		var ks []*KeyManager
		for _, name := range c.View().Voters {
			ks = append(ks, c.start(t, name))
		}
		c.put(t, ks[2]) // at once: it waits for the key
		time.Sleep(time.Minute)
		for _, k := range ks {
			if !reads(k, "bmc1", "password", plainText) || !reads(k, "pdu", "community", plainText+"-too") {
				t.Errorf("%s cannot read the secrets", k.node.Name())
			}
		}
		if strings.Contains(c.stored(t), plainText) {
			t.Error("a secret is in the log or in the snapshot")
		}
		dev := ks[0].node.State().Config.Device("bmc1")
		if dev.Settings["url"] != "https://10.0.0.1" || dev.Settings["user"] != "op" {
			t.Errorf("what is no secret was changed: %v", dev.Settings)
		}

		// The same file again is the same configuration.
		index := ks[0].node.State().Index
		again, err := ks[1].Seal(t.Context(), config())
		if err != nil || again.Devices[0].Settings["password"] != dev.Settings["password"] {
			t.Errorf("sealed anew without need: %v", err)
		}
		time.Sleep(time.Hour)
		if ks[0].node.State().Index != index {
			t.Error("the keepers write although there is nothing to do")
		}

		// A secret cannot be put elsewhere.
		moved := map[string]string{"password": dev.Settings["password"]}
		if _, err := ks[0].DecryptSettings("bmc2", moved); err == nil || !strings.Contains(err.Error(), "a different setting") {
			t.Errorf("a secret of another device: %v", err)
		}
		if _, err := ks[0].DecryptSettings("bmc1", map[string]string{"password": dev.Settings["password"] + "AAAA"}); err == nil || strings.Contains(err.Error(), plainText) {
			t.Errorf("a damaged secret: %v", err)
		}
	})
}

func TestReplacementAndRotation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster("w1", "w2", "w3")
		w1, w2, w3 := c.start(t, "w1"), c.start(t, "w2"), c.start(t, "w3")
		c.put(t, w1)
		time.Sleep(time.Minute)

		// w3 goes, w4 comes: it is given the key by another witness.
		w4 := c.start(t, "w4")
		time.Sleep(time.Minute)
		if reads(w4, "bmc1", "password", plainText) {
			t.Error("a witness without a vote was given the key")
		}
		c.SetVoters("w1", "w2", "w4")
		time.Sleep(time.Minute)
		if !reads(w4, "bmc1", "password", plainText) {
			t.Fatal("the new witness cannot read the secrets")
		}

		// After a rotation w3 reads nothing any more, and the old key is forgotten.
		version, err := w2.Rotate(t.Context(), "anna")
		if err != nil || version != 2 {
			t.Fatal(version, err)
		}
		time.Sleep(time.Minute)
		for _, k := range []*KeyManager{w1, w2, w4} {
			if !reads(k, "bmc1", "password", plainText) {
				t.Errorf("after the rotation %s cannot read the secrets", k.node.Name())
			}
		}
		if reads(w3, "bmc1", "password", plainText) {
			t.Error("a witness that was taken out reads secrets that were sealed later")
		}
		if keys := w1.node.State().DataKeys(); len(keys) != 1 || keys[0].Version != 2 {
			t.Errorf("data keys %+v", keys)
		}
		if strings.Contains(c.stored(t), plainText) {
			t.Error("a secret is in the log or in the snapshot")
		}
	})
}

// A data key that some secret still needs is given to a new witness too, or it
// could neither use that secret nor, as leader, seal it anew.
func TestOlderKeyIsGivenToo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster("w1")
		w1 := c.start(t, "w1")
		c.put(t, w1)
		time.Sleep(time.Minute)
		c.SetLeader("w2") // w1 makes a new key, and is deposed before it has sealed anything with it
		must.Get(w1.Rotate(t.Context(), "anna"))(t)
		c.SetVoters("w1", "w2")
		w2 := c.start(t, "w2")
		time.Sleep(time.Minute)
		if !reads(w2, "bmc1", "password", plainText) {
			t.Error("the new leader cannot read a secret")
		}
		if keys := w1.node.State().DataKeys(); len(keys) != 1 || keys[0].Version != 2 {
			t.Errorf("data keys %+v", keys)
		}
	})
}

// A secret that cannot be opened is told once, and not with every entry.
func TestUnreadableSecretIsToldOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster("w1")
		var told bytes.Buffer
		k := c.keeper(t, "w1")
		k.log = slog.New(slog.NewTextHandler(&told, nil))
		stop := must.Run(t, k.Run)
		time.Sleep(time.Minute)
		cfg := config()
		cfg.Devices[0].Settings["password"] = entry.SealedPrefix + "9:bm9uZQ=="
		c.Must(t, witness.Configure{Config: *cfg})
		for range 20 {
			time.Sleep(time.Second)
			c.Must(t, entry.Noop{})
		}
		stop()
		// Once for the configuration as it was applied, once for that in which the other secret is sealed.
		if n := strings.Count(told.String(), "cannot decrypt a stored secret"); n < 1 || n > 4 || !reads(k, "pdu", "community", plainText+"-too") {
			t.Errorf("told %d times:\n%s", n, told.String())
		}
	})
}

// An old installation has its secrets in clear; they are sealed when all is up.
func TestOldClearSecretsAreSealed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster("w1", "w2", "w3")
		c.Must(t, witness.Configure{Config: *config()})
		w1, w2 := c.start(t, "w1"), c.start(t, "w2")
		time.Sleep(time.Minute)
		for _, d := range w1.node.State().Config.Devices {
			for name, v := range d.Settings {
				if entry.IsSecretSetting(name) && !entry.IsSealed(v) {
					t.Errorf("%s of %s is still in clear", name, d.Name)
				}
			}
		}
		if !reads(w1, "pdu", "community", plainText+"-too") || !reads(w2, "pdu", "community", plainText+"-too") {
			t.Error("the secrets are lost")
		}
		raw, err := w1.node.State().Marshal()
		if err != nil || bytes.Contains(raw, []byte(plainText)) {
			t.Errorf("the snapshot has a secret in clear (%v)", err)
		}
	})
}

func TestKeyFile(t *testing.T) {
	dir := t.TempDir()
	first := must.Get(loadPair(dir))(t)
	info, err := os.Stat(filepath.Join(dir, keyFile))
	if err != nil || info.Mode() != fs.FileMode(0o600) {
		t.Errorf("mode %v, %v: want only the owner to read it", info.Mode(), err)
	}
	again, err := loadPair(dir)
	if err != nil || *again != *first {
		t.Errorf("the second start has another key: %v", err)
	}
	for name, text := range map[string]string{"empty": "", "short": "AAAA", "no base64": "?"} {
		must.WriteFile(t, filepath.Join(dir, keyFile), text)
		if _, err := loadPair(dir); err == nil {
			t.Errorf("%s: a broken key file was taken", name)
		}
	}
	// A replaced key is a fault that is told, not another identity.
	c := newCluster("w1")
	k := c.keeper(t, "w1")
	c.Must(t, membership.NodeKey{Node: "w1", PublicKey: first.text()})
	if _, err := k.next(c.State()); err == nil || !strings.Contains(err.Error(), "does not match its published key") {
		t.Errorf("a replaced key: %v", err)
	}
}

func TestManySecretsAreSealedInSeveralEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, cfg := newCluster("w1"), config()
		for i := range 1000 {
			cfg.Devices = append(cfg.Devices, host.Device{Name: strconv.Itoa(i), Driver: "x", Settings: map[string]string{"token": strings.Repeat("s", 1000)}})
		}
		c.Must(t, witness.Configure{Config: *cfg})
		k := c.start(t, "w1")
		time.Sleep(time.Minute)
		if n := strings.Count(c.stored(t), `"k":"reseal"`); n != 3 || !entry.IsSealed(k.node.State().Config.Providers[0].Settings["token"]) {
			t.Errorf("%d entries, or the last secret is in clear", n)
		}
	})
}
