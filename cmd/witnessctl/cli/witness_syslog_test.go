package cli

import (
	"bufio"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http/httptest"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/image/settings"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/ports"
)

// fakeKmsg simulates /dev/kmsg. Each read returns the next element, which is a record or an error.
type fakeKmsg []any

func (k *fakeKmsg) Read(b []byte) (int, error) {
	if len(*k) == 0 {
		return 0, io.EOF
	}
	next := (*k)[0]
	*k = (*k)[1:]
	if err, ok := next.(error); ok {
		return 0, err
	}
	return copy(b, next.(string)), nil
}

// newSampleKmsg returns three records, with a gap in the sequence numbers before the last one.
func newSampleKmsg() *fakeKmsg {
	return &fakeKmsg{
		"6,10,1000000,-;usb 1-1: new device\n SUBSYSTEM=usb\n",
		"12,11,2000000,-;quorate: time=x level=ERROR msg=\"a disk\"\n",
		syscall.EPIPE,
		"12,15,3000000,-;quorate: the clock is right\n",
	}
}

var wantSyslogMessages = []string{
	`<6>1 TIME box kernel - - - usb 1-1: new device`,
	`<27>1 TIME box quorate - - - time=x level=ERROR msg="a disk"`,
	`<4>1 TIME box kernel - - - 3 log lines were lost, because the syslog server did not accept them in time`,
	`<30>1 TIME box quorate - - - the clock is right`,
}

var timestampPattern = regexp.MustCompile(`1 \d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6}Z `)

func newTestForwarder(t *testing.T, to string) *logForwarder {
	t.Helper()
	c := must.Get(settings.ParseSyslogServer(to))(t)
	return &logForwarder{
		server: c,
		host:   "box",
		uptime: func() time.Duration { return time.Hour },
		log:    slog.New(slog.DiscardHandler),
	}
}

// TestNoTokenInSyslog checks that a join token on the kernel command line, which the kernel logs,
// is masked.
func TestNoTokenInSyslog(t *testing.T) {
	got := newTestForwarder(t, "udp 127.0.0.1").formatMessage(&kmsgRecord{
		priority: 5,
		text:     "Command line: quorate.join=qj1.kWbZ_9-x quorate.name=w2",
	})
	if !strings.HasSuffix(got, "Command line: quorate.join=qj1.… quorate.name=w2") {
		t.Error(got)
	}
}

// expectSyslogMessages reads length-prefixed syslog messages from conn, and compares them with
// wantSyslogMessages.
func expectSyslogMessages(t *testing.T, conn net.Conn) {
	t.Helper()
	in := bufio.NewReader(conn)
	for _, want := range wantSyslogMessages {
		var n int
		if _, err := fmt.Fscanf(in, "%d ", &n); err != nil {
			t.Fatalf("before %q: %v", want, err)
		}
		msg := make([]byte, n)
		must.Get(io.ReadFull(in, msg))(t)
		if got := timestampPattern.ReplaceAllString(string(msg), "1 TIME "); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

// TestConsoleLog checks that no record is lost if the syslog server starts late.
func TestConsoleLog(t *testing.T) {
	at := ports.Addr(t)
	done := make(chan error, 1)
	go func() { done <- newTestForwarder(t, "tcp "+at).run(t.Context(), newSampleKmsg()) }()
	l := must.Get(net.Listen("tcp", at))(t)
	defer l.Close()
	conn := must.Get(l.Accept())(t)
	defer conn.Close()
	expectSyslogMessages(t, conn)
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// TestConsoleLogStopsOnCancel checks that the forwarder stops when it is canceled while it waits
// for a record.
func TestConsoleLogStopsOnCancel(t *testing.T) {
	quiet, last := io.Pipe()
	defer last.Close()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := newTestForwarder(t, "udp 127.0.0.1:9").run(ctx, quiet); err != nil {
		t.Error(err)
	}
}

func TestConsoleLogUDP(t *testing.T) {
	c := must.Get(net.ListenPacket("udp", "127.0.0.1:0"))(t)
	defer c.Close()
	must.NoError(t, newTestForwarder(t, "udp "+c.LocalAddr().String()).run(t.Context(), newSampleKmsg()))
	buf := make([]byte, 2048)
	for _, want := range wantSyslogMessages {
		n, _, err := c.ReadFrom(buf)
		if got := timestampPattern.ReplaceAllString(string(buf[:n]), "1 TIME "); err != nil || got != want {
			t.Errorf("got  %s, %v\nwant %s", got, err, want)
		}
	}
}

// TestConsoleLogTLS checks that a server whose certificate does not match the fingerprint receives
// nothing.
func TestConsoleLogTLS(t *testing.T) {
	web := httptest.NewUnstartedServer(nil) // The server is started only to get a certificate.
	web.StartTLS()
	cert := web.TLS.Certificates[0]
	web.Close()
	l := must.Get(tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{cert}}))(t)
	defer l.Close()
	sum := fmt.Sprintf("%x", sha256.Sum256(cert.Certificate[0]))
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		_ = newTestForwarder(t, "tls "+l.Addr().String()+" "+strings.Repeat("00", 32)).run(ctx, newSampleKmsg())
	}()
	conn := must.Get(l.Accept())(t)
	if n, err := conn.Read(make([]byte, 1)); err == nil {
		t.Errorf("an untrusted collector received %d bytes, want none", n)
	}
	cancel()
	conn.Close()
	go func() { _ = newTestForwarder(t, "tls "+l.Addr().String()+" "+sum).run(t.Context(), newSampleKmsg()) }()
	conn = must.Get(l.Accept())(t)
	defer conn.Close()
	expectSyslogMessages(t, conn)
}
