package pairhost

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/witness/agent"
	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/agent/pairproto"
	"github.com/quorate/quorate/witness/agent/selffence"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/client"
)

const (
	agentUnit       = "witness-agent.service"
	configDir       = "/etc/quorate"
	agentConfigPath = configDir + "/agent.yaml"
	agentStateDir   = "/var/lib/witness-agent"

	// checkTimeout limits each request to a server, a Sentinel or a witness.
	checkTimeout = 10 * time.Second
)

// agentConfig is the part of [agent.Config] that an adoption sets, in the order of the file. An
// adoption is the process that puts a running database pair under the agent's control.
type agentConfig struct {
	Witnesses []string     `yaml:"witnesses"`
	CA        string       `yaml:"ca"`
	Cert      string       `yaml:"cert"`
	Key       string       `yaml:"key"`
	Watchdog  string       `yaml:"watchdog,omitempty"`
	Reset     string       `yaml:"reset,omitempty"`
	Leases    []agentLease `yaml:"leases"`
}

// agentLease is one entry under "leases" in the agent's configuration file.
type agentLease struct {
	Name   string                    `yaml:"name"`
	Member string                    `yaml:"member"`
	Driver map[string]map[string]any `yaml:",inline"`
}

// clusterFile returns the path of a file that belongs to the cluster, such as its key.
func clusterFile(r *pairproto.Request, suffix string) string {
	return filepath.Join(configDir, r.Cluster+suffix)
}

// addSecret adds a file that only root can read, and returns its path.
func (p *plan) addSecret(path, content string) string {
	p.files = append(p.files, file{Path: path, Content: []byte(content), Mode: 0o600})
	return path
}

// planAgent adds the configuration, the credentials and the systemd drop-in of witness-agent to the
// plan. It records a problem if the agent is not installed or is already configured. server is the
// database's systemd unit. The driver's section of the plan must already be filled in.
func planAgent(ctx context.Context, request *pairproto.Request, server *unit, p *plan) error {
	agentService, err := showUnit(ctx, agentUnit)
	if err != nil {
		return err
	}
	if !agentService.isLoaded {
		p.Problemf("The systemd unit %s is missing or masked. Install the package quorate-agent.", agentUnit)
	}
	if _, err := os.Lstat(agentConfigPath); err == nil || agentService.isRunning() {
		p.Problemf("The agent is already configured in %s. Adoption would restart the agent and demote any primary "+
			"that it manages. If the agent is in use, add the pair to that file manually. Otherwise, remove the "+
			"file.", agentConfigPath)
	}
	config := agentConfig{
		Witnesses: request.Witnesses,
		CA:        p.addSecret(clusterFile(request, "-ca.pem"), request.CA),
		Cert:      p.addSecret(clusterFile(request, ".pem"), request.Credential.Certificate),
		Key:       p.addSecret(clusterFile(request, ".key"), request.Credential.Key),
		Watchdog:  planWatchdog(request, p),
	}
	if selffence.InContainer() {
		config.Reset = "none"
		p.Warnf("This host is a container, so the agent cannot reboot it if the database server fails to stop.")
	}
	p.driver["start"] = []string{"systemctl", "start", server.name}
	sections := map[string]map[string]any{string(request.Engine): p.driver}
	config.Leases = []agentLease{{Name: request.Cluster, Member: request.Self.Name, Driver: sections}}
	text := bytes.NewBufferString(fileHeader)
	encoder := yaml.NewEncoder(text)
	encoder.SetIndent(2)
	if err := encoder.Encode(config); err != nil {
		return err
	}
	// At a shutdown, the agent must hand over before the server stops.
	startOrder := dropIn(agentUnit, "[Unit]\nAfter="+server.name+"\n")
	p.files = append(p.files, startOrder)
	p.addSecret(agentConfigPath, text.String()) // The names of renamed commands are secrets.
	// A rollback also restores or removes the files in p.touched, although the plan does not write
	// them itself.
	p.touched = append(p.touched, filepath.Join(agentStateDir, request.Cluster+".json"))
	p.addChange(nil, "Write %s and the agent's credentials. Then enable and start the agent.", agentConfigPath)
	return nil
}

// planWatchdog returns the watchdog device that the agent will arm. If none is usable, it returns
// "" and adds a warning to the plan, or a problem if the request requires a watchdog.
func planWatchdog(r *pairproto.Request, p *plan) string {
	device, err := findWatchdog(hw.Root("/"))
	switch {
	case err == nil:
		p.addChange(nil,
			"Arm the watchdog %s. It resets the host if the primary loses its lease and cannot be stopped.",
			device)
	case r.RequireWatchdog:
		p.Problemf("--fencing self requires a hardware watchdog, and none is usable. Cause: %s.", err)
	default:
		p.Warnf("This host has no usable watchdog: %s. Without a watchdog, the host cannot reliably fence itself. If "+
			"its site fails, the failover waits until an operator confirms that the host is off.", err)
	}
	return device
}

