package fencing_test

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/agent"
	"github.com/quorate/quorate/fencing/ipmi"
	"github.com/quorate/quorate/fencing/pdu"
	"github.com/quorate/quorate/fencing/redfish"
	"github.com/quorate/quorate/fencing/relay"
	"github.com/quorate/quorate/test/must"
)

func TestCheckAddress(t *testing.T) {
	for text, ok := range map[string]bool{
		"https://10.0.9.1":                         true,
		"https://bmc1.example.org:443":             true,
		"10.0.9.1:161":                             true,
		"":                                         true,
		"https://127.0.0.1:8080":                   false,
		"https://127.8.8.8":                        false,
		"https://[::1]:8080/x":                     false,
		"https://[::ffff:127.0.0.1]":               false,
		"https://user:secret@localhost":            false,
		"https://x.localhost.":                     false,
		"0.0.0.0:623":                              false,
		"169.254.169.254":                          false,
		"https://[fe80::1%25eth0]":                 false,
		"https://[fd00:ec2::254]/latest/meta-data": false,
		"224.0.0.1:161":                            false,
		"https://metadata@169.254.169.254":         false,
	} {
		if err := fencing.CheckAddress(text); (err == nil) != ok ||
			err != nil && !errors.Is(err, fencing.ErrPermanent) {
			t.Errorf("%q: %v", text, err)
		}
	}
	addrs := must.Get(net.InterfaceAddrs())(t)
	for _, a := range addrs {
		if p, err := netip.ParsePrefix(a.String()); err == nil && fencing.CheckRemoteIP(p.Addr()) == nil {
			t.Errorf("a device may be at %s, which is this machine", a)
		}
	}
}

// No driver connects to a name that resolves to this machine at the moment of the connection.
// Nothing may arrive at the local ports.
func TestNoDriverConnectsToALocalName(t *testing.T) {
	l := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
	defer l.Close()
	came := make(chan string, 100)
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			came <- "TCP"
			_ = c.Close()
		}
	}()
	u := must.Get(net.ListenPacket("udp", "127.0.0.1:0"))(t)
	defer u.Close()
	go func() {
		buf := make([]byte, 2000)
		for {
			if _, _, err := u.ReadFrom(buf); err != nil {
				return
			}
			came <- "UDP"
		}
	}()
	_, tcp, _ := net.SplitHostPort(l.Addr().String())
	_, udp, _ := net.SplitHostPort(u.LocalAddr().String())
	pin := strings.Repeat("ab", 32)
	agents := t.TempDir() // The test brings its own fence agent, so that none has to be installed.
	must.NoError(t,
		os.WriteFile(filepath.Join(agents, "fence_ipmilan"), []byte("#!/bin/sh\n: >"+agents+"/ran\n"), 0o700))
	for name, open := range map[string]func() (fencing.Device, error){
		"redfish": func() (fencing.Device, error) {
			return redfish.Open(map[string]string{
				"url":         "https://localhost:" + tcp,
				"user":        "a",
				"password":    "b",
				"cert_sha256": pin,
			})
		},
		"relay": func() (fencing.Device, error) {
			return relay.Open(map[string]string{
				"url":         "https://localhost:" + tcp,
				"model":       "shelly-gen2",
				"output":      "0",
				"identity":    "x",
				"password":    "b",
				"cert_sha256": pin,
			})
		},
		"ipmi": func() (fencing.Device, error) {
			return ipmi.Open(map[string]string{"address": "localhost:" + udp, "user": "a", "password": "b"})
		},
		"pdu": func() (fencing.Device, error) {
			return pdu.Open(map[string]string{
				"address":   "localhost:" + udp,
				"model":     "apc-rpdu2",
				"outlets":   "1",
				"version":   "2c",
				"community": "x",
			})
		},
		"agent": func() (fencing.Device, error) {
			return agent.New(agent.Config{
				Agent:   "fence_ipmilan",
				Options: map[string]string{"ip": "localhost"},
				Dir:     agents,
			})
		},
	} {
		dev, err := open()
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		ctx, cancel := context.WithTimeout(fencing.WithRemoteOnly(t.Context()), 10*time.Second)
		_, readErr := dev.Read(ctx)
		offErr := dev.Off(ctx)
		_ = dev.Close(ctx)
		cancel()
		for _, err := range []error{readErr, offErr} {
			if err == nil || !strings.Contains(err.Error(), "allow_local") {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
	select {
	case what := <-came:
		t.Errorf("something arrived over %s", what)
	default:
	}
	if _, err := os.Stat(filepath.Join(agents, "ran")); err == nil {
		t.Error("the agent was run")
	}
}

// Health checks may connect to this machine, but never to a cloud metadata service.
func TestChecksReadNoSecrets(t *testing.T) {
	for address, ok := range map[string]bool{
		"127.0.0.1:80": true, "10.0.0.1:80": true, "169.254.169.254:80": false, "[::ffff:169.254.169.254]:80": false,
		"[fd00:ec2::254]:80": false, "[fe80::1%eth0]:80": false, "100.100.100.200:80": false,
	} {
		if err := fencing.DenyMetadataAddresses(t.Context(), "tcp", address, nil); (err == nil) != ok {
			t.Errorf("%s: %v", address, err)
		}
	}
}
