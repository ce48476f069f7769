package sentinel

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
)

// redisVersion is the version of Sentinel whose replies the port reproduces.
const redisVersion = "7.0.0"

// request is a command without its name. state and caller are unset for a public command.
type request struct {
	args   []string
	state  *witness.State
	caller access.Caller
}

// requirement is what a command needs before it runs.
type requirement int

const (
	needsConfirmedState requirement = iota // The command also needs access.
	needsAccess                            // The command reveals nothing about a cluster.
	needsNothing
)

// command describes a command or a subcommand.
type command struct {
	minArgs, maxArgs int
	needs            requirement
	// isForSubscribers allows the command on a RESP2 connection that has subscriptions.
	isForSubscribers bool
	run              func(*session, request)
}

// commands has all commands by their lowercase names. A subcommand is named as in Redis.
var commands = map[string]command{
	"auth":  {minArgs: 1, maxArgs: maxArguments, needs: needsNothing, run: (*session).runAuth},
	"hello": {maxArgs: maxArguments, needs: needsNothing, run: (*session).runHello},
	"quit":  {maxArgs: maxArguments, needs: needsNothing, isForSubscribers: true, run: (*session).runQuit},
	"ping":  {maxArgs: 1, needs: needsAccess, isForSubscribers: true, run: (*session).runPing},
	"role":  {run: (*session).runRole},
	"info":  {maxArgs: maxArguments, run: (*session).runInfo},

	"subscribe":    subscriptionCommand(1, (*session).runSubscribe),
	"psubscribe":   subscriptionCommand(1, (*session).runPatternSubscribe),
	"unsubscribe":  subscriptionCommand(0, (*session).runUnsubscribe),
	"punsubscribe": subscriptionCommand(0, (*session).runPatternUnsubscribe),

	"client|id":      {needs: needsAccess, run: func(c *session, _ request) { c.out.addInteger(c.id) }},
	"client|getname": {needs: needsAccess, run: (*session).runGetName},
	"client|setname": {minArgs: 1, maxArgs: 1, needs: needsAccess, run: (*session).runSetName},
	"client|setinfo": {minArgs: 2, maxArgs: 2, needs: needsAccess, run: (*session).runNoop},
	// rueidis and valkey-go enable tracking on every connection, and give up if that fails.
	"client|tracking": {minArgs: 1, maxArgs: maxArguments, needs: needsAccess, run: (*session).runNoop},
	"client|no-evict": {minArgs: 1, maxArgs: 1, needs: needsAccess, run: (*session).runNoop},
	"client|no-touch": {minArgs: 1, maxArgs: 1, needs: needsAccess, run: (*session).runNoop},

	"sentinel|masters":                 {run: (*session).runMasters},
	"sentinel|myid":                    {needs: needsAccess, run: (*session).runMyID},
	"sentinel|get-master-addr-by-name": {minArgs: 1, maxArgs: 1, run: (*session).runGetMasterAddr},
	"sentinel|master":                  masterCommand((*session).addMaster),
	"sentinel|replicas":                masterCommand((*session).addReplicas),
	"sentinel|slaves":                  masterCommand((*session).addReplicas),
	"sentinel|sentinels":               masterCommand((*session).addSentinels),
	"sentinel|ckquorum":                masterCommand((*session).addQuorum),

	"sentinel|failover":               refusedCommand("move the primary", "witnessctl switchover CLUSTER"),
	"sentinel|is-master-down-by-addr": refusedCommand("see the state of a cluster", "witnessctl cluster show CLUSTER"),
	"sentinel|simulate-failure":       refusedCommand("test a failover", "witnessctl cluster test-fencing CLUSTER"),

	"sentinel|monitor":     refusedCommand("add a cluster", "witnessctl cluster adopt --redis HOST,HOST"),
	"sentinel|remove":      refusedCommand("remove a cluster", "witnessctl config remove cluster/CLUSTER"),
	"sentinel|set":         refusedConfigCommand,
	"sentinel|reset":       refusedConfigCommand,
	"sentinel|config":      refusedConfigCommand,
	"sentinel|flushconfig": refusedConfigCommand,
	"sentinel|debug":       refusedConfigCommand,
	"acl": refusedCommand("give a client access to this port",
		"witnessctl access grant NAME viewer"),
	"client|kill":  refusedCommand("revoke a client's access", "witnessctl access revoke NAME viewer"),
	"client|pause": refusedCommand("move the primary", "witnessctl switchover CLUSTER"),
	"publish":      refusedCommand("see the events of the witnesses", "witnessctl events"),
	"shutdown":     refusedCommand("remove a witness", "witnessctl witness remove NAME"),
}

var refusedConfigCommand = refusedCommand("change the configuration", "witnessctl apply -f FILE")

// refusedCommand returns a command that only names its replacement.
func refusedCommand(purpose, replacement string) command {
	text := fmt.Sprintf("ERR the Sentinel port of a Quorate witness is read-only. To %s, run `%s`",
		purpose, replacement)
	return command{maxArgs: maxArguments, needs: needsAccess, run: func(c *session, _ request) { c.out.addError(text) }}
}

