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
	"github.com/quorate/quorate/witness/agent/task/memberconfig"
	"github.com/quorate/quorate/witness/agent/task/netfault"
	"github.com/quorate/quorate/witness/client"
)

// parseTasks returns the tasks in the contents of agent.yaml, and all errors in their
// configuration.
func parseTasks(raw []byte) ([]*task.Config, error) {
	var file struct {
		Tasks []*task.Config       `yaml:"tasks"`
		Rest  map[string]yaml.Node `yaml:",inline"`
	}
	err := agent.DecodeStrict(raw, &file)
	// agent.ParseConfig already reports YAML syntax errors.
	if err != nil && strings.HasPrefix(err.Error(), "yaml: ") {
		return nil, nil
	}
	return file.Tasks, errors.Join(err, task.ValidateConfigs(file.Tasks))
}

// startTasks starts a worker for each task, which runs the steps of recovery plans on this host.
// The returned function stops the workers and waits until they have exited.
func startTasks(ctx context.Context, c *agent.Config, tasks []*task.Config, log *slog.Logger) (end func(), err error) {
	ctx, cancel := context.WithCancel(ctx)
	var workers sync.WaitGroup
	end = func() {
		cancel()
		workers.Wait()
	}
	for _, t := range tasks {
		// Each worker has its own connections, so that its waiting requests cannot delay a lease
		// renewal.
		options := client.Options{HedgeDelay: task.HedgeDelay, KeepAlive: true}
		if t.NetworkDrills {
			options.Dial = netfault.DialExempt
			t.Witnesses = c.Client.Witnesses
		}
		witnesses, err := client.New(c.Client.Witnesses, c.Client.Identity, options)
		var w *task.Worker
		if err == nil {
			w, err = task.Open(t, c.StateDir, witnesses, log)
		}
		if err == nil && t.Drift != nil {
			err = startDriftReporter(ctx, c, t, log)
		}
		if err != nil {
			end()
			return nil, err
		}
		workers.Go(func() { w.Run(ctx) })
	}
	return end, nil
}

// startDriftReporter starts to report the configuration of this host's member to every witness,
// until ctx ends. The agent does not wait for the reporter when it exits, because the reporter can
// be stuck in a file system that does not respond.
func startDriftReporter(ctx context.Context, c *agent.Config, t *task.Config, log *slog.Logger) error {
	reporter := &memberconfig.Reporter{
		Config:    t.Drift,
		Cluster:   t.Cluster,
		Host:      t.Host,
		Witnesses: map[string]*client.Client{},
		Log:       log.With("cluster", t.Cluster),
	}
	for _, url := range c.Client.Witnesses {
		witness, err := client.New([]string{url}, c.Client.Identity, client.Options{KeepAlive: true})
		if err != nil {
			return err
		}
		reporter.Witnesses[url] = witness
	}
	go reporter.Run(ctx)
	return nil
}
