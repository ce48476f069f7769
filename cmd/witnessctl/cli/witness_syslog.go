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

func (a *app) forwardLogCommand() command {
	return command{
		use:   "forward-log COLLECTOR",
		args:  cobra.ExactArgs(1),
		run:   a.forwardKernelLog,
		short: "Forward the kernel log to a syslog server",
		long: `Reads the kernel log (/dev/kmsg) from standard input and sends each line to a syslog
server (RFC 5424) until the command is stopped. An appliance runs this command when its
syslog setting is configured.

While the server is unreachable, unsent log lines stay in the kernel's buffer. If the
buffer fills up, the oldest lines are lost, and the command reports the number of lost
lines to the syslog server.`,
		example: "  witnessctl appliance forward-log 'udp 10.0.1.5'\n" +
			"  witnessctl appliance forward-log 'tcp siem.example.org:1514'",
	}
}

// forwardKernelLog runs `appliance forward-log`, which forwards the kernel log from standard input
// to a syslog server.
func (a *app) forwardKernelLog(ctx context.Context, args []string) error {
	to, err := settings.ParseSyslogServer(args[0])
	if err != nil {
		return err
	}
	host, err := os.Hostname()
	if err != nil {
		return err
	}
	return (&logForwarder{
		server: to,
		host:   host,
		uptime: readUptime,
		log:    escape.NewLogger(a.log, slog.LevelInfo, false),
	}).run(ctx, a.stdin)
}

// logForwarder sends the records of the kernel log to a syslog server.
type logForwarder struct {
	server *settings.SyslogServer
	host   string
	uptime func() time.Duration
	log    *slog.Logger

	conn       *syslog.Conn
	lastSeq    uint64 // lastSeq is the sequence number of the last record that was read.
	hasLastSeq bool
}

const (
	maxRecordSize = 8 << 10 // This is the kernel's CONSOLE_EXT_LOG_MAX.
	syslogTimeout = 20 * time.Second
	minRetryDelay = time.Second
	maxRetryDelay = 30 * time.Second
)

// run forwards records until the input ends or ctx ends.
func (l *logForwarder) run(ctx context.Context, in io.Reader) error {
	ended := make(chan error, 1)
	go func() { ended <- l.forwardRecords(ctx, in) }()
	select {
	case err := <-ended:
		return err
	case <-ctx.Done():
		// A read that waits for the kernel's next record cannot be interrupted, so the goroutine is
		// left behind.
		return nil
	}
}

