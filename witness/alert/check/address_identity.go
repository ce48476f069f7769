package check

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"

	"github.com/quorate/quorate/internal/httpprobe"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/mariadb"
	"github.com/quorate/quorate/witness/recovery/postgres"
	"github.com/quorate/quorate/witness/recovery/redis"
	"github.com/quorate/quorate/witness/recovery/synthetic"
)

// maxPatroniResponse is in bytes.
const maxPatroniResponse = 1 << 20

// errNoCredentials means that a server has refused a login for which no credentials are configured.
var errNoCredentials = errors.New("the server requires credentials, but none are configured")

// defaultPorts has the drivers that can identify a server. Checks and endpoints use the same names.
var defaultPorts = map[string]uint16{
	recovery.DriverPostgres: 5432, recovery.DriverMariaDB: 3306, recovery.DriverRedis: 6379,
}

// identifier is one way to find out which server answers at an IP address.
type identifier struct {
	name     string // name completes the sentence "as verified by".
	identify func(ctx context.Context, ip string) (synthetic.Identity, error)
}

func (i identifier) identifyAt(ctx context.Context, ip string) (synthetic.Identity, error) {
	ctx, cancel := context.WithTimeout(ctx, addressStepTimeout)
	defer cancel()
	identity, err := i.identify(ctx, ip)
	if err != nil {
		err = fmt.Errorf("%s failed at %s: %w", i.name, ip, err)
	}
	return identity, err
}

// databaseLogin has the settings with which a witness can log in to the servers of a cluster.
type databaseLogin struct {
	driver string
	// scope is the scope of the encrypted settings. It is empty for a login without credentials.
	scope    string
	settings map[string]string
}

// findLogin returns the login of the cluster's first database endpoint or database check, or nil. A
// Redis server may need no credentials, so a cluster that is known to run Redis always has a login.
func (p *addressProbe) findLogin() *databaseLogin {
	for _, e := range p.state.Config.Endpoints {
		if e.Cluster == p.cluster.Name && defaultPorts[e.Driver] != 0 {
			return &databaseLogin{e.Driver, e.SecretScope(), e.Settings}
		}
	}
	for _, c := range p.state.Config.Checks {
		if c.Cluster == p.cluster.Name && defaultPorts[c.Driver] != 0 {
			return &databaseLogin{c.Driver, c.SecretScope(), c.Settings}
		}
	}
	if p.cluster.Spec.SentinelName != "" || p.primary.Port == defaultPorts[recovery.DriverRedis] {
		return &databaseLogin{driver: recovery.DriverRedis}
	}
	return nil
}

// listIdentifiers returns the ways to identify the cluster's servers. Patroni comes first, because
// it needs no credentials. login may be nil.
func (p *addressProbe) listIdentifiers(login *databaseLogin) (out []identifier) {
	if member := p.cluster.MemberNamed(p.primary.Name); member != nil && p.cluster.Traits().PatroniAPI {
		if u, err := url.Parse(member.APIURL); err == nil && u.Port() != "" {
			identify := func(ctx context.Context, ip string) (synthetic.Identity, error) {
				return p.queryPatroni(ctx, u.Scheme, net.JoinHostPort(ip, u.Port()))
			}
			out = append(out, identifier{"Patroni's REST API", identify})
		}
	}
	if login != nil {
		identify := func(ctx context.Context, ip string) (synthetic.Identity, error) {
			return p.queryDatabase(ctx, login, ip)
		}
		out = append(out, identifier{"a " + login.driver + " query", identify})
	}
	return out
}

// queryPatroni identifies a server by the start time of its PostgreSQL, which has microseconds. The
// name of the member cannot be used, because the REST API of Patroni 3.0 does not return it.
func (p *addressProbe) queryPatroni(ctx context.Context, scheme, address string) (synthetic.Identity, error) {
	// /primary returns the same document on a replica, and does not retry a failed query as
	// /patroni does.
	target := url.URL{Scheme: scheme, Host: address, Path: "/primary"}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, target.String(), nil)
	if err != nil {
		return synthetic.Identity{}, err
	}
	transport := httpprobe.Wrap(&http.Transport{
		DialContext:            p.DialHost,
		DisableKeepAlives:      true,
		MaxResponseHeaderBytes: maxPatroniResponse,
		// Nothing secret is sent, and no failover decision depends on the response.
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
	})
	response, err := transport.RoundTrip(req)
	if err != nil {
		return synthetic.Identity{}, cmp.Or(ctx.Err(), err)
	}
	defer response.Body.Close()
	var status struct {
		Role      string `json:"role"`
		StartTime string `json:"postmaster_start_time"`
		Patroni   struct {
			Scope string `json:"scope"`
		} `json:"patroni"`
	}
	if err := json.NewDecoder(io.LimitReader(response.Body, maxPatroniResponse)).Decode(&status); err != nil {
		return synthetic.Identity{}, cmp.Or(ctx.Err(), err)
	}
	if status.StartTime == "" {
		return synthetic.Identity{}, errors.New("the response lacks the start time of PostgreSQL")
	}
	isPrimary := status.Role == "primary" || status.Role == "master"
	return synthetic.Identity{Server: status.Patroni.Scope + " " + status.StartTime, IsPrimary: isPrimary}, nil
}

// queryDatabase logs in to the server at an IP address. The error contains no secret.
func (p *addressProbe) queryDatabase(ctx context.Context, login *databaseLogin, ip string) (synthetic.Identity, error) {
	var settings map[string]string
	if login.scope != "" {
		decrypted, err := p.DecryptSettings(login.scope, login.settings)
		if err != nil {
			return synthetic.Identity{}, err
		}
		settings = maps.Clone(decrypted)
	}
	for _, name := range []string{"address", "port", "timeout", "client_database"} {
		delete(settings, name)
	}
	identify, err := p.openDriver(login.driver, settings)
	if err != nil {
		return synthetic.Identity{}, err
	}
	raw, err := p.DialHost(ctx, "tcp", net.JoinHostPort(ip, p.port))
	if err != nil {
		return synthetic.Identity{}, err
	}
	identity, err := identify(ctx, raw)
	if login.scope == "" && errors.Is(err, synthetic.ErrSetup) {
		return synthetic.Identity{}, errNoCredentials
	}
	if err != nil {
		err = errors.New(maskSecrets(err.Error(), settings))
	}
	return identity, err
}

// openDriver returns the function with which a driver identifies the server of a connection.
func (p *addressProbe) openDriver(
	driver string, settings map[string]string,
) (func(context.Context, net.Conn) (synthetic.Identity, error), error) {
	endpoint := &recovery.EndpointSpec{Cluster: p.cluster.Name}
	switch driver {
	case recovery.DriverPostgres:
		db, err := postgres.Open(p.Env, endpoint, settings)
		return func(ctx context.Context, raw net.Conn) (synthetic.Identity, error) {
			return db.Identify(ctx, raw, p.primary.Host)
		}, err
	case recovery.DriverMariaDB:
		db, err := mariadb.Open(p.Env, endpoint, settings)
		return db.Identify, err
	}
	db, err := redis.Open(p.Env, endpoint, settings)
	return db.Identify, err
}
