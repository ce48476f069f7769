//go:build integration

package security

import (
	"bytes"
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

func (r *callsFixture) dialPort(port string) net.Conn {
	conn := must.Get(net.Dial("tcp", r.addrOfPort(port)))(r.t)
	_ = conn.SetDeadline(time.Now().Add(lab.DefaultTimeout))
	return conn
}

// tlsConfigOf returns a TLS configuration that presents the named caller's certificate, if it has
// one, whichever CA the server asks for.
func (r *callsFixture) tlsConfigOf(callerName string) *tls.Config {
	return &tls.Config{
		InsecureSkipVerify: true,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			// The empty certificate is the fallback, and makes the client present none.
			certs := slices.Concat(r.callers[callerName].tls.Certificates, []tls.Certificate{{}})
			return &certs[0], nil
		},
	}
}

// qnetdProbes returns a probe for each message type of the qnetd protocol. A probe runs the
// handshake as far as the message needs it, and reports whether the message was accepted.
func (r *callsFixture) qnetdProbes() callProbes {
	ring := wire.RingID{NodeID: 1, Seq: 9}
	init := wire.Init{
		Messages:    wire.Types(),
		Options:     wire.Options(),
		NodeID:      1,
		Algorithm:   wire.AlgorithmLMS,
		HeartbeatMS: 60000,
		TieBreaker:  wire.TieBreaker{Mode: wire.TieLowest},
		Ring:        ring,
	}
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
	probes := callProbes{}
	for _, kind := range wire.Types() {
		probes[kind.String()] = func(callerName string) bool {
			conn := r.dialPort("5403")
			defer conn.Close()
			// A write error can be ignored, because a disconnected client also receives no reply.
			send := func(m wire.Message) { _, _ = conn.Write(must.Get(wire.Append(nil, m))(r.t)) }
			// receives reports whether a message of the wanted type arrives before any error.
			receives := func(want wire.Type) bool {
				for range 10 {
					frame, err := wire.NewReader(conn, wire.MaxMessage).Next()
					if err != nil || frame.Type == wire.TypeServerError || frame.Type == want {
						return frame.Type == want
					}
				}
				return false
			}
			send(wire.Preinit{Cluster: "payfiles"})
			if ok := receives(wire.TypePreinitReply); kind == wire.TypePreinit {
				return ok
			}
			send(wire.StartTLS{})
			secure := tls.Client(conn, r.tlsConfigOf(callerName))
			conn = secure
			if kind == wire.TypeStartTLS {
				return secure.Handshake() == nil
			}
			// Only the caller "node" can open a session. Other callers continue without one.
			if kind == wire.TypeInit || callerName == "node" {
				send(init)
				if !receives(wire.TypeInitReply) {
					return false
				}
			}
			if m := samples[kind]; m != nil {
				send(m)
			} else if kind != wire.TypeInit {
				_, _ = conn.Write([]byte{0, byte(kind), 0, 0, 0, 0})
			}
			if samples[kind] != nil && kind != wire.TypeVoteInfoReply {
				// The type of a reply is the type of its request plus one.
				return receives(kind + 1)
			}
			// The other messages get a reply only if they are refused, so an echo shows their
			// acceptance.
			send(wire.NewEchoRequest(1))
			return receives(wire.TypeEchoReply)
		}
	}
	return probes
}

const (
	dnsSecret = "c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0"
	dnsKeys   = `dns: {listen: "$IP:5300", transfer: {keys: [{name: secondary, secret: ` + dnsSecret + `}]},
  update: {keys: [{name: writer, zones: [a.test], secret: ` + dnsSecret +
		`}, {name: other-writer, zones: [b.test], secret: ` + dnsSecret + `}]}}`
)

// dnsProbes returns a probe for AXFR, IXFR and each DNS opcode. The name of the caller is the name
// of its TSIG key. TCP and UDP must agree, except that AXFR never works over UDP.
func (r *callsFixture) dnsProbes() callProbes {
	succeeds := func(m *dns.Msg, callerName, network string) bool {
		m = m.Copy()
		if callerName != "stranger" {
			m.SetTsig(callerName+".", dns.HmacSHA256, 300, time.Now().Unix())
		}
		reply, _, err := (&dns.Client{
			Net:        network,
			Timeout:    lab.DefaultTimeout,
			TsigSecret: map[string]string{callerName + ".": dnsSecret},
		}).Exchange(m, r.addrOfPort("5300"))
		if reply == nil {
			r.t.Fatal(err)
		}
		return reply.Rcode == dns.RcodeSuccess
	}
	messages := map[string]*dns.Msg{
		"AXFR": new(dns.Msg).SetAxfr("a.test."),
		"IXFR": new(dns.Msg).SetIxfr("a.test.", 0, "ns.b.test.", "admin.b.test."),
	}
	for opcode := range 16 { // The opcode field of the header has four bits.
		m := new(dns.Msg).SetQuestion("a.test.", dns.TypeSOA)
		m.Opcode = opcode
		if opcode == dns.OpcodeUpdate {
			m.Insert([]dns.RR{must.Get(dns.NewRR("new.a.test. 60 TXT test"))(r.t)})
		}
		name := dns.OpcodeToString[opcode]
		if name == "" {
			name = fmt.Sprint(opcode)
		}
		messages[name] = m
	}
	probes := callProbes{}
	for name, m := range messages {
		probes[name] = func(callerName string) bool {
			allowed := succeeds(m, callerName, "tcp")
			if succeeds(m, callerName, "udp") != (allowed && name != "AXFR") {
				r.t.Errorf("%s by %s: TCP returned allowed=%v, but UDP does not match", name, callerName, allowed)
			}
			return allowed
		}
	}
	return probes
}

// peerProbes returns a probe for each call on the port between witnesses. A probe greets as the
// witness w9, and makes the call with an empty request.
func (r *callsFixture) peerProbes() callProbes {
	const greeting = `{"v":2,"cluster":"lab","from":"w9","disk":"1"}`
	probes := callProbes{}
	for _, method := range append(consensus.RPCMethods(), "Raft", "any other") {
		probes[method] = func(callerName string) bool {
			conn := tls.Client(r.dialPort("7400"), r.tlsConfigOf(callerName))
			defer conn.Close()
			// isAccepted reads one frame, whose header ends with a 16-bit length, and reports
			// whether its body lacks the refusal text.
			isAccepted := func(headerSize int, refusal string) bool {
				length := make([]byte, headerSize)
				_, err := io.ReadFull(conn, length)
				body, _ := io.ReadAll(io.LimitReader(conn, int64(binary.BigEndian.Uint16(length[headerSize-2:]))))
				return err == nil && !bytes.Contains(body, []byte(refusal))
			}
			if method == "Raft" {
				fmt.Fprintf(conn, "R\x00%c%s", len(greeting), greeting)
				return isAccepted(3, `"refuse"`)
			}
			fmt.Fprintf(conn, "Q\x00%c%s", len(greeting), greeting)
			isAccepted(3, `"refuse"`) // Make the call even if the greeting was refused.
			fmt.Fprintf(conn, "\x00\x00\x00%c12345678%c\x00\x00\x01\x00%s", 13+len(method), len(method), method)
			return isAccepted(4, "does not support the internal call")
		}
	}
	return probes
}
