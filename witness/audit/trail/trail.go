// Package trail assembles the audit log components of one witness: the archive, the checkpoint
// signer and the syslog forwarder. Each of them has its own package. Start reading at [Open].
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

// Config sets how much of the audit log this witness keeps, and how often it signs the log.
type Config struct {
	// MaxMiB limits the archive. The default is 1024, or a quarter of the disk if that is less.
	MaxMiB int64         `yaml:"max_mib"`
	MaxAge time.Duration `yaml:"max_age" zero:"ok"` // By default, only the size is limited.
	// CheckpointEvents is the number of events between two signatures. The default is 256.
	CheckpointEvents uint64 `yaml:"checkpoint_events"`
}

// maxBytes returns the size limit of the archive, or 0 for the archive's own default. The arguments
// are the results of hw.DiskSpace. On a small disk, such as an appliance's, the default is a
// quarter of the disk, which leaves space for the Raft log.
func (c *Config) maxBytes(_, diskBytes uint64, known bool) int64 {
	const defaultMaxBytes = 1 << 30
	if c.MaxMiB == 0 && known && diskBytes/4 < defaultMaxBytes {
		return int64(diskBytes / 4)
	}
	return c.MaxMiB << 20
}

// Options configures a [Trail].
type Options struct {
	Config
	Node     witness.Node
	DataDir  string        // DataDir is the data directory of the witness.
	Version  string        // Version is the version of this program, which appears in CEF records.
	Identity *pki.Identity // Identity is presented to collectors that request a certificate. It may be nil.
	Log      *slog.Logger
}

// Trail archives, signs, forwards and exports the audit log for one witness.
type Trail struct {
	Signer *signer.Signer

	opts       Options
	archive    *archive.Archive
	writeError atomic.Pointer[string] // writeError is the warning about a failing archive, or nil.
}

// Open opens the signing key and the archive in the data directory, and creates them if necessary.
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

// RunArchiver writes new events to the archive until ctx is canceled. While writes fail,
// [Trail.Warnings] reports the cause.
func (a *Trail) RunArchiver(ctx context.Context) error {
	follower := &archive.Follower{Archive: a.archive, Node: a.opts.Node}
	follower.OnWriteError = func(err error) {
		if err == nil {
			a.writeError.Store(nil)
			return
		}
		a.writeError.Store(new("this witness cannot write its audit archive. Cause: " + err.Error()))
	}
	return follower.Run(ctx)
}

// RunForwarder sends events to the syslog collectors whenever this witness is the Raft leader. It
// returns when ctx is canceled.
func (a *Trail) RunForwarder(ctx context.Context) error {
	f := &syslog.Forwarder{Node: a.opts.Node, Archive: a.archive, Source: a.eventSource, Log: a.opts.Log}
	f.ClientCertificate = func() *tls.Certificate {
		if a.opts.Identity == nil {
			return nil
		}
		return &a.opts.Identity.Current().Cert
	}
	return f.Run(ctx)
}

// ArchivedRange returns the sequence numbers of the oldest and the newest event on disk.
func (a *Trail) ArchivedRange() (first, last uint64) {
	last, _, _ = a.archive.Position()
	return a.archive.FirstSeq(), last
}

// Warnings describes the current problems: checkpoints that contradict this witness's hash chain,
// and a failure to write the archive.
func (a *Trail) Warnings() []string {
	out := a.Signer.Mismatches()
	if text := a.writeError.Load(); text != nil {
		out = append(out, *text)
	}
	return out
}

// Export writes the events between two times to w. A zero time means no limit. The format
// archive.FormatCEF gives unsigned CEF records. Any other format gives a signed export that
// archive.Verify can check.
func (a *Trail) Export(_ context.Context, w io.Writer, since, until time.Time, format string) error {
	want := archive.TimeRange{Since: since, Until: until}
	if format == archive.FormatCEF {
		out := bufio.NewWriterSize(w, 64<<10)
		if err := a.archive.ExportCEF(out, want, a.eventSource()); err != nil {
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

// eventSource identifies this witness as the sender of syslog and CEF messages.
func (a *Trail) eventSource() archive.Source {
	return archive.Source{
		Host:      a.opts.Node.Name(),
		ClusterID: fmt.Sprintf("%016x", a.opts.Node.State().ClusterID),
		Version:   a.opts.Version,
	}
}
