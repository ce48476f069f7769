package valkey

import (
	"context"
	"errors"
)

// ReadSettings returns all settings of a server, including its passwords. It adds the server's
// version as the setting "version". It uses a connection of its own, and changes nothing. Only the
// fields of config that describe the connection are required.
func ReadSettings(ctx context.Context, config Config) (map[string]string, error) {
	s := newServer(config)
	defer s.Close()
	getAll := command{"CONFIG", "GET", "*"}
	getInfo := command{"INFO", "server"}
	replies, err := s.control.query(ctx, anyRunID, getAll, getInfo)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(replyError(getAll, replies[0]), replyError(getInfo, replies[1])); err != nil {
		return nil, err
	}
	settings := parseSettings(replies[0])
	if len(settings) == 0 {
		return nil, errors.New("CONFIG GET returned no settings")
	}
	info := parseInfo(replies[1])
	settings["version"] = "Redis " + info["redis_version"]
	if version := info["valkey_version"]; version != "" { // Valkey reports a fixed redis_version.
		settings["version"] = "Valkey " + version
	}
	return settings, nil
}
