package pdu

import (
	"context"
	"errors"
	"maps"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/fencetest"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/ports"
)

func TestOpenReportsEveryError(t *testing.T) {
	fencetest.ExpectInvalidSettings(t, Open, map[string]string{
		"address":       "https://pdu/",
		"model":         "apc-rpdu3",
		"outlets":       "",
		"version":       "3",
		"community":     fencetest.PasswordPrefix,
		"auth_protocol": "MD5",
		"auth_password": fencetest.PasswordPrefix,
		"priv_protocol": "DES",
		"timeout":       "soon",
		"call_timeout":  "-1s",
		"off_value":     "many",
		"colour":        "blue",
	}, "",
		"address:", "model:", "outlets:", "`community` applies only",
		"user:", "auth_protocol:", "auth_password:", "priv_protocol:",
		"priv_password:", "timeout:", "call_timeout:", "off_value:", "only with `model: custom`",
		"colour: no such setting",
	)
}

// minimalSettings returns the required settings of a device, with the overrides applied.
func minimalSettings(overrides map[string]string) map[string]string {
	s := map[string]string{
		"address":       "pdu-a",
		"model":         "apc-rpdu",
		"outlets":       "3, 5",
		"user":          "fence",
		"auth_password": "authpass123",
		"priv_password": "privpass123",
	}
	maps.Copy(s, overrides)
	return s
}

func TestOpenAccepts(t *testing.T) {
	for name, overrides := range map[string]map[string]string{
		"minimal":   {},
		"port":      {"address": "10.0.0.1:1161"},
		"IPv6":      {"address": "[2001:db8::1]:161"},
		"bare IPv6": {"address": "2001:db8::1"},
		"SHA-2":     {"auth_protocol": "SHA-512", "priv_protocol": "AES-256"},
		"Reeder":    {"auth_protocol": "SHA-256", "priv_protocol": "AES-256-C", "context": "bank1"},
		"pinned":    {"sysname": "pdu-a", "name": "feed A", "timeout": "500ms", "call_timeout": "3s"},
	} {
		if d, err := Open(minimalSettings(overrides)); err != nil || d.Name() == "" {
			t.Errorf("%s: %v", name, err)
		}
	}
	d, err := Open(minimalSettings(nil))
	if err != nil || d.Name() != "pdu-a outlet 3, 5" {
		t.Errorf("%v, %v", d, err)
	}
	clear := map[string]string{
		"address":   "pdu-a",
		"model":     "apc-rpdu",
		"outlets":   "3",
		"version":   "2c",
		"community": "private",
	}
	fencetest.Open(t, Open, clear)
}

func TestOpenRefuses(t *testing.T) {
	for want, overrides := range map[string]map[string]string{
		"listed twice":                 {"outlets": "3,3"},
		"but the limit is":             {"outlets": "1,2,3,4,5,6,7,8,9"},
		"not of the form":              {"outlets": "1.3"},
		"apply only to SNMP version 3": {"version": "1", "community": "private"},
		"requires the write community": {"version": "2c"},
		"must be 3, 2c or 1":           {"version": "4"},
		"not of the form host[:port]":  {"address": "pdu-a:none"},
		"Use one of AES, AES-192":      {"priv_protocol": "AES-512"},
		"Use `model: apc-rpdu` instead": {
			"model":     "custom",
			"object_id": "318.1.3.4.5",
			"off_oid":   ".1.3.6.1.4.1.318.1.1.12.3.3.1.1.4",
			"off_value": "5",
		},
		"status_on: this setting is required": {
			"model":      "custom",
			"object_id":  ".1.3.6.1.4.1.28507.58",
			"off_oid":    ".1.3.6.1.4.1.28507.58.1.3.1.2.1.3",
			"status_oid": ".1.3.6.1.4.1.28507.58.1.3.1.2.1.3",
			"off_value":  "0",
			"on_value":   "1",
			"status_off": "0",
		},
		"must differ, but both are": {"model": "custom", "status_off": "1", "status_on": "1"},
		"is not an OID":             {"model": "custom", "off_oid": "sysName.0"},
	} {
		fencetest.ExpectInvalidSettings(t, Open, minimalSettings(overrides), "", want)
	}
}

