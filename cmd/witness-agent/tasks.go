package main

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"

	"go.yaml.in/yaml/v3"

	"github.com/quorate/quorate/witness/agent"
	"github.com/quorate/quorate/witness/agent/task"
	"github.com/quorate/quorate/witness/client"
)

// parseTasks reads the tasks of agent.yaml, with all their faults.
func parseTasks(raw []byte) ([]*task.Config, error) {
	var file struct {
		Tasks []*task.Config       `yaml:"tasks"`
		Rest  map[string]yaml.Node `yaml:",inline"`
	}
	err := agent.DecodeStrict(raw, &file)
	if err != nil && strings.HasPrefix(err.Error(), "yaml: ") { // agent.ParseConfig has said so
		return nil, nil
	}
	return file.Tasks, errors.Join(err, task.ValidateConfigs(file.Tasks))
}

// startTasks lets a worker listen for each task. end returns when all have ended what they were doing.
func startTasks(ctx context.Context, c *agent.Config, tasks []*task.Config, log *slog.Logger) (end func(), err error) {
	ctx, cancel := context.WithCancel(ctx)
	var all sync.WaitGroup
	end = func() {
		cancel()
		all.Wait()
	}
	for _, t := range tasks {
		// Connections of its own: those that wait must not be in the way of a renewal.
		witnesses, err := client.New(c.Client.Witnesses, c.Client.Identity, client.Options{HedgeDelay: task.HedgeDelay, KeepAlive: true})
		var w *task.Worker
		if err == nil {
			w, err = task.Open(t, c.StateDir, witnesses, log)
		}
		if err != nil {
			end()
			return nil, err
		}
		all.Go(func() { w.Run(ctx) })
	}
	return end, nil
}
