package httpapi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/apiconv"
	"github.com/quorate/quorate/witness/entry"
)

// AuditArchive is the history of the witnesses as this one has archived it.
type AuditArchive interface {
	// ArchivedRange returns the oldest and the newest event that are on its disk.
	ArchivedRange() (first, last uint64)
	// Warnings returns what is wrong with the archive or with its proofs, for people.
	Warnings() []string
	// Export writes the events between two times, which may be zero, as jsonl or cef.
	// An error that comes before anything is
	// written is a *witness.Error if the range is to blame.
	Export(ctx context.Context, w io.Writer, since, until time.Time, format string) error
}

type exportInput struct {
	Since  time.Time `query:"since" doc:"start of the time range, in RFC 3339 format"`
	Until  time.Time `query:"until" doc:"end of the time range, in RFC 3339 format"`
	Format string    `query:"format" enum:"jsonl,cef" default:"jsonl" doc:"format of the export. Only jsonl can be verified"`
}

func (a *API) audit(ctx context.Context, s *witness.State, _ *ReadInput) (api.AuditBody, error) {
	out := api.AuditBody{LastSeq: s.LastEventSeq(), HeadHash: s.HeadHash(), Signers: []api.AuditCheckpoint{}, Warnings: []string{}, Collectors: []*api.CollectorStatus{}}
	if a.sees(ctx, s)("", "") {
		out.Warnings, out.Collectors = a.auditWarnings(s), apiconv.Slice(s.AllCollectorProgress(), apiconv.CollectorStatus)
	}
	if a.opts.Audit != nil {
		out.FirstSeq, out.ArchivedSeq = a.opts.Audit.ArchivedRange()
	}
	for _, g := range s.Signers() {
		p := api.AuditCheckpoint{Witness: g.Node}
		if k := g.ActiveKey(); k != nil {
			p.Key = k.ID
		}
		if g.LastCheckpoint != nil {
			p.Seq, p.Time = g.LastCheckpoint.Seq, apiconv.Time(g.LastCheckpoint.Wall)
		}
		out.Signers = append(out.Signers, p)
	}
	return out, nil
}

func (a *API) auditKeys(_ context.Context, s *witness.State, _ *ReadInput) (api.AuditKeysBody, error) {
	out := api.AuditKeysBody{Cluster: fmt.Sprintf("%016x", s.ClusterID), Keys: []api.AuditKey{}}
	for _, g := range s.Signers() {
		for _, k := range g.Keys {
			out.Keys = append(out.Keys, api.AuditKey{Witness: g.Node, ID: k.ID, Public: k.PublicKey, Since: k.SinceIndex, Until: k.UntilIndex})
		}
	}
	return out, nil
}

func (a *API) auditExport(ctx context.Context, in *exportInput) (*huma.StreamResponse, error) {
	return a.streaming(ctx, func(w http.ResponseWriter, r *http.Request) { a.export(w, r, in.Since, in.Until, in.Format) })
}

func (a *API) auditWarnings(s *witness.State) []string {
	out := []string{}
	if a.opts.Audit != nil {
		out = append(out, a.opts.Audit.Warnings()...)
	}
	return append(out, s.CollectorWarnings()...)
}

// export writes the file. An error in the middle breaks the connection, so that
// nobody takes the half for the whole.
func (a *API) export(w http.ResponseWriter, r *http.Request, since, until time.Time, format string) {
	ctx, out := r.Context(), &begun{ResponseWriter: w}
	w.Header().Set("Content-Type", "application/jsonl")
	if format != "jsonl" {
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	}
	err := a.opts.Audit.Export(ctx, out, since, until, format)
	switch {
	case err == nil:
	case out.yes:
		if ctx.Err() == nil {
			a.log.Error("an export of the audit log failed before it was complete", "err", err)
		}
		panic(http.ErrAbortHandler)
	default:
		var domain *entry.Error
		if !errors.As(err, &domain) {
			a.log.Error("cannot export the audit log", "err", err)
			err = errorf(entry.CodeInternal, "cannot export the audit log. Use another witness, and check the disk of this witness. Cause: %v", err)
		}
		a.refuse(w, r, err)
	}
}

// begun knows whether anything was written.
type begun struct {
	http.ResponseWriter
	yes bool
}

func (b *begun) Write(p []byte) (int, error) {
	b.yes = true
	return b.ResponseWriter.Write(p)
}
