package cli

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/image/settings"
	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/internal/syslog"
)

func (a *app) consoleCommand() command {
	return command{
		use: "forward-log COLLECTOR", args: cobra.ExactArgs(1), run: a.consoleLog, short: "Forward the kernel log to a syslog server",
		long: `Reads the kernel log (/dev/kmsg) from standard input and sends each line to a syslog
server (RFC 5424) until the command is stopped. An appliance runs this command when its
syslog setting is configured.

While the server is unreachable, unsent log lines stay in the kernel's buffer. If the buffer
fills up, the oldest lines are lost, and their number is reported to the server.`,
		example: "  witnessctl appliance forward-log 'udp 10.0.1.5'\n  witnessctl appliance forward-log 'tcp siem.example.org:1514'",
	}
}

func (a *app) consoleLog(ctx context.Context, args []string) error {
	to, err := settings.ParseSyslogServer(args[0])
	if err != nil {
		return err
	}
	host, err := os.Hostname()
	if err != nil {
		return err
	}
	return (&consoleLog{to: to, host: host, uptime: uptime, log: escape.NewLogger(a.err, slog.LevelInfo, false)}).run(ctx, a.stdin)
}

// consoleLog sends the kernel's log to a collector.
type consoleLog struct {
	to     *settings.SyslogServer
	host   string
	uptime func() time.Duration
	log    *slog.Logger

	conn *syslog.Conn
	last uint64 // number of the last record
	seen bool
}

const (
	recordSize = 8 << 10 // the longest record, CONSOLE_EXT_LOG_MAX
	sendTime   = 20 * time.Second
	firstRetry = time.Second
	lastRetry  = 30 * time.Second
)

// run sends until there are no more records, or ctx ends.
func (l *consoleLog) run(ctx context.Context, in io.Reader) error {
	ended := make(chan error, 1)
	go func() { ended <- l.forward(ctx, in) }()
	select {
	case err := <-ended:
		return err
	case <-ctx.Done(): // the kernel lets nobody go who waits for its next line
		return nil
	}
}

// forward sends one record after the other. The kernel is the queue.
func (l *consoleLog) forward(ctx context.Context, in io.Reader) error {
	defer l.hangUp()
	buf := make([]byte, recordSize)
	for {
		n, err := in.Read(buf) // always one whole record
		switch {
		case errors.Is(err, syscall.EPIPE): // the next ones were written over; their numbers tell
			continue
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		}
		r, err := parseRecord(buf[:n])
		if err != nil {
			return err
		}
		if lost := r.seq - l.last - 1; l.seen && lost > 0 {
			gap := record{priority: 4, seq: r.seq, at: r.at, text: fmt.Sprintf("%d log lines were lost, because the syslog server did not accept them in time", lost)}
			if err := l.send(ctx, l.message(&gap)); err != nil {
				return err
			}
		}
		l.last, l.seen = r.seq, true
		if err := l.send(ctx, l.message(r)); err != nil {
			return err
		}
	}
}

// record is one of the kernel's log, Documentation/ABI/testing/dev-kmsg.
type record struct {
	priority int // facility*8 + severity
	seq      uint64
	at       time.Duration // since the machine's start
	text     string
}

func parseRecord(raw []byte) (*record, error) {
	head, text, ok := bytes.Cut(raw, []byte(";"))
	fields := strings.SplitN(string(head), ",", 4)
	if !ok || len(fields) < 3 {
		return nil, fmt.Errorf("%.60q is not a valid /dev/kmsg record", raw)
	}
	priority, perr := strconv.Atoi(fields[0])
	seq, serr := strconv.ParseUint(fields[1], 10, 64)
	at, terr := strconv.ParseInt(fields[2], 10, 64)
	line, _, _ := bytes.Cut(text, []byte("\n")) // what follows says which device it is about
	return &record{priority, seq, time.Duration(at) * time.Microsecond, string(line)}, errors.Join(perr, serr, terr)
}

// levels are those of log/slog as severities.
var levels = map[string]int{"level=ERROR": 3, "level=WARN": 4, "level=INFO": 6, "level=DEBUG": 7}

