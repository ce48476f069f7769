package cli

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/quorate/quorate/witness/adminapi"
)

func (a *app) checkMembers(ctx context.Context, _ []string) error {
	var body adminapi.MemberCheck
	if err := a.get(ctx, "/v1/members/check", nil, &body); err != nil {
		return err
	}
	if err := a.print(body, func(w io.Writer) { writeMemberCheck(w, &body) }); err != nil {
		return err
	}
	for _, r := range body.Risks {
		if r.Fatal {
			return &exitError{ExitRefused, fmt.Errorf("one failure can stop all decisions")}
		}
	}
	return nil
}

func writeMemberCheck(w io.Writer, body *adminapi.MemberCheck) {
	readOnlyNote(w, &body.Meta)
	s := body.Quorum
	fmt.Fprintf(w, "%d of %d voters are alive, a decision needs %d: %d may fail\n", s.Alive, s.Voters, s.Majority, max(s.Spare, 0))
	names := slices.Sorted(maps.Keys(body.Trips))
	t := &table{head: append([]string{"Round trip from"}, names...)}
	for _, from := range names {
		row := []string{from}
		for _, to := range names {
			cell := "-"
			if ms := 1000 * body.Trips[from][to]; ms > 0 {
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
		fmt.Fprintf(w, "%s %s\n", mark, r.Text)
	}
	if len(body.Risks) == 0 {
		fmt.Fprintln(w, "no single failure that is declared or was measured takes more than one witness")
	}
}
