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

// Audit is the history of the witnesses as this one has archived it.
type Audit interface {
	// Archived returns the oldest and the newest event that are on its disk.
	Archived() (first, last uint64)
	// Warnings returns what is wrong with the archive or with its proofs, for people.
	Warnings() []string
	// Export writes the events between two times, which may be zero, as jsonl or cef.
	// An error that comes before anything is
	// written is a *witness.Error if the range is to blame.
	Export(ctx context.Context, w io.Writer, since, until time.Time, format string) error
}

// AuditBody tells how far the history is archived and signed.
type AuditBody struct {
	api.Meta
	Last     uint64       `json:"last" doc:"sequence number of the newest event"`
	Head     string       `json:"head" doc:"its hash, which covers all events before; equal on all witnesses"`
	First    uint64       `json:"first" doc:"oldest event in the archive of the witness that answers"`
	Archived uint64       `json:"archived" doc:"newest one"`
	Signers  []AuditProof `json:"signers" doc:"up to where each witness has signed"`
	Warnings []string     `json:"warnings"`

	Collectors []*api.CollectorStatus `json:"collectors" doc:"up to where each has taken the events"`
}

// AuditProof is the newest signed checkpoint of a witness.
type AuditProof struct {
	Witness string    `json:"witness"`
	Key     string    `json:"key,omitempty" doc:"id of the key that it signs with now"`
	Seq     uint64    `json:"seq" doc:"newest event that it has archived and signed"`
	Time    time.Time `json:"time,omitzero"`
}

// KeysBody has every public key with which a witness signs or has signed.
type KeysBody struct {
	api.Meta
	Cluster string     `json:"cluster" doc:"identity of the witness cluster"`
	Keys    []AuditKey `json:"keys"`
}

// AuditKey is one public key.
type AuditKey struct {
	Witness string `json:"witness"`
	ID      string `json:"id"`
	Public  string `json:"public" doc:"Ed25519, in base64"`
	Since   uint64 `json:"since" doc:"log index from which it was used"`
	Until   uint64 `json:"until,omitempty" doc:"log index from which it was not; absent while it is in use"`
}

type exportInput struct {
	Since  time.Time `query:"since" doc:"first wall time, RFC 3339"`
	Until  time.Time `query:"until" doc:"last wall time, RFC 3339"`
	Format string    `query:"format" enum:"jsonl,cef" default:"jsonl" doc:"only jsonl can be checked"`
}

func (a *API) audit(ctx context.Context, s *witness.State, _ *ReadInput) (AuditBody, error) {
	out := AuditBody{Last: s.LastEvent(), Head: s.Head(), Signers: []AuditProof{}, Warnings: []string{}, Collectors: []*api.CollectorStatus{}}
	if a.sees(ctx, s)("", "") {
		out.Warnings, out.Collectors = a.auditWarnings(s), apiconv.Each(s.Forwards(), apiconv.CollectorStatus)
	}
	if a.opts.Audit != nil {
		out.First, out.Archived = a.opts.Audit.Archived()
	}
	for _, g := range s.Signers() {
		p := AuditProof{Witness: g.Node}
		if k := g.InUse(); k != nil {
			p.Key = k.ID
		}
		if g.Last != nil {
			p.Seq, p.Time = g.Last.Seq, apiconv.Time(g.Last.Wall)
		}
		out.Signers = append(out.Signers, p)
	}
	return out, nil
}

func (a *API) auditKeys(_ context.Context, s *witness.State, _ *ReadInput) (KeysBody, error) {
	out := KeysBody{Cluster: fmt.Sprintf("%016x", s.ClusterID), Keys: []AuditKey{}}
	for _, g := range s.Signers() {
		for _, k := range g.Keys {
			out.Keys = append(out.Keys, AuditKey{Witness: g.Node, ID: k.ID, Public: k.Public, Since: k.Since, Until: k.Until})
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
	return append(out, s.LateCollectors()...)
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
			a.log.Error("an export of the history ended early", "err", err)
		}
		panic(http.ErrAbortHandler)
	default:
		var domain *entry.Error
		if !errors.As(err, &domain) {
			a.log.Error("the history cannot be exported", "err", err)
			err = errorf(entry.CodeInternal, "%v; ask another witness, and look at the disk of this one", err)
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
