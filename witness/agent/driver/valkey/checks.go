package valkey

import (
	"context"
	"fmt"

	"github.com/gomodule/redigo/redis"
	"golang.org/x/sys/unix"
)

// requiredCommands lists the commands that the driver needs. Each probe has arguments that make it
// do nothing. The server checks the name and the ACL first, so its reply shows whether the agent
// could run the command.
var requiredCommands = []struct {
	probe     command
	essential bool   // essential means that a replica without the command cannot be promoted.
	impact    string // impact describes what does not work without the command.
}{
	{command{"CONFIG", "GET", "port"}, true, "the agent cannot manage the server"},
	{command{"CONFIG", "SET", "quorate-probe", ""}, true, "the agent cannot promote or demote the server"},
	{command{"REPLICAOF", "127.0.0.1", "quorate-probe"}, true, "the agent cannot promote or demote the server"},
	{command{"CLIENT", "KILL", "ADDR", "0.0.0.0:0"}, true, "clients would stay connected after a demotion"},
	{listSource, false, "the agent cannot verify the addresses that replicas announce"},
	{getMark, false, "the agent cannot read the key that stores the replication position"},
	{
		command{"BGSAVE", "quorate-probe"},
		false,
		"the agent would be unable to save unreplicated writes in a failover",
	},
	{command{"SHUTDOWN", "quorate-probe"}, false, "the agent can stop the server only with SIGKILL"},
}

// commandCheck is the result of the last probe of the required commands. The probes count as errors
// in the server's statistics, so they are repeated only if the result may have changed.
type commandCheck struct {
	version             string // version identifies the server's process and its ACL.
	essential, optional []string
}

// checkCommands reports each required command that the agent cannot run. It passes the essential
// ones to reportEssential, and adds the others to r as warnings.
func (s *server) checkCommands(
	ctx context.Context, st serverState, r *report, reportEssential func(string, ...any),
) error {
	version := fmt.Sprint(st.runID(), st.commandCalls("acl|setuser"), st.commandCalls("acl|load"))
	s.mu.Lock()
	check := s.commands
	s.mu.Unlock()
	if check.version != version {
		var err error
		if check, err = s.probeCommands(ctx, version); err != nil {
			return err
		}
		s.mu.Lock()
		s.commands = check
		s.mu.Unlock()
	}
	for _, problem := range check.essential {
		reportEssential("%s", problem)
	}
	r.Warnings = append(r.Warnings, check.optional...)
	return nil
}

// probeCommands sends the probes of all required commands, and returns a message for each command
// that is renamed, disabled or forbidden. A renamed command is reported only once, even if several
// probes use it.
func (s *server) probeCommands(ctx context.Context, version string) (commandCheck, error) {
	var probes []command
	for _, required := range requiredCommands {
		probes = append(probes, required.probe)
	}
	replies, err := s.queryLocal(ctx, probes...)
	if err != nil {
		return commandCheck{}, err
	}
	check := commandCheck{version: version}
	renamed := map[any]bool{}
	for i, required := range requiredCommands {
		name := required.probe[0]
		unused := name == "BGSAVE" && s.DiscardDivergedData
		if !isUnavailable(replies[i]) || renamed[name] || unused {
			continue
		}
		renamed[name] = isUnknownCommand(replies[i])
		problem := fmt.Sprintf("%s. Cause: %v", required.impact, explainReply(required.probe, replies[i]))
		if required.essential {
			check.essential = append(check.essential, problem)
		} else {
			check.optional = append(check.optional, problem)
		}
	}
	return check, nil
}

const cannotPersist = "the server rejects writes because it cannot write to its disk. " +
	"Check the free space and the server's log. The server replied: %v"

