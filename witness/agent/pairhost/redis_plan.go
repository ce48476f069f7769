package pairhost

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/agent/driver/valkey"
)

// redisSetting is a setting that the adoption changes while the server runs.
type redisSetting struct {
	name, value string
	reason      string // reason completes the sentence "Set NAME to VALUE, ...".
}

// planChanges adds to the plan everything that the Redis server needs before the agent can manage
// it, and then runs the driver's checks. It changes nothing on the host.
func (s *redisServer) planChanges(ctx context.Context, p *plan) error {
	if err := s.readStatus(); err != nil {
		return err
	}
	s.checkLogins(p)
	if s.request.Self.IsPrimary() {
		if err := s.planSentinels(ctx, p); err != nil {
			return err
		}
	} else if s.info["master_link_status"] != "up" {
		p.Problemf("Repair the replica first, because it is not connected to its primary. " +
			"See the replica's log for the cause.")
	}
	if s.settings["appendonly"] != "yes" {
		p.Warnf("appendonly is off. If both servers restart, the writes since the last snapshot are lost.")
	}
	if err := s.planSettings(p); err != nil {
		return err
	}
	s.planUnit(p)
	s.planDriver(p)
	// The agent writes these files. Listing them makes a rollback restore or remove them.
	for _, name := range []string{valkey.CheckpointFile, valkey.StartRecordFile} {
		p.touched = append(p.touched, filepath.Join(s.settings["dir"], name))
	}
	s.checkOtherReplicas(p)
	return s.previewDriverChecks(ctx, p)
}

// checkOtherReplicas reports the replicas of the primary that will not be members.
func (s *redisServer) checkOtherReplicas(p *plan) {
	replicas, _ := strconv.Atoi(s.info["connected_slaves"]) // The server wrote this number.
	if s.request.Self.IsPrimary() && replicas > 1 {
		p.reportOtherReplicas(s.request.Synchronous)
	}
}

// previewDriverChecks adds the results of the agent's checks to the plan, without the warnings
// about settings that the plan corrects. The addresses are checked only after the changes.
func (s *redisServer) previewDriverChecks(ctx context.Context, p *plan) error {
	status, err := s.runDriverChecks(ctx, nil, driver.Cluster{})
	for _, setting := range s.listSettings() {
		status.Warnings = slices.DeleteFunc(status.Warnings, func(warning string) bool {
			return strings.Contains(warning, setting.name)
		})
	}
	addStatus(&p.Findings, status)
	return err
}

