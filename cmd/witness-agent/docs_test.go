package main

import (
	"errors"
	"testing"

	"github.com/quorate/quorate/test/docs"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/agent"
	"github.com/quorate/quorate/witness/agent/leaseclient"
)

func TestDocumentedCommandsExist(t *testing.T) { docs.CheckCommands(t, newRoot()) }

// The checks are those of `witness-agent run --check`, except that the credential files are not
// opened.
func TestExampleFilesAreValid(t *testing.T) {
	docs.CheckExamples(t, "agent", func(file string) error {
		raw := must.ReadFile(t, file)
		config, configErr := agent.ParseConfig(raw)
		_, tasksErr := parseTasks(raw)
		_, clientErr := leaseclient.New(leaseclient.Config{Witnesses: config.Client.Witnesses})
		return errors.Join(configErr, tasksErr, clientErr)
	})
}