// invitation is what `witness invite` prints. A machine may get it by the kernel's command
// line, which the kernel logs: whoever reads syslog could join in its place.
var invitation = regexp.MustCompile(`qj1\.[\w-]+`)

// message words a record as RFC 5424 has it. Its time is right as soon as the clock is,
// also for what was said before. All our own lines are warnings for the kernel, so that
// the console shows them: their text knows better.
func (l *consoleLog) message(r *record) string {
	const daemon, info = 3, 6
	program, text, priority := "kernel", r.text, r.priority
	if own, ok := strings.CutPrefix(text, "quorate: "); ok {
		program, text, priority = "quorate", own, daemon*8+info
		for _, word := range strings.Fields(own)[:min(3, len(strings.Fields(own)))] {
			if severity, ok := levels[word]; ok {
				priority = daemon*8 + severity
			}
		}
	}
	when := time.Now().Add(r.at - l.uptime()).UTC().Format("2006-01-02T15:04:05.000000Z")
	return fmt.Sprintf("<%d>1 %s %s %s - - - %s", priority, when, escape.SyslogHeader(l.host, 255), program, escape.Line(invitation.ReplaceAllString(text, "qj1.…")))
}

// uptime is how long the machine runs, proc(5); 0 if nobody tells.
func uptime() time.Duration {
	raw, err := os.ReadFile("/proc/uptime")
	if err != nil {
		return 0
	}
	text, _, _ := strings.Cut(string(raw), " ")
	seconds, _ := strconv.ParseFloat(text, 64) // the kernel writes a number
	return time.Duration(seconds * float64(time.Second))
}

// send returns when the message is sent, or ctx ends.
func (l *consoleLog) send(ctx context.Context, message string) error {
	for wait := firstRetry; ; wait = retry.Backoff(wait, lastRetry) {
		err := l.try(ctx, message)
		if err == nil {
			if wait > firstRetry {
				l.log.Info("log forwarding to the syslog server has resumed", "address", l.to.Address)
			}
			return nil
		}
		l.hangUp()
		if wait == firstRetry {
			l.log.Warn("cannot send to the syslog server, so log lines are buffered", "address", l.to.Address, "err", err)
		}
		if !retry.Sleep(ctx, wait) {
			return nil
		}
	}
}

func (l *consoleLog) try(ctx context.Context, message string) error {
	if l.conn == nil {
		ctx, cancel := context.WithTimeout(ctx, sendTime)
		defer cancel()
		conn, err := l.dial(ctx)
		if err != nil {
			return err
		}
		l.conn = conn
	}
	if err := l.conn.SetDeadline(time.Now().Add(sendTime)); err != nil {
		return err
	}
	if err := l.conn.Write(message); err != nil {
		return err
	}
	return l.conn.Flush()
}

func (l *consoleLog) dial(ctx context.Context) (*syslog.Conn, error) {
	if l.to.Protocol != "tls" {
		return syslog.Dial(ctx, l.to.Protocol, l.to.Address, nil)
	}
	host, _, _ := net.SplitHostPort(l.to.Address) // ParseCollector has validated the address.
	return syslog.Dial(ctx, "tcp", l.to.Address, &tls.Config{
		MinVersion:         tls.VersionTLS12,
		ServerName:         host,
		InsecureSkipVerify: true, // VerifyConnection checks the certificate against the configured fingerprint.
		VerifyConnection:   func(s tls.ConnectionState) error { return l.known(s.PeerCertificates) },
	})
}

// known takes the certificate that the setting names, or one that it has signed.
func (l *consoleLog) known(chain []*x509.Certificate) error {
	for _, c := range chain {
		if sha256.Sum256(c.Raw) != l.to.CertificateSHA256 {
			continue
		}
		if c == chain[0] {
			return nil
		}
		roots := x509.NewCertPool()
		roots.AddCert(c)
		_, err := chain[0].Verify(x509.VerifyOptions{Roots: roots, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}})
		return err
	}
	return errors.New("the syslog server's certificate does not match the fingerprint in the syslog setting")
}

func (l *consoleLog) hangUp() {
	if l.conn != nil {
		_ = l.conn.Close()
	}
	l.conn = nil
}
