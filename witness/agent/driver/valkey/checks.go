package valkey

import (
	"context"
	"fmt"

	"github.com/gomodule/redigo/redis"
	"golang.org/x/sys/unix"
)

// requirements lists the commands that the driver needs. Each probe has arguments that make it
// do nothing. The server checks the name and the ACL first, so its reply shows whether the agent
// could run the command.
var requirements = []struct {
	probe     command
	essential bool   // A server without the command is unfit.
	impact    string // What does not work without the command.
}{
	{command{"CONFIG", "GET", "port"}, true, "the agent cannot manage the server"},
	{command{"CONFIG", "SET", "quorate-probe", ""}, true, "the agent cannot promote or demote the server"},
	{command{"REPLICAOF", "127.0.0.1", "quorate-probe"}, true, "the agent cannot promote or demote the server"},
	{command{"CLIENT", "KILL", "ADDR", "0.0.0.0:0"}, true, "the agent cannot disconnect clients after a demotion"},
	{listSource, false, "the agent cannot verify the addresses that replicas announce"},
	{getMark, false, "the server's replication position is unknown after a restart"},
	{command{"BGSAVE", "quorate-probe"}, false, "the agent cannot save unreplicated writes in a snapshot after a failover"},
	{command{"SHUTDOWN", "quorate-probe"}, false, "the agent can stop the server only with SIGKILL"},
}

// commandCheck is the result of the last probe of the requirements. The probes count as errors in
// the server's statistics, so they are repeated only if the result may have changed.
type commandCheck struct {
	version             string // Identifies the server's process and its ACL.
	essential, optional []string
}

// checkCommands reports each unavailable command. It passes the essential ones to reject.
func (s *server) checkCommands(ctx context.Context, st state, r *report, reject func(string, ...any)) error {
	version := fmt.Sprint(st.run(), st.calls("acl|setuser"), st.calls("acl|load"))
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
		reject("%s", problem)
	}
	r.Warnings = append(r.Warnings, check.optional...)
	return nil
}

func (s *server) probeCommands(ctx context.Context, version string) (commandCheck, error) {
	var probes []command
	for _, required := range requirements {
		probes = append(probes, required.probe)
	}
	replies, err := s.queryLocal(ctx, probes...)
	if err != nil {
		return commandCheck{}, err
	}
	check := commandCheck{version: version}
	renamed := map[any]bool{}
	for i, required := range requirements {
		name := required.probe[0]
		unused := name == "BGSAVE" && s.DiscardDivergedData
		if !isUnavailable(replies[i]) || renamed[name] || unused {
			continue
		}
		renamed[name] = isUnknownCommand(replies[i])
		problem := fmt.Sprintf("%s: %v", required.impact, explain(required.probe, replies[i]))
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

// checkPersistence reports a server that cannot write its files. A primary stays fit for as long as
// it accepts writes.
func checkPersistence(st state, r *report) {
	if hasCode(st.pingErr, "MISCONF") {
		if r.IneligibleReason == "" {
			r.reject(cannotPersist, st.pingErr)
		}
		return
	}
	report := r.reject
	if st.isPrimary() {
		report = r.warn
	}
	takesSnapshots := st.settings["save"] != ""
	switch {
	case st.hasAOF() && st.info["aof_last_write_status"] == "err":
		report("the server cannot write its append-only file. Check the free space and the server's log")
	case takesSnapshots && st.info["rdb_last_bgsave_status"] == "err":
		report("the server could not save its last snapshot. Check the free space and the server's log, then run BGSAVE")
	case (takesSnapshots || st.hasAOF()) && isFull(st.settings["dir"]):
		report("the server cannot save its data, because the file system of %s is full", st.settings["dir"])
	case st.hasAOF() && st.info["aof_last_bgrewrite_status"] == "err":
		r.warn("the server could not rewrite its append-only file. Check the free space and the server's log")
	}
}

// minFreeSpace is in bytes. A full disk gains a few blocks whenever any program removes a file.
const minFreeSpace = 256 << 10

func isFull(dir string) bool {
	var fs unix.Statfs_t
	return unix.Statfs(dir, &fs) == nil && fs.Blocks > 0 && fs.Bavail*uint64(fs.Bsize) < minFreeSpace
}

// cannotAppend reports whether writes to the server's append-only file fail, or are about to.
func (st state) cannotAppend() bool {
	return st.hasAOF() && (st.info["aof_last_write_status"] == "err" || isFull(st.settings["dir"]))
}

// checkSettings warns of settings and limits that may cause trouble later.
func (s *server) checkSettings(st state, r *report) {
	if st.settings["replica-read-only"] == "no" {
		r.warn("replica-read-only is no, so the server can accept writes while it is a replica. " +
			"Set replica-read-only yes, both at run time and in the configuration file. " +
			"The agent corrects only the run-time value, and only on a replica")
	}
	if st.settings["requirepass"] != "" && st.settings["masterauth"] == "" {
		r.warn("requirepass is set but masterauth is not, so the server probably cannot replicate. Set masterauth")
	}
	if !s.Synchronous && st.settings.number("min-replicas-to-write") > 0 {
		r.warn("min-replicas-to-write is set, so a new primary rejects writes until a replica connects. " +
			"Set it to 0, or set `synchronous: true` in agent.yaml so that the agent manages the setting")
	}
	if s.Synchronous && st.settings.number("min-replicas-max-lag") > maxReplicaSilence {
		r.warn("min-replicas-max-lag is above %d, so the primary accepts writes long after losing its replica. "+
			"Set min-replicas-max-lag to %d", maxReplicaSilence, defaultMaxLag)
	}
	if st.isAtMaxClients() {
		r.warn("the server rejects new connections, because it has reached maxclients (%d). "+
			"Raise maxclients or close client connections", st.info.number("maxclients"))
	}
	limit := st.info.number("maxmemory")
	if limit == 0 || st.isPrimary() {
		return
	}
	if st.settings["replica-ignore-maxmemory"] == "no" {
		r.warn("replica-ignore-maxmemory is no, so the replica may evict keys that the primary keeps. Set it to yes")
	}
	if st.info["maxmemory_policy"] == "noeviction" && st.info.number("used_memory") > limit {
		r.warn("the replica uses more memory than maxmemory, and would reject writes as the primary. Raise maxmemory")
	}
}

// SentinelWarning is the warning about a server that a Sentinel monitors.
const SentinelWarning = "a Sentinel monitors the server, and may promote a replica without the lease. " +
	"Stop all Sentinels that monitor this server"

// checkSentinels warns of Sentinels, which subscribe to a channel on every server that they monitor.
// The check is skipped if the agent may not run PUBSUB.
func (s *server) checkSentinels(ctx context.Context, st state, r *report) {
	if st.info.number("pubsub_channels") == 0 {
		return
	}
	replies, err := s.control.query(ctx, anyRun, command{"PUBSUB", "NUMSUB", "__sentinel__:hello"})
	if err != nil {
		return
	}
	if counts, _ := redis.IntMap(replies[0], nil); counts["__sentinel__:hello"] > 0 {
		r.warn(SentinelWarning)
	}
}
