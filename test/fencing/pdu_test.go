//go:build integration

package fencing

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	driver "github.com/quorate/quorate/fencing/pdu"
	"github.com/quorate/quorate/fencing/simulated/snmppdu"
	"github.com/quorate/quorate/test/must"
)

// openDevice opens our PDU driver for the given outlets. It uses SNMPv3 unless extraSettings
// selects another version.
func openDevice(t testing.TB, p *pdu, model, outlets string, extraSettings map[string]string) fencing.Device {
	t.Helper()
	settings := map[string]string{
		"address": p.address(), "model": model, "outlets": outlets,
		"user": userName, "auth_password": authPassword, "priv_password": privPassword,
	}
	if v := extraSettings["version"]; v == "1" || v == "2c" {
		settings = map[string]string{
			"address":   p.address(),
			"model":     model,
			"outlets":   outlets,
			"community": writeCommunity,
		}
	}
	maps.Copy(settings, extraSettings)
	d := must.Get(driver.Open(settings))(t)
	return d
}

// newHost returns a host with a single fencing level that consists of the given devices.
func newHost(devices ...fencing.Device) fencing.Host {
	return fencing.Host{Name: "db1", Levels: []fencing.Level{devices}}
}

// generousTiming returns timeouts that are long enough for a busy test machine. A power-off attempt
// that has no effect is abandoned after limit.
func generousTiming(limit time.Duration) fencing.Timing {
	return fencing.Timing{
		ContactTimeout:    testTimeout,
		CallTimeout:       testTimeout,
		OffAttemptTimeout: limit,
		OnAttemptTimeout:  testTimeout,
		OperationTimeout:  5 * testTimeout,
		Linger:            time.Second,
	}
}

// outletsExcept returns the names of all outlets of the PDU except the excluded ones. An excluded
// name without a unit number refers to the first unit.
func outletsExcept(p *pdu, excluded ...string) []string {
	return slices.DeleteFunc(p.profile.OutletNames(), func(o string) bool {
		return slices.Contains(excluded, o) || slices.Contains(excluded, strings.TrimPrefix(o, "1."))
	})
}

// readWithSnmpget reads the status column of an outlet with Debian's snmpget, as a check that is
// independent of our driver.
func readWithSnmpget(t *testing.T, p *pdu, outlet string) string {
	t.Helper()
	at := slices.Index(p.profile.OutletNames(), outlet)
	oid := ".1.3.6.1.4.1." + p.profile.Status.Column + "." + p.profile.Outlets[at].Row
	cmd := exec.CommandContext(t.Context(), "snmpget", "-m", "", "-v2c", "-c", readCommunity, "-t", "10", "-Oqv",
		p.address(), oid)
	cmd.Env = append(os.Environ(), "SNMP_PERSISTENT_DIR="+filepath.Join(p.dir, "snmpget"))
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("snmpget %s: %v", oid, err)
	}
	return strings.TrimSpace(string(out))
}

