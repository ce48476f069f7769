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

// cluster is a set of witnesses that share one log. The first witness is the leader.
type cluster struct{ *memlog.Node }

func newCluster(voters ...string) *cluster { return &cluster{memlog.New(voters...)} }

// storedData returns everything that would be on a disk: a snapshot and the log.
func (c *cluster) storedData(t *testing.T) string {
	t.Helper()
	all := must.Get(c.State().Marshal())(t)
	for _, e := range c.Entries() {
		all = append(all, memlog.EncodeCommand(t, e.Cmd, e.Stamp)...)
	}
	return string(all)
}

func (c *cluster) newKeyManager(t *testing.T, name string) *KeyManager {
	t.Helper()
	return must.Get(Open(t.TempDir(), c.Witness(name), slog.New(slog.DiscardHandler)))(t)
}

// startKeyManager runs a key manager until the test ends.
func (c *cluster) startKeyManager(t *testing.T, name string) *KeyManager {
	t.Helper()
	k := c.newKeyManager(t, name)
	must.Run(t, k.Run)
	return k
}

const plainText = "hunter2-is-secret"

func newTestConfig() *witness.Config {
	return &witness.Config{
		Devices: []host.Device{
			{
				Name:     "bmc1",
				Driver:   "redfish",
				Settings: map[string]string{"url": "https://10.0.0.1", "user": "op", "password": plainText},
			},
			{
				Name:     "pdu",
				Driver:   "pdu",
				Settings: map[string]string{"community": plainText + "-too", "host": "10.0.0.9"},
			},
			{Name: "open", Driver: "x"},
		},
		Providers: []zone.Provider{
			{Name: "pdu", Driver: "cloudflare", Settings: map[string]string{"token": plainText + "-dns"}},
		},
	}
}

// canRead reports whether a witness can decrypt a secret of a device, and the secret of the
// provider.
func canRead(k *KeyManager, device, setting, want string) bool {
	cfg := k.node.State().Config
	got, err := k.DecryptSettings(device, cfg.Device(device).Settings)
	dns, derr := k.DecryptSettings(cfg.Providers[0].SecretScope(), cfg.Providers[0].Settings)
	canReadDevice := err == nil && got[setting] == want
	canReadProvider := derr == nil && dns["token"] == plainText+"-dns"
	return canReadDevice && canReadProvider
}

// applyTestConfig seals the test configuration with k, and commits it.
func (c *cluster) applyTestConfig(t *testing.T, k *KeyManager) {
	t.Helper()
	cfg := must.Get(k.Seal(t.Context(), newTestConfig()))(t)
	c.Must(t, witness.Configure{Config: *cfg})
}

func TestSecretsAreNeverStoredAsPlaintext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster("w1", "w2", "w3")
		var ks []*KeyManager
		for _, name := range c.View().Voters {
			ks = append(ks, c.startKeyManager(t, name))
		}
		c.applyTestConfig(t, ks[2]) // No data key exists yet, so Seal has to wait for it.
		time.Sleep(time.Minute)
		for _, k := range ks {
			if !canRead(k, "bmc1", "password", plainText) || !canRead(k, "pdu", "community", plainText+"-too") {
				t.Errorf("%s cannot read the secrets", k.node.Name())
			}
		}
		if strings.Contains(c.storedData(t), plainText) {
			t.Error("a secret is in the log or in the snapshot")
		}
		dev := ks[0].node.State().Config.Device("bmc1")
		if dev.Settings["url"] != "https://10.0.0.1" || dev.Settings["user"] != "op" {
			t.Errorf("what is no secret was changed: %v", dev.Settings)
		}

		// Applying the same file again gives the same configuration.
		index := ks[0].node.State().Index
		again, err := ks[1].Seal(t.Context(), newTestConfig())
		if err != nil || again.Devices[0].Settings["password"] != dev.Settings["password"] {
			t.Errorf("an already sealed secret was sealed again: %v", err)
		}
		time.Sleep(time.Hour)
		if ks[0].node.State().Index != index {
			t.Error("the keepers write although there is nothing to do")
		}

		// A sealed secret cannot be moved to another device.
		moved := map[string]string{"password": dev.Settings["password"]}
		if _, err := ks[0].DecryptSettings("bmc2", moved); err == nil ||
			!strings.Contains(err.Error(), "a different setting") {
			t.Errorf("a secret of another device: %v", err)
		}
		damaged := map[string]string{"password": dev.Settings["password"] + "AAAA"}
		if _, err := ks[0].DecryptSettings("bmc1", damaged); err == nil || strings.Contains(err.Error(), plainText) {
			t.Errorf("a damaged secret: %v", err)
		}
	})
}

func TestReplacementAndRotation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster("w1", "w2", "w3")
		w1, w2, w3 := c.startKeyManager(t, "w1"), c.startKeyManager(t, "w2"), c.startKeyManager(t, "w3")
		c.applyTestConfig(t, w1)
		time.Sleep(time.Minute)

		// w4 replaces w3, and receives the key from another witness once it is a voter.
		w4 := c.startKeyManager(t, "w4")
		time.Sleep(time.Minute)
		if canRead(w4, "bmc1", "password", plainText) {
			t.Error("a witness without a vote was given the key")
		}
		c.SetVoters("w1", "w2", "w4")
		time.Sleep(time.Minute)
		if !canRead(w4, "bmc1", "password", plainText) {
			t.Fatal("the new witness cannot read the secrets")
		}

		// After a rotation, w3 can no longer decrypt the secrets, and the old key is dropped.
		version, err := w2.Rotate(t.Context(), "anna")
		if err != nil || version != 2 {
			t.Fatal(version, err)
		}
		time.Sleep(time.Minute)
		for _, k := range []*KeyManager{w1, w2, w4} {
			if !canRead(k, "bmc1", "password", plainText) {
				t.Errorf("after the rotation %s cannot read the secrets", k.node.Name())
			}
		}
		if canRead(w3, "bmc1", "password", plainText) {
			t.Error("a removed witness can read secrets that were sealed later")
		}
		if keys := w1.node.State().DataKeys(); len(keys) != 1 || keys[0].Version != 2 {
			t.Errorf("data keys %+v", keys)
		}
		if strings.Contains(c.storedData(t), plainText) {
			t.Error("a secret is in the log or in the snapshot")
		}
	})
}