// checkPersistence reports a server that cannot write its files. Such a replica is ineligible for
// promotion. A primary only gets a warning for as long as it accepts writes. A server that rejects
// writes for this reason answers even PING with the error MISCONF.
func checkPersistence(st serverState, findings *report) {
	if hasCode(st.pingErr, "MISCONF") {
		if findings.IneligibleReason == "" {
			findings.markIneligible(cannotPersist, st.pingErr)
		}
		return
	}
	addProblem := findings.markIneligible
	if st.isPrimary() {
		addProblem = findings.addWarning
	}
	takesSnapshots := st.settings["save"] != ""
	switch {
	case st.hasAOF() && st.info["aof_last_write_status"] == "err":
		addProblem("the server cannot write its append-only file. Check the free space and the server's log")
	case takesSnapshots && st.info["rdb_last_bgsave_status"] == "err":
		addProblem("the server could not save its last snapshot. " +
			"Check the free space and the server's log, then run BGSAVE")
	case (takesSnapshots || st.hasAOF()) && isDiskFull(st.settings["dir"]):
		addProblem("the server cannot save its data, because the file system that contains %s is "+
			"full", st.settings["dir"])
	case st.hasAOF() && st.info["aof_last_bgrewrite_status"] == "err":
		findings.addWarning("the server could not rewrite its append-only file. " +
			"Check the free space and the server's log")
	}
}

// minFreeSpace is in bytes. A full disk gains a few blocks whenever any program removes a file.
const minFreeSpace = 256 << 10

// isDiskFull reports whether the file system of dir is known to have less than minFreeSpace
// available.
func isDiskFull(dir string) bool {
	var fs unix.Statfs_t
	return unix.Statfs(dir, &fs) == nil && fs.Blocks > 0 && fs.Bavail*uint64(fs.Bsize) < minFreeSpace
}

// cannotAppend reports whether writes to the server's append-only file fail, or are about to.
func (st serverState) cannotAppend() bool {
	return st.hasAOF() && (st.info["aof_last_write_status"] == "err" || isDiskFull(st.settings["dir"]))
}

// checkSettings warns of settings and limits that may cause trouble later.
func (s *server) checkSettings(st serverState, findings *report) {
	if st.settings["replica-read-only"] == "no" {
		findings.addWarning("replica-read-only is set to `no`, so the server can accept writes while it is a " +
			"replica. Set replica-read-only yes, both at run time and in the configuration file")
	}
	if st.settings["requirepass"] != "" && st.settings["masterauth"] == "" {
		findings.addWarning("requirepass is set but masterauth is not, so the server probably cannot replicate. " +
			"Set masterauth")
	}
	if !s.Synchronous && st.settings.number("min-replicas-to-write") > 0 {
		findings.addWarning("min-replicas-to-write is set, so a new primary would reject writes until a replica " +
			"connects. Set min-replicas-to-write to 0, or set `synchronous: true` in agent.yaml so that the agent " +
			"manages the setting")
	}
	if s.Synchronous && st.settings.number("min-replicas-max-lag") > maxReplicaSilence {
		findings.addWarning("min-replicas-max-lag is above %d seconds, so a failover could lose writes. Set "+
			"min-replicas-max-lag to %d, the recommended value", maxReplicaSilence, defaultMaxLag)
	}
	if st.isAtMaxClients() {
		findings.addWarning("the server rejects new connections, because it has reached maxclients (%d). "+
			"Raise maxclients or close client connections", st.info.number("maxclients"))
	}
	limit := st.info.number("maxmemory")
	if limit == 0 || st.isPrimary() {
		return
	}
	if st.settings["replica-ignore-maxmemory"] == "no" {
		findings.addWarning("replica-ignore-maxmemory is set to `no`, so the replica may evict keys that the primary " +
			"keeps. Set it to `yes`")
	}
	if st.info["maxmemory_policy"] == "noeviction" && st.info.number("used_memory") > limit {
		findings.addWarning("the replica uses more memory than maxmemory, so it would reject writes if it were " +
			"promoted. Raise maxmemory")
	}
}

// SentinelWarning is the warning about a server that a Sentinel monitors.
const SentinelWarning = "a Sentinel monitors the server, and could cause split-brain by promoting a replica on its " +
	"own. Stop all Sentinels that monitor this server"

// checkSentinels warns of Sentinels, which subscribe to a channel on every server that they
// monitor. The check is skipped if the agent may not run PUBSUB.
func (s *server) checkSentinels(ctx context.Context, st serverState, r *report) {
	if st.info.number("pubsub_channels") == 0 {
		return
	}
	replies, err := s.control.query(ctx, anyRunID, command{"PUBSUB", "NUMSUB", "__sentinel__:hello"})
	if err != nil {
		return
	}
	if counts, _ := redis.IntMap(replies[0], nil); counts["__sentinel__:hello"] > 0 {
		r.addWarning(SentinelWarning)
	}
}