// findCommand returns the command that args start with, its name and its arguments. The text of the
// error is the reply of Redis.
func findCommand(args []string) (cmd command, name string, rest []string, err error) {
	name, rest = strings.ToLower(args[0]), args[1:]
	hasSubcommands := name == "sentinel" || name == "client"
	if hasSubcommands {
		if len(rest) == 0 {
			return cmd, name, rest, newArityError(name)
		}
		name, rest = name+"|"+strings.ToLower(rest[0]), rest[1:]
	}
	cmd, isKnown := commands[name]
	switch {
	case !isKnown && hasSubcommands:
		err = fmt.Errorf("unknown subcommand '%s'", textutil.TruncateName(args[1]))
	case !isKnown || strings.Contains(args[0], "|"):
		err = fmt.Errorf("unknown command '%s'", textutil.TruncateName(args[0]))
	case len(rest) < cmd.minArgs || len(rest) > cmd.maxArgs:
		err = newArityError(name)
	}
	return cmd, name, rest, err
}

func newArityError(name string) error {
	return fmt.Errorf("wrong number of arguments for '%s' command", name)
}

// runCommand adds the reply to one command, or closes the connection.
func (c *session) runCommand(args []string) {
	c.server.commandCount.Inc()
	cmd, name, args, err := findCommand(args)
	if err != nil {
		c.out.addError("ERR " + err.Error())
		return
	}
	if c.acceptsOnlySubscriberCommands() && !cmd.isForSubscribers {
		c.out.addError("ERR Can't execute '" + name +
			"': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context")
		return
	}
	if cmd.needs == needsNothing {
		cmd.run(c, request{args: args})
		return
	}
	state := c.server.Node.State()
	if cmd.needs == needsConfirmedState {
		confirmed, ok := c.confirmOrDisconnect()
		if !ok {
			return
		}
		state = confirmed
	}
	caller, ok := c.admitClient(state)
	if !ok {
		// Correctly configured clients may send other commands before they authenticate.
		if cmd.needs == needsConfirmedState {
			c.server.OnRejected(c.remote, "the client has no valid credentials")
		}
		c.out.addError("NOAUTH Authentication required.")
		return
	}
	cmd.run(c, request{args, state, caller})
}

func (c *session) runAuth(r request) {
	user, password := defaultUser, r.args[len(r.args)-1]
	switch {
	case len(r.args) > 2:
		c.out.addError("ERR syntax error")
		return
	case len(r.args) == 2:
		user = r.args[0]
	}
	if c.logIn(user, password) {
		c.out.addStatus("OK")
	}
}

// runHello runs HELLO [VERSION [AUTH USER PASSWORD] [SETNAME NAME]].
func (c *session) runHello(r request) {
	version := 2
	if c.out.isRESP3 {
		version = 3
	}
	if len(r.args) > 0 {
		var err error
		if version, err = strconv.Atoi(r.args[0]); err != nil {
			c.out.addError("ERR Protocol version is not an integer or out of range")
			return
		}
		if version != 2 && version != 3 {
			c.out.addError("NOPROTO unsupported protocol version")
			return
		}
		if !c.applyHelloOptions(r.args[1:]) {
			return
		}
	}
	if _, ok := c.admitClient(c.server.Node.State()); !ok {
		c.out.addError("NOAUTH HELLO must be called with the client already authenticated, " +
			"otherwise the HELLO AUTH <user> <pass> option can be used to authenticate the client " +
			"and select the RESP protocol version at the same time")
		return
	}
	c.out.isRESP3 = version == 3
	c.out.startMap(6)
	c.out.addStrings("server", "redis", "version", redisVersion, "proto")
	c.out.addInteger(version)
	c.out.addStrings("id")
	c.out.addInteger(c.id)
	c.out.addStrings("mode", "sentinel", "modules")
	c.out.startArray(0)
}

// applyHelloOptions reports whether all options were accepted. Otherwise it adds the error reply.
func (c *session) applyHelloOptions(options []string) bool {
	var login []string
	name := c.name
	for len(options) > 0 {
		switch option := strings.ToLower(options[0]); {
		case option == "auth" && len(options) >= 3:
			login, options = options[1:3], options[3:]
		case option == "setname" && len(options) >= 2:
			name, options = options[1], options[2:]
		default:
			c.out.addError("ERR Syntax error in HELLO option '" + textutil.TruncateName(options[0]) + "'")
			return false
		}
	}
	return (login == nil || c.logIn(login[0], login[1])) && c.setName(name)
}

func (c *session) runQuit(request) {
	c.isQuitting = true
	c.out.addStatus("OK")
}

func (c *session) runPing(r request) {
	switch {
	case c.acceptsOnlySubscriberCommands():
		c.out.startArray(2)
		c.out.addStrings("pong", strings.Join(r.args, ""))
	case len(r.args) == 1:
		c.out.addStrings(r.args[0])
	default:
		c.out.addStatus("PONG")
	}
}

func (c *session) runGetName(request) {
	if c.name == "" {
		c.out.addNull('$')
	} else {
		c.out.addStrings(c.name)
	}
}

func (c *session) runSetName(r request) {
	if c.setName(r.args[0]) {
		c.out.addStatus("OK")
	}
}

// runNoop accepts a setting that has no effect, because the port has no keys and no list of clients.
func (c *session) runNoop(request) { c.out.addStatus("OK") }

// setName reports whether a connection name is valid. Otherwise it adds the error reply.
func (c *session) setName(name string) bool {
	if strings.ContainsFunc(name, func(r rune) bool { return r < '!' || r > '~' }) {
		c.out.addError("ERR Client names cannot contain spaces, newlines or special characters.")
		return false
	}
	c.name = name
	return true
}
