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

// rack is a network of machines, with a host beside them from which the test looks.
type rack struct {
	t      *testing.T
	lab    *lab.Lab
	desk   *lab.Host
	client string // folder of the operator's certificate
	who    *tls.Config
}

func newRack(t *testing.T) *rack {
	t.Helper()
	l := must.Get(lab.New(t.Context(), lab.Options{LogDir: t.TempDir(), Logger: slog.New(slog.NewTextHandler(io.Discard, nil))}))(t)
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if err := l.Cleanup(ctx); err != nil {
			t.Error(err)
		}
	})
	desk := must.Get(l.NewHost(t.Context(), "desk", "10.0.2.100"))(t)
	return &rack{t: t, lab: l, desk: desk}
}

// start starts a machine in the network. The one with the number 3 also has a wire for
// frames of the test's own.
func (r *rack) start(number int, disk string, options ...string) *vm {
	r.t.Helper()
	name := fmt.Sprint("w", number)
	plug := must.Get(r.lab.AddTap(r.t.Context(), name))(r.t)
	defer plug.Close()
	m := &vm{t: r.t, address: fmt.Sprint("10.0.2.1", number), reach: r.desk.DialContext, plugs: []*os.File{plug}}
	options = append(options, cable("lab", "tap,fd=3")...)
	if number == 3 {
		var ends string
		m.wire, ends = newWire(r.t)
		options = append(options, cable("wire", "socket,"+ends)...)
	}
	m.run(disk, card(number), options)
	return m
}

// card is the MAC address of a machine.
func card(number int) net.HardwareAddr {
	mac := append(net.HardwareAddr{}, guestMAC...)
	mac[4] += byte(3 - number)
	return mac
}

// ctl runs witnessctl on the desk.
func (r *rack) ctl(out any, args ...string) error {
	text, err := r.desk.Exec(r.t.Context(), lab.Command{
		Argv: append([]string{ctl(r.t), "-o", "json"}, args...), Env: []string{"QUORATE_CONFIG=" + filepath.Join(r.client, "client.yaml")},
	})
	if err != nil {
		return err
	}
	return json.Unmarshal([]byte(text), out)
}

// votes waits until every machine says that all of them are alive and vote.
func (r *rack) votes(machines ...*vm) {
	r.t.Helper()
	for _, m := range machines {
		until(r.t, 2*bootBound, "a full quorum at "+m.address, func(ctx context.Context) error {
			raw, err := m.ask(ctx, r.who, "GET", "/v1/status", "")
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

const declared = `sites: [{name: s}]
hosts: [{name: h1, site: s, addresses: [192.0.2.1]}, {name: h2, site: s, addresses: [192.0.2.2]}]
clusters:
- {name: files, kind: corosync, members: [{name: n1, host: h1, node_id: 1}, {name: n2, host: h2, node_id: 2}]}
zones:
- {name: box.test, ns: [{name: ns, address: 10.0.2.11}], records: "www A 192.0.2.7\n"}
`

func (r *rack) declare(m *vm) {
	r.t.Helper()
	until(r.t, time.Minute, "the configuration", func(ctx context.Context) error {
		_, err := m.ask(ctx, r.who, "PUT", "/v1/config?by=test", declared)
		return err
	})
}

// nodes are two of corosync, each with a witness of its own, and waits for their votes.
func (r *rack) nodes(ca *qnetdca.CA, machines []*vm) []*qdevice.Device {
	r.t.Helper()
	cert := must.Get(tls.X509KeyPair(ca.KeyPair(r.t, "files")))(r.t)
	roots := x509.NewCertPool()
	roots.AddCert(ca.Cert)
	var out []*qdevice.Device
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 2)
	for i := range 2 {
		d := qdevice.New("files", uint32(i+1), []uint32{1, 2}, machines[1+i].address+":5403")
		d.Dial, d.TLS = r.desk.DialTCP, client.TLSConfig(roots, cert, func(s string) { r.t.Error(s) })
		go func() { ended <- d.Run(ctx) }()
		out = append(out, d)
	}
	r.t.Cleanup(func() {
		cancel()
		if err := errors.Join(<-ended, <-ended); err != nil {
			r.t.Error(err)
		}
	})
	until(r.t, 2*time.Minute, "the votes of corosync", func(context.Context) error {
		if a, b := out[0].CurrentVote(), out[1].CurrentVote(); a.Vote != qnetd.ACK || b.Vote != qnetd.ACK {
			return fmt.Errorf("%+v, %+v", a, b)
		}
		return nil
	})
	return out
}

// address asks for the one that is declared.
func address() *dns.Msg { return new(dns.Msg).SetQuestion("www.box.test.", dns.TypeA) }

// serves asks a machine for a name, by UDP and by TCP, and for a key.
func (r *rack) serves(m *vm) {
	r.t.Helper()
	q := address()
	for _, network := range []string{"udp", "tcp"} {
		until(r.t, time.Minute, network+" DNS of "+m.address, func(ctx context.Context) error {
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
	r.writes([]*vm{m}, "at "+m.address)
}

// writes puts a key into the etcd API of the first machine and reads it from all.
func (r *rack) writes(machines []*vm, value string) {
	r.t.Helper()
	for i, m := range machines {
		until(r.t, bootBound, "the etcd API of "+m.address, func(ctx context.Context) error {
			c, err := clientv3.New(clientv3.Config{
				Endpoints: []string{"https://" + m.address + ":2379"}, TLS: r.who, Context: ctx, DialTimeout: 20 * time.Second,
				DialOptions: []grpc.DialOption{grpc.WithContextDialer(r.desk.DialTCP)},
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

// founding returns the files with which w1 founds the cluster, whose operator the desk is from then on.
func (r *rack) founding() []image.File {
	files, client := owned(r.t, "w1", "10.0.2.11")
	r.client, r.who = client, identity(r.t, client)
	return append(files, settingsAt(1, ""))
}

// invite returns a token for a new witness.
func (r *rack) invite(name string) string {
	var answer api.InviteResponse
	r.until("an invitation", func(context.Context) error { return r.ctl(&answer, "witness", "invite", name) })
	return answer.Token
}
