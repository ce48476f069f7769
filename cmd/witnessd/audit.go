package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"quorate/witness/audit/archive"
	"quorate/witness/audit/signer"
	"quorate/witness/audit/syslog"
	"quorate/witness/httpapi"
	"quorate/witness/member/pki"
)

// AuditConfig is how much of the history this witness keeps.
type AuditConfig struct {
	MaxMiB     int64         `yaml:"max_mib"`    // size of the archive; default 1024, or a quarter of the disk
	MaxAge     time.Duration `yaml:"max_age"`    // default: as long as there is room
	Checkpoint uint64        `yaml:"checkpoint"` // events between two signatures; default 256
}

// maxBytes leaves room for the log on a small disk, such as that of an appliance;
// 0 = the archive's own default.
func (c *AuditConfig) maxBytes(_, disk uint64, known bool) int64 {
	const usual = 1 << 30
	if c.MaxMiB == 0 && known && disk/4 < usual {
		return int64(disk / 4)
	}
	return c.MaxMiB << 20
}

// auditor keeps, signs and exports the history for one witness.
type auditor struct {
	b       *backend
	archive *archive.Archive
	notary  *signer.Notary
	log     *slog.Logger
	failed  atomic.Pointer[string] // why the archive cannot be written now
	id      *pki.Identity          // shown to collectors; nil = none
}

var _ httpapi.Audit = (*auditor)(nil)

func openAuditor(cfg Config, b *backend, log *slog.Logger, reg prometheus.Registerer) (*auditor, error) {
	a := &auditor{b: b, log: log, id: cfg.identity}
	var err error
	a.notary, err = signer.Open(signer.Options{
		Dir: cfg.Data, Node: b, Log: log, Every: cfg.Audit.Checkpoint,
		Archived: func() (uint64, string, uint64) { return a.archive.Position() },
	})
	if err != nil {
		return nil, err
	}
	a.archive, err = archive.Open(archive.Options{
		Dir: filepath.Join(cfg.Data, "audit"), Witness: cfg.Node, Log: log, Sign: a.notary.Checkpoint,
		MaxBytes: cfg.Audit.maxBytes(space(cfg.Data)), MaxAge: cfg.Audit.MaxAge,
	})
	if err != nil {
		return nil, err
	}
	reg.MustRegister(a)
	return a, nil
}

func (a *auditor) start(g *errgroup.Group, ctx context.Context) {
	f := &archive.Follower{Archive: a.archive, Node: a.b, Failed: func(err error) {
		if err == nil {
			a.failed.Store(nil)
			return
		}
		text := "the archive of events cannot be written here: " + err.Error()
		a.failed.Store(&text)
	}}
	g.Go(func() error { return f.Run(ctx) })
	g.Go(func() error { return a.notary.Run(ctx) })
	out := &syslog.Forwarder{Node: a.b, Archive: a.archive, Source: a.source, Identity: a.certificate, Log: a.log}
	g.Go(func() error { return out.Run(ctx) })
}

// Archived implements httpapi.Audit.
func (a *auditor) Archived() (first, last uint64) {
	last, _, _ = a.archive.Position()
	return a.archive.First(), last
}

// Warnings implements httpapi.Audit.
func (a *auditor) Warnings() []string {
	out := a.notary.Wrong()
	if text := a.failed.Load(); text != nil {
		out = append(out, *text)
	}
	return out
}

// Export implements httpapi.Audit.
func (a *auditor) Export(_ context.Context, w io.Writer, r httpapi.AuditRange) error {
	want := archive.Range{Since: r.Since, Until: r.Until}
	if r.Format == archive.FormatCEF {
		out := bufio.NewWriterSize(w, 64<<10)
		if err := a.archive.ExportCEF(out, want, a.source()); err != nil {
			return err
		}
		return out.Flush()
	}
	return a.archive.Export(w, want, archive.Keys(a.b.State()), func(e *archive.End) error {
		e.Witness = a.b.Name()
		e.Key, e.Sig = a.notary.Sign(func(string) []byte { return e.Text() })
		return nil
	})
}

func (a *auditor) source() archive.Source {
	return archive.Source{Host: a.b.Name(), Cluster: fmt.Sprintf("%016x", a.b.State().ClusterID), Version: version}
}

// certificate is that of this witness, for collectors that ask for one.
func (a *auditor) certificate() *tls.Certificate {
	if a.id == nil {
		return nil
	}
	return &a.id.Now().Cert
}

// The metrics of the history.
var (
	auditPosition   = prometheus.NewDesc("quorate_audit_position", "Sequence number of the newest event.", nil, nil)
	auditHead       = prometheus.NewDesc("quorate_audit_head", "First 48 bits of the hash of the newest event: equal on witnesses with the same position.", nil, nil)
	auditArchived   = prometheus.NewDesc("quorate_audit_archived", "Newest event in the archive of this witness.", nil, nil)
	auditCheckpoint = prometheus.NewDesc("quorate_audit_checkpoint", "Newest event that the witness has archived and signed.", []string{"witness"}, nil)
	auditForwarded  = prometheus.NewDesc("quorate_audit_forwarded", "Newest event that the collector has taken.", []string{"collector"}, nil)
	auditStage      = prometheus.NewDesc("quorate_audit_forward_stage", "0 the collector takes events, 1 it does not, 2 events are about to be cut off, 3 they are.", []string{"collector"}, nil)
	auditWarnings   = prometheus.NewDesc("quorate_audit_warnings", "What is wrong with the archive of this witness, or with what others have signed.", nil, nil)
)

// Describe implements prometheus.Collector.
func (a *auditor) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{auditPosition, auditHead, auditArchived, auditCheckpoint, auditForwarded, auditStage, auditWarnings} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (a *auditor) Collect(ch chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- sample(d, prometheus.GaugeValue, v, labels...)
	}
	s := a.b.State()
	gauge(auditPosition, float64(s.LastEvent()))
	if head := s.Head(); len(head) > 12 {
		short, _ := strconv.ParseUint(head[:12], 16, 64) // it is hexadecimal
		gauge(auditHead, float64(short))
	}
	last, _, _ := a.archive.Position()
	gauge(auditArchived, float64(last))
	for _, g := range s.Signers() {
		if g.Last != nil {
			gauge(auditCheckpoint, float64(g.Last.Seq), g.Node)
		}
	}
	for _, f := range s.Forwards() {
		gauge(auditForwarded, float64(f.Seq), f.Collector)
		gauge(auditStage, float64(f.Stage), f.Collector)
	}
	gauge(auditWarnings, float64(len(a.Warnings())))
}
