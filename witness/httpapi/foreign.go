package httpapi

import (
	"context"

	"github.com/danielgtaylor/huma/v2"

	"quorate/witness"
)

// ForeignName is a name in a zone of another name server.
type ForeignName struct {
	witness.ForeignSpec
	Values []string `json:"values" doc:"addresses that it shall have"`
	Done   bool     `json:"done" doc:"they were written, and read back"`
	Index  uint64   `json:"index" doc:"log index of the plan"`
	Reason string   `json:"reason,omitempty" doc:"why not, as last tried"`
}

// ForeignBody are all foreign names.
type ForeignBody struct {
	Meta
	Names []ForeignName `json:"names"`
}

func (a *API) routeForeign(h huma.API) {
	register(a, h, huma.Operation{OperationID: "list-foreign", Method: "GET", Path: "/v1/foreign", Summary: "Names that the witnesses write into zones of other name servers", Tags: []string{"dns"}},
		func(ctx context.Context, in *ReadInput) (*answer[ForeignBody], error) {
			s, err := a.read(ctx, in.Consistent)
			if err != nil {
				return nil, err
			}
			out := ForeignBody{Meta: a.meta(s), Names: []ForeignName{}}
			sees := a.sees(ctx, s)
			for _, f := range s.Foreign() {
				if !sees(f.Spec.Cluster, "") {
					continue
				}
				out.Names = append(out.Names, ForeignName{*f.Spec, append([]string{}, f.Values...), f.Done, f.Index, f.Reason})
			}
			return &answer[ForeignBody]{out}, nil
		}, nil)
}
