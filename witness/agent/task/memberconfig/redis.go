package memberconfig

import (
	"context"
	"regexp"
	"strings"

	"github.com/quorate/quorate/witness/agent/driver/valkey"
)

// Redis configures how the agent connects to the local Redis or Valkey server. The fields have the
// same meaning as in [valkey.Config].
type Redis struct {
	Socket         string            `yaml:"socket"`
	Address        string            `yaml:"address"`
	User           string            `yaml:"user"`
	PasswordFile   string            `yaml:"password_file"`
	RenameCommands map[string]string `yaml:"rename_commands"`
}

var (
	// redisRoleSettings are changed when the role changes.
	redisRoleSettings = namePattern(`replicaof replica-read-only min-replicas-(to-write|max-lag) repl-backlog-ttl`)
	// redisHostSettings name a host or its files.
	redisHostSettings = namePattern(`bind bind-source-addr port tls-port unixsocket dir pidfile logfile aclfile
		syslog-ident replica-announce-(ip|port) cluster-announce-.* availability-zone tls-(client-)?(cert|key)-file`)
	// redisPublicSettings never contain a secret, although they are text.
	redisPublicSettings = namePattern(`version save appendfsync appendfilename appenddirname dbfilename loglevel
		maxmemory-policy client-output-buffer-limit notify-keyspace-events repl-diskless-load acl-pubsub-default
		shutdown-on-sig(int|term) propagation-error-behavior tls-(protocols|ciphers|ciphersuites)`)
	redisBooleanOrNumber = regexp.MustCompile(`^(yes|no|-?[0-9]+)$`)
)

// readSettings returns the settings with which the server runs, and its version.
func (c *Redis) readSettings(ctx context.Context) (reading, error) {
	settings, err := valkey.ReadSettings(ctx, valkey.Config{
		Socket:         c.Socket,
		Address:        c.Address,
		User:           c.User,
		PasswordFile:   c.PasswordFile,
		RenameCommands: c.RenameCommands,
	})
	var r reading
	for name, value := range settings {
		isAlias := strings.Contains(name, "slave") // The server also lists the setting under its new name.
		if isAlias || redisRoleSettings.MatchString(name) || redisHostSettings.MatchString(name) {
			continue
		}
		// Redis does not report the types of settings, so a number of a module could be a password.
		belongsToModule := strings.Contains(name, ".")
		mayBeSecret := belongsToModule || secretNamePattern.MatchString(name)
		isHarmless := redisBooleanOrNumber.MatchString(value) && !mayBeSecret
		r.items = append(r.items, item{name, value, isHarmless || redisPublicSettings.MatchString(name)})
	}
	return r, err
}
