//go:build integration

package image

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/quorate/quorate/image"
	qnetd "github.com/quorate/quorate/internal/qnetd/wire"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/qdevice"
	"github.com/quorate/quorate/test/qnetdca"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/agent/qdevice/client"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/health"
)

// rack is a network of virtual machines, with an additional host from which the test acts as the
// operator.
type rack struct {
	t            *testing.T
	lab          *lab.Lab
	operatorHost *lab.Host
	clientDir    string // clientDir holds the operator's certificate and client.yaml.
	clientTLS    *tls.Config
}

func newRack(t *testing.T) *rack {
	t.Helper()
	opts := lab.Options{LogDir: t.TempDir(), Logger: slog.New(slog.NewTextHandler(io.Discard, nil))}
	l := must.Get(lab.New(t.Context(), opts))(t)
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if err := l.Cleanup(ctx); err != nil {
			t.Error(err)
		}
	})
	desk := must.Get(l.NewHost(t.Context(), "desk", "10.0.2.100"))(t)
	return &rack{t: t, lab: l, operatorHost: desk}
}

// startMachine boots the machine with the given number, which is expected at the address
// 10.0.2.1<number>. Machine 3 also gets a rawLink, over which the test can send its own Ethernet
// frames.
func (r *rack) startMachine(number int, disk string, options ...string) *vm {
	r.t.Helper()
	name := fmt.Sprint("w", number)
	plug := must.Get(r.lab.AddTap(r.t.Context(), name))(r.t)
	defer plug.Close()
	m := &vm{
		t:            r.t,
		address:      fmt.Sprint("10.0.2.1", number),
		dialOverride: r.operatorHost.DialContext,
		tapFiles:     []*os.File{plug},
	}
	options = append(options, netdevOptions("lab", "tap,fd=3")...)
	if number == 3 {
		var ends string
		m.link, ends = newRawLink(r.t)
		options = append(options, netdevOptions("wire", "socket,"+ends)...)
	}
	m.bootFromDisk(disk, machineMAC(number), options)
	return m
}

// machineMAC returns the MAC address of the machine with the given number. Machine 3 has guestMAC,
// to which a rawLink sends its frames.
func machineMAC(number int) net.HardwareAddr {
	mac := append(net.HardwareAddr{}, guestMAC...)
	mac[4] += byte(3 - number)
	return mac
}

// runCtlJSON runs witnessctl on the operator's host, and decodes its JSON output into out.
func (r *rack) runCtlJSON(out any, args ...string) error {
	text, err := r.operatorHost.Exec(r.t.Context(), lab.Command{
		Argv: append([]string{buildWitnessctl(r.t), "-o", "json"}, args...),
		Env:  []string{"QUORATE_CONFIG=" + filepath.Join(r.clientDir, "client.yaml")},
	})
	if err != nil {
		return err
	}
	return json.Unmarshal([]byte(text), out)
}

// waitForAllVoters waits until each machine reports that all the given machines are alive and vote.
func (r *rack) waitForAllVoters(machines ...*vm) {
	r.t.Helper()
	for _, m := range machines {
		mustPoll(r.t, 2*bootTimeout, "a full quorum at "+m.address, func(ctx context.Context) error {
			raw, err := m.callAPI(ctx, r.clientTLS, "GET", "/v1/status", "")
			var s adminapi.StatusBody
			if err = errors.Join(err, json.Unmarshal([]byte(raw), &s)); err != nil {
				return err
			}
			if s.WitnessHealth.Status != health.Protected || len(s.Witnesses) != len(machines) {
				return fmt.Errorf("%s: %+v", s.WitnessHealth.Reason, s.Witnesses)
			}
			return nil
		})
	}
}

const rackConfig = `sites: [{name: s}]
hosts: [{name: h1, site: s, addresses: [192.0.2.1]}, {name: h2, site: s, addresses: [192.0.2.2]}]
clusters:
- {name: files, kind: corosync, members: [{name: n1, host: h1, node_id: 1}, {name: n2, host: h2, node_id: 2}]}
zones:
- {name: box.test, ns: [{name: ns, address: 10.0.2.11}], records: "www A 192.0.2.7\n"}
`

// applyConfig applies rackConfig through the API of m, and retries for up to a minute.
func (r *rack) applyConfig(m *vm) {
	r.t.Helper()
	mustPoll(r.t, time.Minute, "the configuration", func(ctx context.Context) error {
		_, err := m.callAPI(ctx, r.clientTLS, "PUT", "/v1/config?by=test", rackConfig)
		return err
	})
}