// TestCustomModel checks the custom model for a GUDE Expert Power Control 8226
// (GUDEADS-EPC8226-MIB), which needed one before it had a built-in model.
func TestCustomModel(t *testing.T) {
	column := ".1.3.6.1.4.1.28507.58.1.3.1.2.1.3"
	d := fencetest.Open(t, Open, minimalSettings(map[string]string{
		"model": "custom", "object_id": ".1.3.6.1.4.1.28507.58", "off_oid": column, "status_oid": column,
		"off_value": "0", "on_value": "1", "status_off": "0", "status_on": "1",
	}))
	m, o := d.(*Device).variants[0], d.(*Device).outlets[1]
	off := m.expandOID(m.off.oid, o)
	on := m.expandOID(m.on.oid, o)
	status := m.expandOID(m.status, o)
	if off != column+".5" || on != off || status != off {
		t.Errorf("off %s, on %s, status %s", off, on, status)
	}
	if m.off.value != 0 || m.on.value != 1 {
		t.Errorf("want the value 0 for off and 1 for on: %+v", m)
	}
	if m.matchScore(".1.3.6.1.4.1.28507.58") == 0 || m.matchScore(".1.3.6.1.4.1.28507.5") != 0 {
		t.Errorf("the model matches the wrong object IDs: %+v", m)
	}
}

// listenSilently returns a UDP socket that never responds.
func listenSilently(t *testing.T) net.PacketConn {
	t.Helper()
	l := must.Get(net.ListenPacket("udp", "127.0.0.1:0"))(t)
	t.Cleanup(func() { _ = l.Close() })
	return l
}

// TestCancelEndsACall checks that canceling the context ends a call, although gosnmp honors only
// deadlines. A fencing level in which another device has failed must not wait for an unresponsive
// PDU.
func TestCancelEndsACall(t *testing.T) {
	for _, version := range []map[string]string{
		{}, {"version": "2c", "community": "private", "user": "", "auth_password": "", "priv_password": ""},
	} {
		settings := minimalSettings(version)
		pdu := listenSilently(t)
		settings["address"], settings["timeout"], settings["call_timeout"] = pdu.LocalAddr().String(), "1h", "1h"
		d := fencetest.Open(t, Open, settings)
		stopped := errors.New("another device failed")
		ctx, cancel := context.WithCancelCause(t.Context())
		done := make(chan error, 1)
		go func() {
			_, err := d.Read(ctx)
			done <- err
		}()
		_, _, err := pdu.ReadFrom(make([]byte, 2048)) // Wait until the request has been sent.
		must.NoError(t, err)
		cancel(stopped)
		if err := <-done; !errors.Is(err, stopped) { // If the call never returns, the test times out.
			t.Errorf("%v", err)
		}
		must.NoError(t, d.Close(t.Context()))
	}
}

// TestUnresponsivePDU checks that the outcome for an unresponsive PDU is Refused rather than
// Unknown, because no command was sent.
func TestUnresponsivePDU(t *testing.T) {
	settings := minimalSettings(nil)
	settings["address"], settings["timeout"] = listenSilently(t).LocalAddr().String(), "20ms"
	d := fencetest.Open(t, Open, settings)
	fencetest.ExpectOutcome(t, fencing.Timing{ContactTimeout: 200 * time.Millisecond}, fencing.Refused,
		"did not respond", d)
}

func TestClosedSNMPPort(t *testing.T) {
	address := ports.Addr(t)
	d := fencetest.Open(t, Open, minimalSettings(map[string]string{"address": address}))
	defer d.Close(t.Context())
	if _, err := d.Read(t.Context()); err == nil || !strings.Contains(err.Error(), "the SNMP port is closed") {
		t.Errorf("%v", err)
	}
}