// TestEveryVendorOutletTable switches two outlets off and on again for every vendor's outlet table,
// and checks the state of all outlets.
func TestEveryVendorOutletTable(t *testing.T) {
	versions := []map[string]string{nil, {"version": "2c"}, {"version": "1"}}
	for i, name := range slices.Sorted(maps.Keys(snmppdu.Profiles())) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := startPDU(t, name, 50*time.Millisecond)
			names := p.profile.OutletNames()
			first, second := names[1], names[len(names)-1]
			driverDevice := openDevice(t, p, p.profile.Model, first+","+second, versions[i%len(versions)])
			expect := func(on bool, list ...string) {
				t.Helper()
				want := map[bool]int{true: p.profile.Status.On, false: p.profile.Status.Off}[on]
				for _, o := range list {
					if p.isOutletOn(o) != on {
						t.Errorf("outlet %s is on: %v, want %v", o, p.isOutletOn(o), on)
					}
				}
				if got := readWithSnmpget(t, p, list[0]); got != fmt.Sprint(want) {
					t.Errorf("snmpget reads %s of outlet %s, want %d", got, list[0], want)
				}
			}
			off := fencing.Off(t.Context(), newHost(driverDevice), generousTiming(testTimeout))
			if off.Outcome != fencing.Confirmed || off.Evidence.Kind != fencing.EvidenceFeedsOff ||
				len(off.Evidence.Devices[0].Parts) != 2 {
				t.Fatalf("%s: %s", off.Outcome, off.Reason)
			}
			expect(false, first, second)
			expect(true, outletsExcept(p, first, second)...)
			again := fencing.Off(t.Context(), newHost(driverDevice), generousTiming(testTimeout))
			if again.Outcome != fencing.Confirmed || !strings.Contains(again.Reason, "after the command") {
				t.Errorf("off again: %s: %s", again.Outcome, again.Reason)
			}
			if on := fencing.On(t.Context(), newHost(driverDevice), generousTiming(testTimeout)); on.Outcome !=
				fencing.Confirmed {
				t.Fatalf("%s: %s", on.Outcome, on.Reason)
			}
			expect(true, names...)
			for _, set := range p.readState().Sets {
				if set.ForbiddenReason != "" {
					t.Errorf("%s = %s was written: %s", set.OID, set.Value, set.ForbiddenReason)
				}
			}
		})
	}
}

// TestOneSetForAllOutlets checks that a single Set request switches all outlets, so that no outlet
// waits for another.
func TestOneSetForAllOutlets(t *testing.T) {
	p := startPDU(t, "apc-rpdu", 50*time.Millisecond)
	r := startRelay(t, p)
	d := openDevice(t, p, "apc-rpdu", "3,5,7", map[string]string{"version": "2c", "address": r.address()})
	if res := fencing.Off(t.Context(), newHost(d), generousTiming(testTimeout)); res.Outcome != fencing.Confirmed {
		t.Fatal(res.Reason)
	}
	if sets := p.readState().Sets; r.countSets() != 1 || len(sets) != 3 {
		t.Errorf("%d requests wrote %+v", r.countSets(), sets)
	}
}

// TestSNMPv3Algorithms logs in with every authentication and privacy algorithm that net-snmp has.
func TestSNMPv3Algorithms(t *testing.T) {
	p := startPDU(t, "apc-rpdu", 0)
	ours := map[string][2]string{
		userName:    {"SHA", "AES"},
		"sha224":    {"SHA-224", "AES"},
		"sha256":    {"SHA-256", "AES"},
		"sha384":    {"SHA-384", "AES-192"},
		"sha512":    {"SHA-512", "AES-256"},
		"reeder192": {"SHA", "AES-192-C"},
		"reeder256": {"SHA-256", "AES-256-C"},
	}
	for _, name := range slices.Sorted(maps.Keys(ours)) {
		d := openDevice(t, p, "apc-rpdu", "3", map[string]string{
			"user":          name,
			"auth_protocol": ours[name][0],
			"priv_protocol": ours[name][1],
		})
		off := fencing.Off(t.Context(), newHost(d), generousTiming(testTimeout))
		if off.Outcome != fencing.Confirmed || p.isOutletOn("3") {
			t.Errorf("%s %v: %s: %s", name, ours[name], off.Outcome, off.Reason)
			continue
		}
		if on := fencing.On(t.Context(), newHost(d), generousTiming(testTimeout)); on.Outcome != fencing.Confirmed ||
			!p.isOutletOn("3") {
			t.Errorf("%s %v: %s: %s", name, ours[name], on.Outcome, on.Reason)
		}
	}
}

