// Package trail is the audit trail of one witness: it puts the archive, the checkpoint signer and the
// forwarder to syslog together. What each of them does stands in its own package. Start at [Open].
package trail

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/audit/archive"
	"github.com/quorate/quorate/witness/audit/signer"
	"github.com/quorate/quorate/witness/audit/syslog"
)

// Config is how much of the history this witness keeps.
type Config struct {
	MaxMiB           int64         `yaml:"max_mib"`           // size of the archive; default 1024, or a quarter of the disk
	MaxAge           time.Duration `yaml:"max_age" zero:"ok"` // By default, only the size is limited.
	CheckpointEvents uint64        `yaml:"checkpoint_events"` // events between two signatures; default 256
}

// maxBytes leaves room for the log on a small disk, such as that of an appliance;
// 0 = the archive's own default.
func (c *Config) maxBytes(_, disk uint64, known bool) int64 {
	const usual = 1 << 30
	if c.MaxMiB == 0 && known && disk/4 < usual {
		return int64(disk / 4)
	}
	return c.MaxMiB << 20
}

// Options is what a trail is made with.
type Options struct {
	Config
	Node     witness.Node
	DataDir  string        // directory of the witness
	Version  string        // of this program, for exports
	Identity *pki.Identity // shown to collectors that ask for a certificate; nil = none
	Log      *slog.Logger
}

// Trail keeps, signs and exports the history for one witness.
type Trail struct {
	Signer *signer.Signer

	opts    Options
	archive *archive.Archive
	failed  atomic.Pointer[string] // why the archive cannot be written now
}

// Open reads or makes the key and the archive.
func Open(o Options) (*Trail, error) {
	a := &Trail{opts: o}
	var err error
	a.Signer, err = signer.Open(signer.Options{
		Dir: o.DataDir, Node: o.Node, Log: o.Log, CheckpointEvents: o.CheckpointEvents,
		ArchivePosition: func() (uint64, string, uint64) { return a.archive.Position() },
	})
	if err != nil {
		return nil, err
	}
	a.archive, err = archive.Open(archive.Options{
		Dir: filepath.Join(o.DataDir, "audit"), Witness: o.Node.Name(), Log: o.Log, Sign: a.Signer.SignCheckpoint,
		MaxBytes: o.maxBytes(hw.DiskSpace(o.DataDir)), MaxAge: o.MaxAge,
	})
	return a, err
}

// RunArchiver writes the events of every new state to the disk until ctx ends.
func (a *Trail) RunArchiver(ctx context.Context) error {
	return (&archive.Follower{Archive: a.archive, Node: a.opts.Node, OnWriteError: func(err error) {
		if err == nil {
			a.failed.Store(nil)
			return
		}
		a.failed.Store(new("this witness cannot write its audit archive. Cause: " + err.Error()))
	}}).Run(ctx)
}

// RunForwarder sends them to the collectors, while this witness leads, until ctx ends.
func (a *Trail) RunForwarder(ctx context.Context) error {
	f := &syslog.Forwarder{Node: a.opts.Node, Archive: a.archive, Source: a.source, Log: a.opts.Log}
	f.ClientCertificate = func() *tls.Certificate {
		if a.opts.Identity == nil {
			return nil
		}
		return &a.opts.Identity.Current().Cert
	}
	return f.Run(ctx)
}

// ArchivedRange returns the oldest and the newest event that are on the disk.
func (a *Trail) ArchivedRange() (first, last uint64) {
	last, _, _ = a.archive.Position()
	return a.archive.FirstSeq(), last
}

// Warnings returns what is wrong with the archive or with its proofs.
func (a *Trail) Warnings() []string {
	out := a.Signer.Mismatches()
	if text := a.failed.Load(); text != nil {
		out = append(out, *text)
	}
	return out
}

// Export writes the events between two times, which may be zero.
func (a *Trail) Export(_ context.Context, w io.Writer, since, until time.Time, format string) error {
	want := archive.TimeRange{Since: since, Until: until}
	if format == archive.FormatCEF {
		out := bufio.NewWriterSize(w, 64<<10)
		if err := a.archive.ExportCEF(out, want, a.source()); err != nil {
			return err
		}
		return out.Flush()
	}
	return a.archive.Export(w, want, archive.SigningKeys(a.opts.Node.State()), func(e *archive.Trailer) error {
		e.Witness = a.opts.Node.Name()
		e.KeyID, e.Signature = a.Signer.Sign(func(string) []byte { return e.SignedBytes() })
		return nil
	})
}

func (a *Trail) source() archive.Source {
	return archive.Source{Host: a.opts.Node.Name(), ClusterID: fmt.Sprintf("%016x", a.opts.Node.State().ClusterID), Version: a.opts.Version}
}
