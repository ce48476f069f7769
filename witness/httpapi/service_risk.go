package httpapi

import (
	"context"
	"math"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/service/risk"
)

// riskMaxAge is how long a response reuses a risk analysis of the current configuration.
const riskMaxAge = 10 * time.Second

type listRisksInput struct {
	ReadInput
	Service string `query:"service" maxLength:"63" doc:"return only the risks that affect this service"`
	Refresh bool   `query:"refresh" doc:"run a new risk analysis instead of returning a cached result. By default, a result is cached for 10 seconds, or until the configuration changes"`
}

// listRisks returns the risks to the services that the caller may view.
func (a *API) listRisks(ctx context.Context, s *witness.State, in *listRisksInput) (adminapi.RisksBody, error) {
	if in.Service != "" {
		if _, err := a.findService(ctx, s, in.Service); err != nil {
			return adminapi.RisksBody{}, err
		}
	}
	maxAge := riskMaxAge
	if in.Refresh || in.Consistent {
		maxAge = 0
	}
	analysis, err := a.opts.Risks.Analyze(ctx, a.viewOf(s), maxAge)
	if err != nil {
		return adminapi.RisksBody{}, err
	}
	filter := risk.Filter{Service: in.Service}
	if canRead := a.newReadFilter(ctx, s); !canRead("", "") {
		filter.CanRead = canRead
	}
	return adminapi.RisksBody{Report: analysis.Report(filter)}, nil
}

type riskHistoryInput struct {
	ReadInput
	TimeFilter
}

// listRiskHistory returns the risks that were open at some time in the requested period. The texts
// can name any service, so the operation requires the permission to read everything.
func listRiskHistory(_ context.Context, s *witness.State, in *riskHistoryInput) (adminapi.RiskHistoryBody, error) {
	start, end := s.Risks.StartedAt, int64(math.MaxInt64)
	if !in.From.IsZero() {
		start = in.From.UnixMilli()
	}
	if !in.To.IsZero() {
		end = in.To.UnixMilli()
	}
	out := adminapi.RiskHistoryBody{Complete: s.Risks.IsCompleteBetween(start, end), Periods: []adminapi.RiskPeriod{}}
	for _, record := range s.Risks.Between(start, end) {
		period := adminapi.RiskPeriod{
			ID:       record.ID,
			Kind:     record.Kind,
			Text:     record.Text,
			Tier:     record.Tier,
			Services: cloneNonNil(record.Services),
			OpenedAt: time.UnixMilli(record.OpenedAt).UTC(),
		}
		if !record.IsOpen() {
			period.ClosedAt = time.UnixMilli(record.ClosedAt).UTC()
		}
		out.Periods = append(out.Periods, period)
	}
	return out, nil
}

// previewRisks returns the risks that a valid configuration would add and remove. It returns nil if
// there are no services before or after the change.
func (a *API) previewRisks(ctx context.Context, s *witness.State, cfg *witness.Config) (*risk.Change, error) {
	if len(s.Config.Services)+len(cfg.Services) == 0 {
		return nil, nil
	}
	next, refused := s.WithConfig(cfg)
	if refused != nil {
		return nil, refused
	}
	change, err := a.opts.Risks.Preview(ctx, a.viewOf(s), next)
	return &change, err
}
