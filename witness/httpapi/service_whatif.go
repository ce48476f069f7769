package httpapi

import (
	"context"
	"slices"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/service"
	"github.com/quorate/quorate/witness/service/whatif"
)

type whatIfInput struct {
	ReadInput
	Lose []string `query:"lose,explode" required:"true" minItems:"1" maxItems:"100" doc:"the components that fail in the simulation. Write each as KIND:NAME, where KIND is site, host, feed, uplink, hypervisor, witness, cluster, service or third-party"`
}

// getWhatIf predicts the impact of lost components on everything that the caller may view. Only one
// analysis runs at a time.
func (a *API) getWhatIf(ctx context.Context, s *witness.State, in *whatIfInput) (adminapi.WhatIfBody, error) {
	a.whatIfMu.Lock()
	defer a.whatIfMu.Unlock()
	view := a.recoveryView(s)
	options := whatif.Options{StandbyLags: view.StandbyLags, StorageStatus: view.StorageStatus, Trials: &a.whatIfTrials}
	analyzer := whatif.NewAnalyzer(a.viewOf(s), options)
	canRead := a.newReadFilter(ctx, s)
	lost, err := findComponents(in.Lose, analyzer.Components(canRead))
	if err != nil {
		return adminapi.WhatIfBody{}, err
	}
	result, err := analyzer.Lose(lost...).Result(ctx, canRead)
	return adminapi.WhatIfBody{Result: result}, err
}

// listWhatIfComponents returns the components that [API.getWhatIf] accepts from the caller.
func (a *API) listWhatIfComponents(
	ctx context.Context, s *witness.State, _ *ReadInput,
) (adminapi.WhatIfComponentsBody, error) {
	components := whatif.NewAnalyzer(a.viewOf(s), whatif.Options{}).Components(a.newReadFilter(ctx, s))
	return adminapi.WhatIfComponentsBody{Components: cloneNonNil(components)}, nil
}

// findComponents parses the names of components, all of which must be among the known ones. The
// error is the same for a component that does not exist and for one that the caller may not view.
func findComponents(texts []string, known []service.Component) ([]service.Component, error) {
	var components []service.Component
	var unknown, alternatives []string
	for _, text := range texts {
		c, err := service.ParseComponent(text)
		switch {
		case err != nil:
			return nil, errorf(entry.CodeInvalid, "cannot simulate the failure: %v", err)
		case !slices.Contains(known, c):
			unknown = append(unknown, textutil.TruncateName(text))
			for _, name := range service.NamesOf(c.Kind(), known) {
				alternatives = append(alternatives, string(c.Kind().Named(name)))
			}
		case !slices.Contains(components, c):
			components = append(components, c)
		}
	}
	if len(unknown) == 0 {
		return components, nil
	}
	slices.Sort(alternatives)
	pronoun := "it"
	if len(unknown) > 1 {
		pronoun = "them"
	}
	return nil, errorf(entry.CodeNotFound, "cannot simulate the failure of an unknown component. %s %s not "+
		"configured, or you have no permission to view %s. Available components of the same kind: %s",
		textutil.JoinFirst(unknown, 10), textutil.IsOrAre(len(unknown)), pronoun,
		textutil.OrDefault(textutil.JoinFirst(slices.Compact(alternatives), 20), "none"))
}