// findWatchdog returns the path of an unused hardware watchdog, or an error that explains why none
// is usable. It does not open the device, because that would arm the watchdog.
func findWatchdog(root hw.Root) (string, error) {
	devices, _ := filepath.Glob(filepath.Join(string(root), "dev/watchdog[0-9]*")) // The pattern is valid.
	known := map[string]hw.Watchdog{}
	for _, w := range root.Watchdogs() {
		known[w.Name] = w
	}
	obstacle := errors.New("the host has no watchdog device. Load a watchdog driver, such as iTCO_wdt or ipmi_watchdog")
	for _, path := range devices {
		name := filepath.Base(path)
		// The file is optional.
		nowayout, _ := os.ReadFile(filepath.Join(string(root), "sys/class/watchdog", name, "nowayout"))
		switch w := known[name]; {
		case w.Soft:
			obstacle = fmt.Errorf("/dev/%s is a software watchdog (softdog), which cannot reset the host if the "+
				"kernel hangs", name)
		case w.Active:
			obstacle = fmt.Errorf("another program uses /dev/%s. "+
				"Check whether RuntimeWatchdogSec is set in the systemd configuration", name)
		case strings.TrimSpace(string(nowayout)) == "1":
			obstacle = fmt.Errorf("/dev/%s has the driver option `nowayout` set, so stopping the agent would reset "+
				"the host. Load the watchdog driver with nowayout=0", name)
		default:
			return "/dev/" + name, nil
		}
	}
	return "", obstacle
}

// verifyAgentConfig loads the new configuration as the agent will, and runs the driver's own
// checks. It also checks that the witnesses and the peer are reachable, and that the server's role
// has not changed. Failed checks are recorded as problems in the response.
func (h *host) verifyAgentConfig(ctx context.Context, e engine) error {
	raw, err := os.ReadFile(agentConfigPath)
	if err != nil {
		return err
	}
	config, err := agent.ParseConfig(raw)
	if err != nil {
		return fmt.Errorf("%s is invalid: %w", agentConfigPath, err)
	}
	findings := &h.response.Findings
	for _, witness := range config.Client.Witnesses {
		if err := checkWitness(ctx, witness, config.Client.Identity, h.request.Cluster); err != nil {
			findings.Problemf("The agent's test request to the witness %s failed. Check that the firewall allows the "+
				"connection. The error is: %s", witness, err)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, 2*checkTimeout)
	defer cancel()
	cluster := driver.Cluster{Self: endpointOf(&h.request.Self), Peers: []api.Endpoint{endpointOf(&h.request.Peer)}}
	status, err := e.runDriverChecks(ctx, config.Leases[0].Driver, cluster)
	if err != nil {
		return fmt.Errorf("the agent cannot query the server: %w", err)
	}
	if isPrimary := status.Role == driver.RolePrimary; isPrimary != h.request.Self.IsPrimary() {
		findings.Problemf("The server's role changed to %s during the adoption. Find out why before you try again.",
			status.Role)
	}
	addStatus(findings, status)
	if err := e.checkPeer(ctx); err != nil {
		findings.Problemf("This host cannot log in to the database server on %s. Replication requires this login. "+
			"Check the firewall and the passwords. The error is: %s", h.request.Peer.Name, err)
	}
	return nil
}

func endpointOf(s *pairproto.Server) api.Endpoint {
	return api.Endpoint{Member: s.Name, Addresses: []string{s.Address}, Port: s.Port}
}

// addStatus converts the result of a driver's checks into problems and warnings. A condition that
// prevents a promotion is a problem on the replica, but only a warning on the current primary.
func addStatus(f *pairproto.Findings, status driver.Status) {
	if status.IneligibleReason != "" {
		f.Problemf("The server cannot be a primary. Reason: %s.", strings.TrimSuffix(status.IneligibleReason, "."))
	}
	if status.NoFailover != "" && status.Role == driver.RolePrimary {
		f.Warnf("After a failover to the replica, this server could not become the primary again. Reason: %s.",
			strings.TrimSuffix(status.NoFailover, "."))
	} else if status.NoFailover != "" {
		f.Problemf("The server would never be promoted in a "+
			"failover. Reason: %s.", strings.TrimSuffix(status.NoFailover, "."))
	}
	for _, warning := range status.Warnings {
		f.Warnf("The agent reports: %s.", strings.TrimSuffix(warning, "."))
	}
}

// checkWitness checks that the agent's credentials can read the cluster from one witness.
func checkWitness(ctx context.Context, witness string, identity client.Identity, cluster string) error {
	client, err := client.New([]string{witness}, identity, client.Options{})
	if err != nil {
		return err
	}
	_, err = client.DoHedged(ctx, http.MethodGet, "/v1/clusters/"+url.PathEscape(cluster), nil, checkTimeout)
	return err
}

// startAgent enables and starts witness-agent. It records the start in the journal first, so that a
// rollback stops the agent even if this step is interrupted.
func startAgent(ctx context.Context, j *journal) error {
	j.AgentStarted = true
	if err := j.write(); err != nil {
		return err
	}
	if err := systemctl(ctx, "enable", "--now", agentUnit); err != nil {
		log, _ := exec.CommandContext(ctx, "journalctl", "--unit", agentUnit, "--lines=8", "--output=cat").Output()
		return fmt.Errorf("%w\n%s", err, strings.TrimSpace(string(log))) // The log is only a hint.
	}
	return nil
}

// stopAgent stops and disables witness-agent, but only if the adoption has started it.
func stopAgent(ctx context.Context, j *journal) error {
	if !j.AgentStarted {
		return nil
	}
	if err := systemctl(ctx, "disable", "--now", agentUnit); err != nil {
		return err
	}
	_ = systemctl(ctx, "reset-failed", agentUnit) // This fails for a unit that stopped cleanly and was unloaded.
	return nil
}