// A new witness also receives an older data key that a secret still needs. Otherwise it could
// neither use that secret nor reseal it as the leader.
func TestNewWitnessReceivesOlderDataKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster("w1")
		w1 := c.startKeyManager(t, "w1")
		c.applyTestConfig(t, w1)
		time.Sleep(time.Minute)
		c.SetLeader("w2") // w1 creates a new key, but is no longer the leader, so it reseals nothing.
		must.Get(w1.Rotate(t.Context(), "anna"))(t)
		c.SetVoters("w1", "w2")
		w2 := c.startKeyManager(t, "w2")
		time.Sleep(time.Minute)
		if !canRead(w2, "bmc1", "password", plainText) {
			t.Error("the new leader cannot read a secret")
		}
		if keys := w1.node.State().DataKeys(); len(keys) != 1 || keys[0].Version != 2 {
			t.Errorf("data keys %+v", keys)
		}
	})
}

// A secret that cannot be decrypted is logged once, and not with every log entry.
func TestUnreadableSecretIsLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster("w1")
		var logged bytes.Buffer
		k := c.newKeyManager(t, "w1")
		k.log = slog.New(slog.NewTextHandler(&logged, nil))
		stop := must.Run(t, k.Run)
		time.Sleep(time.Minute)
		cfg := newTestConfig()
		cfg.Devices[0].Settings["password"] = entry.SealedPrefix + "9:bm9uZQ=="
		c.Must(t, witness.Configure{Config: *cfg})
		for range 20 {
			time.Sleep(time.Second)
			c.Must(t, entry.Noop{})
		}
		stop()
		// The error is logged once for the applied configuration, and once after the other secret
		// has been sealed.
		n := strings.Count(logged.String(), "cannot decrypt a stored secret")
		if n < 1 || n > 4 || !canRead(k, "pdu", "community", plainText+"-too") {
			t.Errorf("want a readable secret and 1 to 4 logged errors, got %d errors:\n%s", n, logged.String())
		}
	})
}

// An old installation has plaintext secrets. They are sealed once the key managers run.
func TestOldPlaintextSecretsAreSealed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster("w1", "w2", "w3")
		c.Must(t, witness.Configure{Config: *newTestConfig()})
		w1, w2 := c.startKeyManager(t, "w1"), c.startKeyManager(t, "w2")
		time.Sleep(time.Minute)
		for _, d := range w1.node.State().Config.Devices {
			for name, v := range d.Settings {
				if entry.IsSecretSetting(name) && !entry.IsSealed(v) {
					t.Errorf("%s of %s is still unencrypted", name, d.Name)
				}
			}
		}
		if !canRead(w1, "pdu", "community", plainText+"-too") || !canRead(w2, "pdu", "community", plainText+"-too") {
			t.Error("the secrets are lost")
		}
		raw, err := w1.node.State().Marshal()
		if err != nil || bytes.Contains(raw, []byte(plainText)) {
			t.Errorf("the snapshot contains an unencrypted secret (%v)", err)
		}
	})
}

func TestKeyFile(t *testing.T) {
	dir := t.TempDir()
	first := must.Get(loadKeyPair(dir))(t)
	info, err := os.Stat(filepath.Join(dir, keyFile))
	if err != nil || info.Mode() != fs.FileMode(0o600) {
		t.Errorf("mode %v, %v: want only the owner to read it", info.Mode(), err)
	}
	again, err := loadKeyPair(dir)
	if err != nil || *again != *first {
		t.Errorf("the second start has another key: %v", err)
	}
	for name, text := range map[string]string{"empty": "", "short": "AAAA", "no base64": "?"} {
		must.WriteFile(t, filepath.Join(dir, keyFile), text)
		if _, err := loadKeyPair(dir); err == nil {
			t.Errorf("%s: a corrupt key file was accepted", name)
		}
	}
	// A replaced key file is reported as an error, and does not become a new identity.
	c := newCluster("w1")
	k := c.newKeyManager(t, "w1")
	c.Must(t, membership.NodeKey{Node: "w1", PublicKey: first.encodedPublicKey()})
	if _, err := k.nextCommand(c.State()); err == nil ||
		!strings.Contains(err.Error(), "does not contain the witness's original key") {
		t.Errorf("a replaced key: %v", err)
	}
}

func TestManySecretsAreSealedInSeveralEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, cfg := newCluster("w1"), newTestConfig()
		for i := range 1000 {
			cfg.Devices = append(cfg.Devices, host.Device{
				Name:     strconv.Itoa(i),
				Driver:   "x",
				Settings: map[string]string{"token": strings.Repeat("s", 1000)},
			})
		}
		c.Must(t, witness.Configure{Config: *cfg})
		k := c.startKeyManager(t, "w1")
		time.Sleep(time.Minute)
		if n := strings.Count(c.storedData(t), `"k":"reseal"`); n != 3 ||
			!entry.IsSealed(k.node.State().Config.Providers[0].Settings["token"]) {
			t.Errorf("got an unexpected number of entries (%d), or the last secret is unencrypted", n)
		}
	})
}
