package synthetic

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
)

// Env is what a client needs of its witness. It is zero where settings are only checked.
type Env struct {
	Node     witness.Node
	Dial     func(ctx context.Context, network, address string) (net.Conn, error)
	Resolver Resolver // nil if this witness serves no DNS: the state says then what it would answer
	Log      *slog.Logger
}

// Resolver is the DNS server of a witness. Names end with a dot.
type Resolver interface {
	// Addresses returns what it answers now; none for an error, too.
	Addresses(name string) []string
	// ForEachChange calls each with the moment of each recent change of the answer, and the TTL of the answer before.
	ForEachChange(name string, each func(at time.Time, ttl time.Duration))
}

// Settings are those that all synthetic clients have.
type Settings struct {
	Address  string        // host:port in the place of the cluster's name
	Port     uint16        // in the place of the member's
	Interval time.Duration // between two attempts while all is calm
	Timeout  time.Duration // of one attempt
}

// FastInterval is the time between two attempts while a cluster is moved or in trouble.
const FastInterval = 100 * time.Millisecond

// ParseSettings returns all faults at once. own names the further settings that the driver has.
func ParseSettings(settings map[string]string, own ...string) (Settings, error) {
	s := Settings{Address: settings["address"], Interval: time.Second, Timeout: 2 * time.Second}
	known := append([]string{"address", "port", "interval", "timeout"}, own...)
	var faults []error
	for _, name := range textutil.SortedKeys(settings) {
		text, fault := settings[name], ""
		switch name {
		case "address":
			if host, port, err := net.SplitHostPort(text); err != nil || host == "" || portOf(port) == 0 {
				fault = "is not in the form HOST:PORT, such as 10.0.1.5:6432"
			}
		case "port":
			if s.Port = portOf(text); s.Port == 0 {
				fault = "is not a number from 1 to 65535"
			} else if s.Address != "" {
				fault = "cannot be combined with `address`, which already includes a port. Remove the `port` setting"
			}
		case "interval", "timeout":
			d, err := time.ParseDuration(text)
			if err != nil || d < FastInterval || d > time.Hour {
				fault = "is not a duration between 100ms and 1h"
			}
			*textutil.Either(name == "interval", &s.Interval, &s.Timeout) = d
		default:
			if !slices.Contains(own, name) {
				faults = append(faults, fmt.Errorf("unknown setting %q. The valid settings are %s", name, strings.Join(known, ", ")))
			}
		}
		if fault != "" {
			faults = append(faults, fmt.Errorf("%s: %q %s", name, text, fault))
		}
	}
	return s, errors.Join(faults...)
}

func portOf(text string) uint16 {
	n, err := strconv.ParseUint(text, 10, 16)
	return textutil.Either(err == nil, uint16(n), 0)
}