// runDriverChecks returns the status that the agent's driver would report. It does not call the
// driver's Status method, which would write a key. It leaves out the warning about Sentinels,
// because the adoption removes the pair from them.
func (s *redisServer) runDriverChecks(
	ctx context.Context, _ driver.Driver, cluster driver.Cluster,
) (driver.Status, error) {
	config := valkey.Config{User: s.login.User, RenameCommands: s.renamed, Synchronous: s.request.Synchronous}
	if s.network == "unix" {
		config.Socket = s.address
	} else {
		config.Address = s.address
	}
	if s.login.Password != "" {
		secret, err := memoryFile(s.login.Password)
		if err != nil {
			return driver.Status{}, err
		}
		defer secret.Close()
		config.PasswordFile = secret.Name()
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	status, err := valkey.Inspect(ctx, config, cluster)
	status.Warnings = slices.DeleteFunc(status.Warnings, func(text string) bool {
		return text == valkey.SentinelWarning
	})
	return status, err
}

// memoryFile returns a file that is on no disk, and that only this process can open by its name.
func memoryFile(content string) (*os.File, error) {
	fd, err := unix.MemfdCreate("password", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, err
	}
	f := os.NewFile(uintptr(fd), fmt.Sprint("/proc/self/fd/", fd))
	if _, err := f.WriteString(content); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// checkLogins records a problem unless both servers have the same login and the same command names.
// The agent requires that, and so do clients after a failover.
func (s *redisServer) checkLogins(p *plan) {
	self, peer := s.request.Self.Settings, s.request.Peer.Settings
	if self["user"] != peer["user"] || self["password"] != peer["password"] {
		p.Problemf("The two servers require different passwords. Clients could not log in after a failover. Set " +
			"the same requirepass on both servers, or use --login to name a user that exists on both.")
	}
	if self["rename-command"] != peer["rename-command"] {
		p.Problemf("The two servers have different rename-command settings. Make these settings identical on " +
			"both servers.")
	}
}

// listSettings returns the settings that must change so that this server can work in either role.
func (s *redisServer) listSettings() []redisSetting {
	primary, replica := primaryAndReplica(s.request)
	const forRejoin = "so that the server can replicate from its peer after a failover"
	settings := []redisSetting{
		{"replica-read-only", "yes", "so that a replica accepts no writes"},
		{"masteruser", replica.Settings["masteruser"], forRejoin},
		{"masterauth", replica.Settings["masterauth"], forRejoin},
	}
	if s.request.Synchronous && s.settings["min-replicas-max-lag"] == "0" {
		settings = append(settings, redisSetting{
			"min-replicas-max-lag",
			"2",
			"so that the primary detects an unreachable replica",
		})
	}
	if !s.request.Synchronous {
		settings = append(settings, redisSetting{
			"min-replicas-to-write",
			"0",
			"so that a newly promoted primary accepts writes even while it has no replica",
		})
	}
	bound := s.settings["bind"]
	own := s.request.Self.Address
	if bound != "" && !listensOn(strings.Fields(bound), own) {
		settings = append(settings, redisSetting{"bind", bound + " " + own, "so that clients and the peer can connect"})
	}
	// Protected mode rejects remote clients only while the default user has no password.
	if s.login.Password == "" && primary.Settings["protected-mode"] == "no" {
		settings = append(settings, redisSetting{"protected-mode", "no", "to match the primary. Anyone who can reach " +
			"the port can then use this server without a password"})
	}
	return slices.DeleteFunc(settings, func(setting redisSetting) bool {
		return s.settings[setting.name] == setting.value
	})
}

// planSettings plans a CONFIG SET for each setting that must change, followed by a CONFIG REWRITE
// that saves the settings. The replication password is not shown to the operator.
func (s *redisServer) planSettings(p *plan) error {
	path, err := filepath.EvalSymlinks(s.info["config_file"])
	if err != nil {
		return err
	}
	settings := s.listSettings()
	for _, setting := range settings {
		shown := setting.value
		if setting.name == "masterauth" {
			shown = "the value that it has on the current replica"
		}
		set := func(context.Context) error {
			_, err := s.do("CONFIG", "SET", setting.name, setting.value)
			return err
		}
		p.addChange(set, "Set %s to %s, %s.", setting.name, cmp.Or(shown, `""`), setting.reason)
	}
	if len(settings) > 0 {
		rewrite := func(context.Context) error {
			_, err := s.do("CONFIG", "REWRITE")
			return err
		}
		p.touched = append(p.touched, path)
		p.addChange(rewrite, "Save the changed settings in %s with CONFIG REWRITE.", path)
	}
	return nil
}

// planUnit plans a systemd drop-in that makes the server always start as a replica without a
// source. A primary that restarted empty would otherwise erase its replica. The option is on the
// command line, because CONFIG REWRITE on a primary would remove it from the configuration file.
func (s *redisServer) planUnit(p *plan) {
	command := strings.Join(s.unit.command, " ") + " --replicaof 127.0.0.1 0"
	override := dropIn(s.unit.name, "[Service]\nExecStart=\nExecStart="+command+"\nRestart=no\n")
	p.files = append(p.files, override)
	p.addChange(nil, "Write %s, so that the server always starts as a replica.", override.Path)
}

// planDriver plans the Redis section of agent.yaml and the password file that it names.
func (s *redisServer) planDriver(p *plan) {
	p.driver = map[string]any{"synchronous": s.request.Synchronous}
	if s.network == "unix" {
		p.driver["socket"] = s.address
	} else {
		p.driver["address"] = s.address
	}
	if len(s.renamed) > 0 {
		p.driver["rename_commands"] = s.renamed
	}
	if s.login.User != "" {
		p.driver["user"] = s.login.User
	}
	if s.login.Password != "" {
		p.driver["password_file"] = p.addSecret(clusterFile(s.request, ".password"), s.login.Password+"\n")
	}
}
