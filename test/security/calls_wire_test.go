//go:build integration

package security

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/miekg/dns"

	"github.com/quorate/quorate/internal/qnetd/wire"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/consensus"
)

func (r *callsRig) dial(port string) net.Conn {
	conn := must.Get(net.Dial("tcp", r.port(port)))(r.t)
	_ = conn.SetDeadline(time.Now().Add(lab.DefaultTimeout))
	return conn
}

// shows is TLS in which somebody shows their certificate, whichever the server asks for.
func (r *callsRig) shows(who string) *tls.Config {
	return &tls.Config{InsecureSkipVerify: true, GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		return &slices.Concat(r.who[who].tls.Certificates, []tls.Certificate{{}})[0], nil
	}}
}

func (r *callsRig) qnetdDoor() door {
	ring := wire.RingID{NodeID: 1, Seq: 9}
	init := wire.Init{Messages: wire.Types(), Options: wire.Options(), NodeID: 1, Algorithm: wire.AlgorithmLMS, HeartbeatMS: 60000, TieBreaker: wire.TieBreaker{Mode: wire.TieLowest}, Ring: ring}
	samples := map[wire.Type]wire.Message{}
	for _, m := range []wire.Message{
		wire.SetOption{},
		wire.NewEchoRequest(1),
		wire.AskForVote{},
		wire.VoteInfoReply{},
		wire.HeuristicsChange{Heuristics: wire.HeuristicsPass},
		wire.NodeList{List: wire.ListInitialConfig, Nodes: []wire.NodeInfo{{NodeID: 1}, {NodeID: 2}}},
	} {
		samples[m.Type()] = m
	}
	d := door{}
	for _, kind := range wire.Types() {
		d[kind.String()] = func(who string) bool {
			conn := r.dial("5403")
			defer conn.Close()
			say := func(m wire.Message) { _, _ = conn.Write(must.Get(wire.Append(nil, m))(r.t)) } // who is cut off hears nothing
			hears := func(want wire.Type) bool {
				for range 10 {
					f, err := wire.NewReader(conn, wire.MaxMessage).Next()
					if err != nil || f.Type == wire.TypeServerError || f.Type == want {
						return f.Type == want
					}
				}
				return false
			}
			say(wire.Preinit{Cluster: "payfiles"})
			if ok := hears(wire.TypePreinitReply); kind == wire.TypePreinit {
				return ok
			}
			say(wire.StartTLS{})
			secure := tls.Client(conn, r.shows(who))
			if conn = secure; kind == wire.TypeStartTLS {
				return secure.Handshake() == nil
			}
			if kind == wire.TypeInit || who == "node" { // others go on without a session
				if say(init); !hears(wire.TypeInitReply) {
					return false
				}
			}
			if m := samples[kind]; m != nil {
				say(m)
			} else if kind != wire.TypeInit {
				_, _ = conn.Write([]byte{0, byte(kind), 0, 0, 0, 0})
			}
			if samples[kind] != nil && kind != wire.TypeVoteInfoReply {
				return hears(kind + 1)
			}
			say(wire.NewEchoRequest(1)) // the others have no answer but a refusal
			return hears(wire.TypeEchoReply)
		}
	}
	return d
}

const (
	dnsSecret = "c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0"
	dnsKeys   = `dns: {listen: "$IP:5300", transfer: {keys: [{name: secondary, secret: ` + dnsSecret + `}]},
  update: {keys: [{name: writer, zones: [a.test], secret: ` + dnsSecret + `}, {name: other-writer, zones: [b.test], secret: ` + dnsSecret + `}]}}`
)

func (r *callsRig) dnsDoor() door {
	ask := func(m *dns.Msg, who, via string) bool {
		if m = m.Copy(); who != "stranger" {
			m.SetTsig(who+".", dns.HmacSHA256, 300, time.Now().Unix())
		}
		reply, _, err := (&dns.Client{Net: via, Timeout: lab.DefaultTimeout, TsigSecret: map[string]string{who + ".": dnsSecret}}).Exchange(m, r.port("5300"))
		if reply == nil {
			r.t.Fatal(err)
		}
		return reply.Rcode == dns.RcodeSuccess
	}
	messages := map[string]*dns.Msg{"AXFR": new(dns.Msg).SetAxfr("a.test."), "IXFR": new(dns.Msg).SetIxfr("a.test.", 0, "ns.b.test.", "admin.b.test.")}
	for opcode := range 16 { // all that a header can say
		m := new(dns.Msg).SetQuestion("a.test.", dns.TypeSOA)
		if m.Opcode = opcode; opcode == dns.OpcodeUpdate {
			m.Insert([]dns.RR{must.Get(dns.NewRR("new.a.test. 60 TXT test"))(r.t)})
		}
		messages[cmp.Or(dns.OpcodeToString[opcode], fmt.Sprint(opcode))] = m
	}
	d := door{}
	for name, m := range messages {
		d[name] = func(who string) bool {
			allowed := ask(m, who, "tcp")
			if ask(m, who, "udp") != (allowed && name != "AXFR") {
				r.t.Errorf("%s by %s: TCP says %v, UDP does not", name, who, allowed)
			}
			return allowed
		}
	}
	return d
}

// peerDoor greets as the witness w9, and makes each call with an empty request.
func (r *callsRig) peerDoor() door {
	const greeting = `{"v":1,"cluster":"lab","from":"w9","disk":"1"}`
	d := door{}
	for _, method := range append(consensus.RPCMethods(), "Raft", "any other") {
		d[method] = func(who string) bool {
			conn := tls.Client(r.dial("7400"), r.shows(who))
			defer conn.Close()
			answered := func(head int, refusal string) bool {
				length := make([]byte, head)
				_, err := io.ReadFull(conn, length)
				body, _ := io.ReadAll(io.LimitReader(conn, int64(binary.BigEndian.Uint16(length[head-2:]))))
				return err == nil && !bytes.Contains(body, []byte(refusal))
			}
			if method == "Raft" {
				fmt.Fprintf(conn, "R\x00%c%s", len(greeting), greeting)
				return answered(3, `"refuse"`)
			}
			fmt.Fprintf(conn, "Q\x00%c%s", len(greeting), greeting)
			answered(3, `"refuse"`) // who is refused tries all the same
			fmt.Fprintf(conn, "\x00\x00\x00%c12345678%c\x00\x00\x01\x00%s", 13+len(method), len(method), method)
			return answered(4, "unknown internal call")
		}
	}
	return d
}
