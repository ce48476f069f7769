package pairhost

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/quorate/quorate/witness/agent/pairproto"
)

const (
	// helloChannel is where each Sentinel announces itself on the servers it monitors, every 2 s.
	helloChannel = "__sentinel__:hello"
	helloWait    = 5 * time.Second
)

// sentinel is one Sentinel that monitors the pair.
type sentinel struct {
	Address string `json:"address"`
	Name    string `json:"name"` // Name is the Sentinel's name for the pair.
	// Master is the response to SENTINEL MASTER. A rollback recreates the monitoring from it.
	Master map[string]string `json:"master"`
}

// listSentinelClients returns the addresses of the Sentinels that are connected to a server.
func listSentinelClients(conn redis.Conn) ([]string, error) {
	clients, err := redis.String(conn.Do("CLIENT", "LIST"))
	if err != nil {
		return nil, fmt.Errorf("CLIENT LIST failed: %w", err)
	}
	var addresses []string
	for line := range strings.Lines(clients) {
		fields := parseFields(line, " ", "=")
		if strings.HasPrefix(fields["name"], "sentinel-") && strings.HasSuffix(fields["name"], "-cmd") {
			addresses = append(addresses, fields["addr"])
		}
	}
	return addresses, nil
}

// listenForSentinels collects the Sentinels that announce themselves on the server's hello channel.
// It returns when it has found the expected number, or when no more have appeared in time.
func (s *redisServer) listenForSentinels(ctx context.Context, expected int) ([]sentinel, error) {
	conn, err := s.dialLocal(ctx)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	subscription := redis.PubSubConn{Conn: conn}
	if err := subscription.Subscribe(helloChannel); err != nil {
		return nil, err
	}
	var found []sentinel
	for deadline := time.Now().Add(helloWait); len(found) < expected && time.Now().Before(deadline); {
		switch message := subscription.ReceiveWithTimeout(helloWait).(type) {
		case redis.Message:
			// The fields begin with the Sentinel's address, port, ID and epoch, and the pair's
			// name.
			if fields := strings.Split(string(message.Data), ","); len(fields) >= 5 {
				found = addSentinel(found, net.JoinHostPort(fields[0], fields[1]), fields[4])
			}
		case redis.Error:
			return nil, fmt.Errorf("SUBSCRIBE %s failed: %w", helloChannel, message)
		case error:
			return found, nil // No other Sentinel has announced itself in time.
		}
	}
	return found, nil
}

// addSentinel appends a Sentinel to the list, unless the list already contains it.
func addSentinel(list []sentinel, address, name string) []sentinel {
	if slices.ContainsFunc(list, func(s sentinel) bool { return s.Address == address && s.Name == name }) {
		return list
	}
	return append(list, sentinel{Address: address, Name: name})
}

// findSentinels returns every Sentinel that monitors the pair, including those that only other
// Sentinels know. A Sentinel that cannot be queried is recorded as a problem in f, because it would
// keep managing the pair.
func (s *redisServer) findSentinels(ctx context.Context, f *pairproto.Findings) ([]sentinel, error) {
	clients, err := listSentinelClients(s.conn)
	if err != nil || len(clients) == 0 {
		return nil, err
	}
	found, err := s.listenForSentinels(ctx, len(clients))
	if err != nil {
		return nil, err
	}
	if len(found) == 0 {
		f.Problemf("Cannot remove this pair from its Sentinels, because their listening addresses are unknown. Run "+
			"SENTINEL REMOVE on each Sentinel yourself. The Sentinels connect from %s.", strings.Join(clients, ", "))
	}
	for i := 0; i < len(found); i++ { // The list grows in this loop.
		peers, err := s.querySentinel(ctx, &found[i])
		if err != nil {
			f.Problemf("The Sentinel at %s cannot be queried. The adoption must remove this pair from it, or it "+
				"could start its own failover. If it is stopped, start it. If it requires a password, use "+
				"`--sentinel-login default`. If it no longer exists, run SENTINEL RESET %s on the other Sentinels. "+
				"The error is: %s",
				found[i].Address, found[i].Name, err)
		}
		for _, address := range peers {
			found = addSentinel(found, address, found[i].Name)
		}
	}
	slices.SortFunc(found, func(a, b sentinel) int { return strings.Compare(a.Address, b.Address) })
	return found, nil
}

// dialSentinel connects to a Sentinel with the operator's Sentinel login. If there is none, it
// tries no login and then the login of the server.
func (s *redisServer) dialSentinel(ctx context.Context, address string) (conn redis.Conn, err error) {
	logins := []pairproto.Login{{}, s.login}
	if s.request.SentinelLogin.Password != "" {
		logins = []pairproto.Login{s.request.SentinelLogin}
	}
	conn, _, err = dialWithAnyLogin(ctx, "tcp", address, logins, nil)
	return conn, err
}

// querySentinel stores a Sentinel's settings for the pair in target.Master, and returns the
// addresses of the other Sentinels that it knows. Master stays nil if the Sentinel no longer
// monitors the pair.
func (s *redisServer) querySentinel(ctx context.Context, target *sentinel) (peers []string, err error) {
	conn, err := s.dialSentinel(ctx, target.Address)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	target.Master, err = redis.StringMap(conn.Do("SENTINEL", "MASTER", target.Name))
	if isUnknownMaster(err) {
		return nil, nil // The pair was removed there, and the other Sentinels do not know that.
	}
	if err != nil {
		return nil, err
	}
	others, err := redis.Values(conn.Do("SENTINEL", "SENTINELS", target.Name))
	for _, other := range others {
		fields, err := redis.StringMap(other, nil)
		if err != nil {
			return nil, err
		}
		peers = append(peers, net.JoinHostPort(fields["ip"], fields["port"]))
	}
	return peers, err
}