// startCorosyncNodes simulates the quorum device clients of two corosync nodes, which connect to
// the second and the third machine. It waits until both have the quorum vote.
func (r *rack) startCorosyncNodes(ca *qnetdca.CA, machines []*vm) []*qdevice.Device {
	r.t.Helper()
	cert := must.Get(tls.X509KeyPair(ca.KeyPair(r.t, "files")))(r.t)
	roots := x509.NewCertPool()
	roots.AddCert(ca.Cert)
	var out []*qdevice.Device
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 2)
	for i := range 2 {
		d := qdevice.New("files", uint32(i+1), []uint32{1, 2}, machines[1+i].address+":5403")
		d.Dial, d.TLS = r.operatorHost.DialTCP, client.TLSConfig(roots, cert, func(s string) { r.t.Error(s) })
		go func() { ended <- d.Run(ctx) }()
		out = append(out, d)
	}
	r.t.Cleanup(func() {
		cancel()
		if err := errors.Join(<-ended, <-ended); err != nil {
			r.t.Error(err)
		}
	})
	mustPoll(r.t, 2*time.Minute, "the votes of corosync", func(context.Context) error {
		if a, b := out[0].CurrentVote(), out[1].CurrentVote(); a.Vote != qnetd.ACK || b.Vote != qnetd.ACK {
			return fmt.Errorf("%+v, %+v", a, b)
		}
		return nil
	})
	return out
}

// newDNSQuery returns a query for the A record that rackConfig defines.
func newDNSQuery() *dns.Msg { return new(dns.Msg).SetQuestion("www.box.test.", dns.TypeA) }

// checkServes verifies that a machine responds to DNS queries over UDP and TCP, and accepts a write
// to its etcd API.
func (r *rack) checkServes(m *vm) {
	r.t.Helper()
	q := newDNSQuery()
	for _, network := range []string{"udp", "tcp"} {
		mustPoll(r.t, time.Minute, network+" DNS of "+m.address, func(ctx context.Context) error {
			conn, err := m.dial(ctx, network, m.address+":53")
			if err != nil {
				return err
			}
			defer conn.Close()
			a, _, err := (&dns.Client{Net: network}).ExchangeWithConnContext(ctx, q, &dns.Conn{Conn: conn})
			if err == nil && (len(a.Answer) != 1 || !strings.HasSuffix(a.Answer[0].String(), "192.0.2.7")) {
				err = fmt.Errorf("%v", a)
			}
			return err
		})
	}
	r.checkEtcdWrite([]*vm{m}, "at "+m.address)
}

// checkEtcdWrite writes a key through the etcd API of the first machine, and reads it back from
// every machine.
func (r *rack) checkEtcdWrite(machines []*vm, value string) {
	r.t.Helper()
	for i, m := range machines {
		mustPoll(r.t, bootTimeout, "the etcd API of "+m.address, func(ctx context.Context) error {
			c, err := clientv3.New(clientv3.Config{
				Endpoints:   []string{"https://" + m.address + ":2379"},
				TLS:         r.clientTLS,
				Context:     ctx,
				DialTimeout: 20 * time.Second,
				DialOptions: []grpc.DialOption{grpc.WithContextDialer(r.operatorHost.DialTCP)},
			})
			if err != nil {
				return err
			}
			defer c.Close()
			ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
			defer cancel()
			if i == 0 {
				if _, err := c.Put(ctx, "/service/demo/key", value); err != nil {
					return err
				}
			}
			got, err := c.Get(ctx, "/service/demo/key")
			if err == nil && (len(got.Kvs) != 1 || string(got.Kvs[0].Value) != value) {
				err = fmt.Errorf("got %v, not %q", got.Kvs, value)
			}
			return err
		})
	}
}

// firstWitnessFiles returns the boot partition files with which w1 creates the cluster. It also
// makes the rack use the admin certificate of that cluster.
func (r *rack) firstWitnessFiles() []image.File {
	files, client := initWitnessFiles(r.t, "w1", "10.0.2.11")
	r.clientDir, r.clientTLS = client, loadAdminTLS(r.t, client)
	return append(files, rackSettingsFile(1, ""))
}

// createJoinToken returns a token with which the named witness can join the cluster.
func (r *rack) createJoinToken(name string) string {
	var answer api.InviteResult
	r.waitFor("an invitation", func(context.Context) error { return r.runCtlJSON(&answer, "witness", "invite", name) })
	return answer.Token
}
