package risk

import (
	"encoding/json"
	"fmt"
	"slices"
)

// Describe returns one line for each part of an analysis, including those that no report shows.
func (a *Analysis) Describe() []string {
	lines := []string{fmt.Sprint(a.undecided), fmt.Sprint(a.undecidedIDs, a.undecidedClusters)}
	for _, f := range slices.Concat(a.risks, a.unknowns) {
		lines = append(lines, fmt.Sprintf("%+v", f))
	}
	return append(lines, encodeJSON(a.fullReport))
}

// DescribePrediction returns one line for each failure that was last predicted for a cluster. The
// second result stays the same while the prediction is reused.
func (r *Runner) DescribePrediction(cluster string) (lines []string, identity any) {
	p := r.cache.predictions[cluster]
	for _, f := range p.failures {
		lines = append(lines, fmt.Sprintf("%s loses %s: %s", cluster, f.lost, encodeJSON(f.Effect)))
	}
	return lines, p
}

func encodeJSON(value any) string {
	text, err := json.Marshal(value)
	if err != nil {
		panic(err)
	}
	return string(text)
}
