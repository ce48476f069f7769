package cli

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/quorate/quorate/witness/adminapi"
)

// checkPlacement runs `witness check`, which lists the single points of failure that several
// witnesses share. It exits with ExitRefused if one failure could break the quorum.
func (a *app) checkPlacement(ctx context.Context, _ []string) error {
	var body adminapi.PlacementCheckBody
	if err := a.get(ctx, "/v1/witnesses/check", nil, &body); err != nil {
		return err
	}
	if err := a.print(body, func(w io.Writer) { writePlacementCheck(w, &body) }); err != nil {
		return err
	}
	for _, r := range body.Risks {
		if r.Fatal {
			return &exitError{
				ExitRefused,
				fmt.Errorf("a single failure could break the quorum and stop all failovers. " +
					"See the risks marked with \"!!\""),
			}
		}
	}
	return nil
}

// writePlacementCheck prints the state of the quorum, the round-trip times between the witnesses,
// and the shared risks.
func writePlacementCheck(w io.Writer, body *adminapi.PlacementCheckBody) {
	writeReadOnlyNote(w, &body.Meta)
	s := body.Quorum
	fmt.Fprintf(w, "%d of %d voting witnesses are reachable. A quorum needs %d, so %d more can fail.\n",
		s.Alive, s.Voters, s.Majority, max(s.FailureTolerance, 0))
	names := slices.Sorted(maps.Keys(body.RoundTrips))
	t := &table{head: append([]string{"Round trip from"}, names...)}
	for _, from := range names {
		row := []string{from}
		for _, to := range names {
			cell := "-"
			if ms := 1000 * body.RoundTrips[from][to]; ms > 0 {
				cell = fmt.Sprintf("%.2f ms", ms)
			}
			row = append(row, cell)
		}
		t.add(row...)
	}
	t.write(w)
	for _, r := range body.Risks {
		mark := "! "
		if r.Fatal {
			mark = "!!"
		}
		writeLinesf(w, "%s %s\n", mark, r.Text)
	}
	if len(body.Risks) == 0 {
		fmt.Fprintln(w, "No known single point of failure affects more than one witness.")
	}
}