// TestInvalidConfigIsRefused checks that a configuration that cannot work is refused with the
// reason, and that no outlet is switched.
func TestInvalidConfigIsRefused(t *testing.T) {
	p := startPDU(t, "apc-rpdu", 0)
	for name, c := range map[string]struct {
		model, outlets string
		more           map[string]string
		want           string
	}{
		"unknown user": {"apc-rpdu", "3", map[string]string{"user": "nobody"}, "Check the setting `user`"},
		"wrong auth password": {
			"apc-rpdu",
			"3",
			map[string]string{"auth_password": "wrongpass123"},
			"Check the settings `auth_password`",
		},
		"wrong auth algorithm": {"apc-rpdu", "3", map[string]string{"auth_protocol": "SHA-256"}, ""},
		"may only read, v3":    {"apc-rpdu", "3", map[string]string{"user": "reader"}, "is read-only"},
		"may only read, v2c": {
			"apc-rpdu",
			"3",
			map[string]string{"version": "2c", "community": readCommunity},
			"is read-only",
		},
		"may only read, v1": {
			"apc-rpdu",
			"3",
			map[string]string{"version": "1", "community": readCommunity},
			"is read-only",
		},
		"wrong model": {
			"apc-rpdu2",
			"3",
			nil,
			"(apc-rpdu2) is configured. " +
				"The PDU (sysObjectID .1.3.6.1.4.1.318.1.3.4.5) is APC Rack PDU AP79xx, so set `model` to apc-rpdu.",
		},
		"another vendor": {"cyberpower-epdu", "3", nil, "wrong model"},
		"another PDU": {
			"apc-rpdu",
			"3",
			map[string]string{"sysname": "pdu-b"},
			"Its sysName is \"pdu-a\", but the setting `sysname` is \"pdu-b\"",
		},
		"no such outlet": {"apc-rpdu", "3,24", nil, "no outlet 24. Its outlets are 1 to 8"},
		"no such outlet, v1": {
			"apc-rpdu",
			"3,24",
			map[string]string{"version": "1"},
			"no outlet 24. Its outlets are 1 to 8",
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := fencing.Off(t.Context(), newHost(openDevice(t, p, c.model, c.outlets, c.more)),
				generousTiming(testTimeout))
			if r.Outcome != fencing.Refused || !strings.Contains(r.Reason, c.want) || len(p.readState().Sets) > 0 {
				t.Errorf("%s: %s; written: %+v", r.Outcome, r.Reason, p.readState().Sets)
			}
		})
	}
	for name, extraSettings := range map[string]map[string]string{
		"wrong priv password": {"priv_password": "wrongpass123"},
		"wrong community":     {"version": "2c", "community": "guess"},
	} {
		t.Run(name, func(t *testing.T) { // Net-snmp does not respond at all to these errors.
			extraSettings["timeout"] = "200ms"
			timing := generousTiming(testTimeout)
			timing.ContactTimeout = 2 * time.Second
			r := fencing.Off(t.Context(), newHost(openDevice(t, p, "apc-rpdu", "3", extraSettings)), timing)
			if r.Outcome != fencing.Refused || len(p.readState().Sets) > 0 {
				t.Errorf("%s: %s; written: %+v", r.Outcome, r.Reason, p.readState().Sets)
			}
		})
	}
}

// TestCheckWarns checks that Check warns about an unencrypted community string, and writes nothing
// to the PDU.
func TestCheckWarns(t *testing.T) {
	p := startPDU(t, "apc-rpdu", 0)
	for version, warnings := range map[string]int{"1": 2, "2c": 2, "3": 1} {
		extraSettings := map[string]string{}
		if version != "3" {
			extraSettings["version"] = version
		}
		d := openDevice(t, p, "apc-rpdu", "3,5", extraSettings)
		r, err := d.Check(t.Context())
		if err = errors.Join(err, d.Close(t.Context())); err != nil || !r.Ready() || len(r.Warnings) != warnings {
			t.Errorf("version %s: %+v, %v", version, r, err)
		}
		if warnsOfPlaintext := strings.Contains(strings.Join(r.Warnings, " "), "unencrypted"); warnsOfPlaintext ==
			(version == "3") {
			t.Errorf("version %s: %v", version, r.Warnings)
		}
	}
	d := openDevice(t, p, "apc-rpdu", "3", map[string]string{"sysname": "pdu-a"})
	r, err := d.Check(t.Context())
	if err = errors.Join(err, d.Close(t.Context())); err != nil || len(r.Warnings) > 0 {
		t.Errorf("%+v, %v", r, err)
	}
	if sets := p.readState().Sets; len(sets) > 0 {
		t.Errorf("written: %+v", sets)
	}
}