// isUnknownMaster reports whether err means that a Sentinel does not monitor the named pair.
func isUnknownMaster(err error) bool {
	return err != nil && strings.Contains(err.Error(), "No such master")
}

// planSentinels tells the operator from which Sentinels the pair will be removed, and warns about
// the consequences. It records a problem if a Sentinel is running a failover.
func (s *redisServer) planSentinels(ctx context.Context, p *plan) error {
	sentinels, err := s.findSentinels(ctx, &p.Findings)
	if err != nil {
		return err
	}
	var addresses, names []string
	for _, found := range sentinels {
		if found.Master == nil {
			continue
		}
		addresses = append(addresses, found.Address)
		names = append(names, found.Name)
		if strings.Contains(found.Master["flags"], "failover_in_progress") {
			p.Problemf("The Sentinel at %s is running a failover of this pair. Wait until the failover has finished.",
				found.Address)
		}
		if script := cmp.Or(found.Master["client-reconfig-script"], found.Master["notification-script"]); script != "" {
			p.Warnf("The Sentinel at %s will no longer run the script %s for this pair. A rollback of the adoption "+
				"does not restore this setting.",
				found.Address, script)
		}
	}
	if len(addresses) == 0 {
		return nil
	}
	slices.Sort(names)
	p.sentinelNames = slices.Compact(names)
	name := strings.Join(p.sentinelNames, " and ")
	p.addChange(nil, "Stop monitoring %s on the Sentinels at %s.", name, strings.Join(addresses, ", "))
	p.Warnf("The existing Sentinels will no longer tell clients the primary's address (master name %s). The "+
		"witnesses can do that instead. Before you continue, set `sentinel.listen` on the witnesses, and list the "+
		"witnesses as Sentinels in each client (docs/guides/client-routing.md).", name)
	return nil
}

// leaveSentinels removes the pair from every Sentinel, and confirms that none stays connected. It
// first saves the Sentinels' settings in the journal for a rollback.
func (s *redisServer) leaveSentinels(ctx context.Context, j *journal) error {
	var f pairproto.Findings
	sentinels, err := s.findSentinels(ctx, &f)
	if err != nil {
		return err
	}
	if len(f.Problems) > 0 {
		return errors.New(strings.Join(f.Problems, "\n"))
	}
	j.Sentinels = slices.DeleteFunc(sentinels, func(found sentinel) bool { return found.Master == nil })
	if err := j.write(); err != nil {
		return err
	}
	for _, target := range j.Sentinels {
		err := s.runSentinelCommand(ctx, target.Address, "REMOVE", target.Name)
		if err != nil && !isUnknownMaster(err) {
			return err
		}
	}
	return pollUntilSuccess(ctx, checkTimeout, func() error {
		clients, err := listSentinelClients(s.conn)
		if len(clients) > 0 {
			return fmt.Errorf("a Sentinel is still connected from %s. Run SENTINEL REMOVE on that Sentinel", clients[0])
		}
		return err
	})
}

// runSentinelCommand runs a subcommand of SENTINEL on the Sentinel at the given address.
func (s *redisServer) runSentinelCommand(ctx context.Context, address, command string, args ...any) error {
	conn, err := s.dialSentinel(ctx, address)
	if err == nil {
		defer conn.Close()
		_, err = conn.Do("SENTINEL", append([]any{command}, args...)...)
	}
	if err != nil {
		return fmt.Errorf("SENTINEL %s failed at %s: %w", command, address, err)
	}
	return nil
}

// rejoinSentinels makes the Sentinels monitor the pair again, with their saved settings. A Sentinel
// does not reveal its login for the servers, so it gets the login and the command names that the
// adoption used.
func (s *redisServer) rejoinSentinels(ctx context.Context, sentinels []sentinel) error {
	var failures []error
	for _, target := range sentinels {
		master := target.Master
		err := s.runSentinelCommand(ctx, target.Address, "MONITOR",
			target.Name, master["ip"], master["port"], master["quorum"])
		if err != nil && !strings.Contains(err.Error(), "Duplicate") {
			failures = append(failures, err)
			continue
		}
		settings := []any{target.Name}
		for _, name := range []string{"down-after-milliseconds", "failover-timeout", "parallel-syncs"} {
			settings = append(settings, name, master[name])
		}
		for command, name := range s.renamed {
			settings = append(settings, "rename-command", command, name)
		}
		if s.login.Password != "" {
			settings = append(settings, "auth-pass", s.login.Password)
		}
		if s.login.User != "" {
			settings = append(settings, "auth-user", s.login.User)
		}
		failures = append(failures, s.runSentinelCommand(ctx, target.Address, "SET", settings...))
	}
	return errors.Join(failures...)
}

// pollUntilSuccess calls check until it succeeds, and returns its last error after the timeout.
func pollUntilSuccess(ctx context.Context, timeout time.Duration, check func() error) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		err := check()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(100 * time.Millisecond):
		}
	}
}

// parseFields splits a text such as "a=1 b=2" into its names and values.
func parseFields(text, separator, assignment string) map[string]string {
	fields := map[string]string{}
	for field := range strings.SplitSeq(text, separator) {
		if name, value, ok := strings.Cut(strings.TrimSpace(field), assignment); ok {
			fields[name] = value
		}
	}
	return fields
}
