package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/witness/api"
)

// fenceTest is what one witness answers to a test.
type fenceTest struct {
	api.Meta
	Server string        `json:"server"`
	Test   api.FenceTest `json:"test"`
	Error  string        `json:"error,omitempty"`
}

// ready says whether some level has all of its devices ready.
func (f *fenceTest) ready() bool {
	failed := map[int]bool{}
	for _, d := range f.Test.Devices {
		failed[d.Level] = failed[d.Level] || !d.Ready
	}
	return slices.Contains(slices.Collect(maps.Values(failed)), false)
}

// fenceTestTime is longer than a witness needs to give up on every device.
const fenceTestTime = 20 * time.Second

// testFence asks every witness to test the fence devices of a host.
func (a *app) testFence(ctx context.Context, host string) []fenceTest {
	tests := make([]fenceTest, len(a.servers))
	var all sync.WaitGroup
	for i, server := range a.servers {
		all.Go(func() {
			tests[i].Server = server
			err := a.only(server).send(ctx, call{
				method: http.MethodPost, path: path("hosts", host, "fence-test"), wait: fenceTestTime, again: true, harmless: true,
			}, &tests[i])
			if err != nil {
				tests[i].Error = err.Error()
			}
		})
	}
	all.Wait()
	return tests
}

func (a *app) testHost(ctx context.Context, args []string) error {
	host, tests := args[0], a.testFence(ctx, args[0])
	var failed []string
	for i := range tests {
		if tests[i].Error != "" {
			failed = append(failed, "no test result from "+tests[i].Server+": "+tests[i].Error)
		}
	}
	if len(failed) == len(tests) {
		return errors.New("cannot test the fence devices of " + host + "\n" + strings.Join(failed, "\n"))
	}
	if err := a.print(tests, func(w io.Writer) { writeTests(w, tests) }); err != nil {
		return err
	}
	if !slices.ContainsFunc(tests, func(t fenceTest) bool { return t.Error == "" && t.ready() }) {
		return &exitError{code: ExitUnconfirmed, err: fmt.Errorf("none of the queried witnesses can power off %s. Fix the fence device errors above, and run the test again", host)}
	}
	return nil
}

func writeTests(w io.Writer, tests []fenceTest) {
	t := &table{head: []string{"Witness", "Level", "Device", "Ready", "Power", "Tested", "Duration"}}
	for i := range tests {
		for _, d := range tests[i].Test.Devices {
			t.add(tests[i].Node, fmt.Sprint(d.Level), d.Device, yesNo(d.Ready), dash(d.State), yesNo(d.FollowsHost), since(d.Duration))
		}
	}
	t.write(w)
	told := map[string]bool{}
	for i := range tests {
		for _, d := range tests[i].Test.Devices {
			if line := fmt.Sprintf("= fence device %s is %s\n", d.Device, d.Identity); d.Identity != "" && !told[line] {
				told[line] = true
				fmt.Fprint(w, line)
			}
		}
	}
	var faults, warnings findings
	for i := range tests {
		if tests[i].Error != "" {
			fmt.Fprintf(w, "! no test result from %s: %s\n", tests[i].Server, tests[i].Error)
		}
		for _, d := range tests[i].Test.Devices {
			for _, text := range d.Errors {
				faults.add(tests[i].Node, "fence device "+d.Device+" failed: "+text)
			}
			for _, text := range d.Warnings {
				warnings.add(tests[i].Node, "fence device "+d.Device+" got a warning: "+text)
			}
		}
	}
	faults.write(w, "! in the test run by %s, %s\n")
	warnings.write(w, "? in the test run by %s, %s\n")
}

// findings has each text once, with all the witnesses that say it.
type findings struct {
	texts []string
	by    map[string][]string
}

func (s *findings) add(who, text string) {
	if s.by == nil {
		s.by = map[string][]string{}
	}
	if s.by[text] == nil {
		s.texts = append(s.texts, text)
	}
	s.by[text] = append(s.by[text], who)
}

// write prints a line for each text; the format takes the witnesses and the text.
func (s *findings) write(w io.Writer, format string) {
	for _, text := range s.texts {
		fmt.Fprintf(w, format, strings.Join(s.by[text], ", "), text)
	}
}
