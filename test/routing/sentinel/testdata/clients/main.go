// This program increments the key go-redis on the primary until it is killed. Its argument is a
// JSON file with the settings, which can also make it read the key from a replica.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"log"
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
	}
	if settings.CA != "" {
		options.TLSConfig = &tls.Config{RootCAs: x509.NewCertPool()}
		options.TLSConfig.RootCAs.AppendCertsFromPEM([]byte(settings.CA))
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
