// This program increments the key go-redis on the primary until it is killed. Its argument is a
// JSON file with the settings, which can also make it read the key from a replica.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"log"
	"net"
	"os"
	"time"

	"github.com/redis/go-redis/v9"
)

func main() {
	var settings struct {
		Sentinels          []string
		User, Password, CA string
		ReadsReplica       bool `json:"reads_replica"`
	}
	raw, err := os.ReadFile(os.Args[1])
	if err == nil {
		err = json.Unmarshal(raw, &settings)
	}
	if err != nil {
		log.Fatal(err)
	}
	options := &redis.FailoverOptions{
		MasterName:       "mymaster",
		SentinelAddrs:    settings.Sentinels,
		SentinelUsername: settings.User,
		SentinelPassword: settings.Password,
		ReplicaOnly:      settings.ReadsReplica,
		// The client tries the other Sentinels only if all attempts to query the selected one fail
		// within DialTimeout (findings/go-redis-keeps-lost-sentinel.sh).
		DialTimeout:   15 * time.Second,
		DialerRetries: 1,
		ReadTimeout:   time.Second,
	}
	dialer := &net.Dialer{Timeout: time.Second}
	options.Dialer = dialer.DialContext
	if settings.CA != "" {
		config := &tls.Config{RootCAs: x509.NewCertPool()}
		config.RootCAs.AppendCertsFromPEM([]byte(settings.CA))
		options.Dialer = (&tls.Dialer{NetDialer: dialer, Config: config}).DialContext
	}
	client := redis.NewFailoverClient(options)
	command := "INCR"
	if settings.ReadsReplica {
		command = "GET"
	}
	for range time.Tick(20 * time.Millisecond) {
		if err := client.Do(context.Background(), command, "go-redis").Err(); err != nil {
			log.Print(err)
		}
	}
}
