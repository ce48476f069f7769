package task

import (
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
)

func TestOnlyTheResultLineOfACommandIsReported(t *testing.T) {
	const script = "echo secret; echo secret >&2; echo quorate_result=2 files; exit "
	for code, want := range map[string]string{
		"0": "command verify ran on n1. The command reports: 2 files",
		"1": "command verify failed with exit code 1: 2 files",
	} {
		config := Config{Host: "n1", Commands: map[string][]string{"verify": {"/bin/sh", "-c", script + code}}}
		var task api.Task
		task.Step.Command = "verify"
		outcome, err := config.runCommand(t.Context(), task)
		if err != nil {
			outcome.Text = err.Error()
		}
		must.Equal(t, outcome.Text, want)
	}
}
