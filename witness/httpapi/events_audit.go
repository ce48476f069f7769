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

// AuditArchive is this witness's on-disk archive of the events.
type AuditArchive interface {
	// ArchivedRange returns the sequence numbers of the oldest and the newest archived event.
	ArchivedRange() (first, last uint64)
	// Warnings returns messages about problems with the archive or with its proofs.
	Warnings() []string
	// Export writes the events between two times, either of which may be zero, in the format jsonl
	// or cef. If the time range is invalid, it returns an *entry.Error before it writes anything.
	Export(ctx context.Context, w io.Writer, since, until time.Time, format string) error
}

type exportInput struct {
	Since  time.Time `query:"since" doc:"start of the time range, in RFC 3339 format"`
	Until  time.Time `query:"until" doc:"end of the time range, in RFC 3339 format"`
	Format string    `query:"format" enum:"jsonl,cef" default:"jsonl" doc:"format of the export. Only an export in the format 'jsonl' can be verified"`
}

// getAuditStatus returns how far the audit log is archived, and the latest signed checkpoint of
// each witness. Only a caller who may read everything gets the warnings and the status of the log
// collectors.
func (a *API) getAuditStatus(ctx context.Context, s *witness.State, _ *ReadInput) (api.AuditBody, error) {
	out := api.AuditBody{
		LastSeq:    s.LastEventSeq(),
		HeadHash:   s.HeadHash(),
		Signers:    []api.AuditCheckpoint{},
		Warnings:   []string{},
		Collectors: []*api.CollectorStatus{},
	}
	if a.newReadFilter(ctx, s)("", "") {
		out.Warnings, out.Collectors = a.auditWarnings(s), apiconv.Slice(s.AllCollectorProgress(),
			apiconv.CollectorStatus)
	}
	if a.opts.Audit != nil {
		out.FirstSeq, out.ArchivedSeq = a.opts.Audit.ArchivedRange()
	}
	for _, g := range s.Signers() {
		p := api.AuditCheckpoint{Witness: g.Witness}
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

// listAuditKeys returns the current and former public keys with which the witnesses sign the audit
// log.
func (a *API) listAuditKeys(_ context.Context, s *witness.State, _ *ReadInput) (api.AuditKeysBody, error) {
	out := api.AuditKeysBody{Cluster: fmt.Sprintf("%016x", s.ClusterID), Keys: []api.AuditKey{}}
	for _, g := range s.Signers() {
		for _, k := range g.Keys {
			out.Keys = append(out.Keys, api.AuditKey{
				Witness: g.Witness,
				ID:      k.ID,
				Public:  k.PublicKey,
				Since:   k.SinceIndex,
				Until:   k.UntilIndex,
			})
		}
	}
	return out, nil
}

// exportAuditLog streams the archived events of a time range.
func (a *API) exportAuditLog(ctx context.Context, in *exportInput) (*huma.StreamResponse, error) {
	return a.newStreamResponse(ctx, func(w http.ResponseWriter, r *http.Request) {
		a.writeAuditExport(w, r, in.Since, in.Until, in.Format)
	})
}

// auditWarnings returns the problems of the local archive and of the log collectors.
func (a *API) auditWarnings(s *witness.State) []string {
	out := []string{}
	if a.opts.Audit != nil {
		out = append(out, a.opts.Audit.Warnings()...)
	}
	return append(out, s.CollectorWarnings()...)
}

// writeAuditExport writes the export as the response. An error after the first write aborts the
// connection, so that the client cannot mistake a partial file for a complete one.
func (a *API) writeAuditExport(w http.ResponseWriter, r *http.Request, since, until time.Time, format string) {
	ctx, out := r.Context(), &writeTracker{ResponseWriter: w}
	w.Header().Set("Content-Type", "application/jsonl")
	if format != "jsonl" {
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	}
	err := a.opts.Audit.Export(ctx, out, since, until, format)
	switch {
	case err == nil:
	case out.hasWritten:
		if ctx.Err() == nil {
			a.log.Error("an export of the audit log is incomplete", "err", err)
		}
		panic(http.ErrAbortHandler)
	default:
		var domain *entry.Error
		if !errors.As(err, &domain) {
			a.log.Error("cannot export the audit log", "err", err)
			err = errorf(entry.CodeInternal,
				"cannot export the audit log. Use another witness, and check the disk of this witness. Cause: %v", err)
		}
		a.writeError(w, r, err)
	}
}

// writeTracker records whether any part of the response body has been written.
type writeTracker struct {
	http.ResponseWriter
	hasWritten bool
}

func (b *writeTracker) Write(p []byte) (int, error) {
	b.hasWritten = true
	return b.ResponseWriter.Write(p)
}