// forwardRecords reads the records and sends them one at a time. It keeps no queue, because the
// kernel's buffer holds the unsent records. If the sequence numbers show a gap, it reports the
// number of lost records.
func (l *logForwarder) forwardRecords(ctx context.Context, in io.Reader) error {
	defer l.closeConn()
	buf := make([]byte, maxRecordSize)
	for {
		n, err := in.Read(buf) // A read from /dev/kmsg returns exactly one record.
		switch {
		case errors.Is(err, syscall.EPIPE):
			// The kernel has overwritten unread records. The next sequence number shows how many.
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
		if lost := r.seq - l.lastSeq - 1; l.hasLastSeq && lost > 0 {
			gap := kmsgRecord{
				priority: 4,
				seq:      r.seq,
				at:       r.at,
				text: fmt.Sprintf("%d log lines were lost, because the syslog server did not accept them in time",
					lost),
			}
			if err := l.sendWithRetry(ctx, l.formatMessage(&gap)); err != nil {
				return err
			}
		}
		l.lastSeq = r.seq
		l.hasLastSeq = true
		if err := l.sendWithRetry(ctx, l.formatMessage(r)); err != nil {
			return err
		}
	}
}

// kmsgRecord is one record of the kernel log. See Documentation/ABI/testing/dev-kmsg in the Linux
// source.
type kmsgRecord struct {
	priority int // priority is facility*8 + severity.
	seq      uint64
	at       time.Duration // at is the time since boot.
	text     string
}

// parseRecord parses a record of the form "PRIORITY,SEQUENCE,MICROSECONDS,FLAGS;TEXT".
func parseRecord(raw []byte) (*kmsgRecord, error) {
	head, text, ok := bytes.Cut(raw, []byte(";"))
	fields := strings.SplitN(string(head), ",", 4)
	if !ok || len(fields) < 3 {
		return nil, fmt.Errorf("%.60q is not a valid /dev/kmsg record", raw)
	}
	priority, perr := strconv.Atoi(fields[0])
	seq, serr := strconv.ParseUint(fields[1], 10, 64)
	at, terr := strconv.ParseInt(fields[2], 10, 64)
	line, _, _ := bytes.Cut(text, []byte("\n")) // Any further lines only identify the device.
	return &kmsgRecord{priority, seq, time.Duration(at) * time.Microsecond, string(line)}, errors.Join(perr, serr, terr)
}

// syslogSeverities maps the level attributes of log/slog to syslog severities.
var syslogSeverities = map[string]int{"level=ERROR": 3, "level=WARN": 4, "level=INFO": 6, "level=DEBUG": 7}

// joinTokenPattern matches a join token, as printed by `witness invite`. An appliance can get its
// token on the kernel command line, which the kernel logs. The token must be masked, because anyone
// who reads syslog could otherwise join in the appliance's place.
var joinTokenPattern = regexp.MustCompile(`qj1\.[\w-]+`)

// formatMessage formats a record as an RFC 5424 message, with join tokens masked.
//
// The timestamp is computed from the current time and the uptime, so it is correct as soon as the
// clock is, even for older records. Quorate logs all its own lines to the kernel as warnings, so
// that the console shows them. Their real severity is therefore taken from their text.
func (l *logForwarder) formatMessage(r *kmsgRecord) string {
	const daemon, info = 3, 6
	program := "kernel"
	text := r.text
	priority := r.priority
	if own, ok := strings.CutPrefix(text, "quorate: "); ok {
		program = "quorate"
		text = own
		priority = daemon*8 + info
		words := strings.Fields(own)
		for _, word := range words[:min(3, len(words))] {
			if severity, ok := syslogSeverities[word]; ok {
				priority = daemon*8 + severity
			}
		}
	}
	timestamp := time.Now().Add(r.at - l.uptime()).UTC().Format("2006-01-02T15:04:05.000000Z")
	masked := escape.Line(joinTokenPattern.ReplaceAllString(text, "qj1.…"))
	return fmt.Sprintf("<%d>1 %s %s %s - - - %s",
		priority, timestamp, escape.SyslogHeader(l.host, 255), program, masked)
}

// readUptime returns the time since boot from /proc/uptime (see proc(5)), or 0 if that file cannot
// be read.
func readUptime() time.Duration {
	raw, err := os.ReadFile("/proc/uptime")
	if err != nil {
		return 0
	}
	text, _, _ := strings.Cut(string(raw), " ")
	seconds, _ := strconv.ParseFloat(text, 64) // The kernel always writes a valid number.
	return time.Duration(seconds * float64(time.Second))
}

// sendWithRetry retries with backoff until the message is sent or ctx ends. It logs only the first
// failure and the recovery.
func (l *logForwarder) sendWithRetry(ctx context.Context, message string) error {
	for wait := minRetryDelay; ; wait = retry.Backoff(wait, maxRetryDelay) {
		err := l.sendOnce(ctx, message)
		if err == nil {
			if wait > minRetryDelay {
				l.log.Info("log forwarding to the syslog server has resumed", "address", l.server.Address)
			}
			return nil
		}
		l.closeConn()
		if wait == minRetryDelay {
			l.log.Warn("cannot send to the syslog server, so log lines are buffered",
				"address", l.server.Address, "err", err)
		}
		if !retry.Sleep(ctx, wait) {
			return nil
		}
	}
}

// sendOnce makes one attempt to send a message, and connects first if necessary.
func (l *logForwarder) sendOnce(ctx context.Context, message string) error {
	if l.conn == nil {
		ctx, cancel := context.WithTimeout(ctx, syslogTimeout)
		defer cancel()
		conn, err := l.dial(ctx)
		if err != nil {
			return err
		}
		l.conn = conn
	}
	if err := l.conn.SetDeadline(time.Now().Add(syslogTimeout)); err != nil {
		return err
	}
	if err := l.conn.Write(message); err != nil {
		return err
	}
	return l.conn.Flush()
}

// dial connects to the syslog server. With TLS, the server is authenticated by the configured
// fingerprint instead of the system's CAs.
func (l *logForwarder) dial(ctx context.Context) (*syslog.Conn, error) {
	if l.server.Protocol != "tls" {
		return syslog.Dial(ctx, l.server.Protocol, l.server.Address, nil)
	}
	host, _, _ := net.SplitHostPort(l.server.Address) // ParseSyslogServer has validated the address.
	return syslog.Dial(ctx, "tcp", l.server.Address, &tls.Config{
		MinVersion:         tls.VersionTLS12,
		ServerName:         host,
		InsecureSkipVerify: true, // VerifyConnection checks the certificate against the configured fingerprint.
		VerifyConnection:   func(s tls.ConnectionState) error { return l.verifyPinnedCertificate(s.PeerCertificates) },
	})
}

// verifyPinnedCertificate returns nil if the server's certificate has the configured SHA-256
// fingerprint, or is signed by a certificate in the chain that has it.
func (l *logForwarder) verifyPinnedCertificate(chain []*x509.Certificate) error {
	for _, c := range chain {
		if sha256.Sum256(c.Raw) != l.server.CertificateSHA256 {
			continue
		}
		if c == chain[0] {
			return nil
		}
		roots := x509.NewCertPool()
		roots.AddCert(c)
		_, err := chain[0].Verify(x509.VerifyOptions{
			Roots:     roots,
			KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		})
		return err
	}
	return errors.New("the syslog server's certificate does not match the fingerprint in the syslog setting")
}

func (l *logForwarder) closeConn() {
	if l.conn != nil {
		_ = l.conn.Close()
	}
	l.conn = nil
}
