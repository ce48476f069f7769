package vm

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/internal/options"
)

var (
	// ec2RegionPattern is strict because the region becomes part of a host name. Customers control
	// some names below amazonaws.com, such as those of S3 buckets, and must not get the credentials
	// of the witness's instance role.
	ec2RegionPattern   = regexp.MustCompile(`^([a-z]{2}|eusc)(-[a-z]+){1,2}-[0-9]{1,2}$`)
	ec2InstancePattern = regexp.MustCompile(`^i-([0-9a-f]{8}|[0-9a-f]{17})$`)

	errEC2PinMismatch = fmt.Errorf("%w: the certificate of the EC2 endpoint does not match `cert_sha256`. "+
		"Someone may be intercepting the connection. If the certificate was renewed, update the fingerprint",
		fencing.ErrPermanent)
)

// EC2Config describes one Amazon EC2 instance.
type EC2Config struct {
	Name       string
	Region     string
	InstanceID string // InstanceID may be empty in the settings for a search.
	URL        string // URL is the endpoint of the EC2 API, and is never empty.
	TLS        *tls.Config

	AccessKey string
	Secret    string
	// UseInstanceRole replaces the access key with the IAM role of the instance on which the
	// witness runs. URL and TLS then always have their defaults.
	UseInstanceRole bool

	// AllowInstanceStoreLoss permits stopping an instance whose local disks the stop erases.
	AllowInstanceStoreLoss bool
}

// ParseEC2 is the [Parser] of the ec2 driver. It returns an [*EC2Config].
func ParseEC2(settings map[string]string, purpose Purpose) (Config, error) {
	var c EC2Config
	var trust options.TLSOptions
	errs := options.Errors{Driver: "ec2"}
	errs.Parse(settings, options.Fields{
		"name": &c.Name, "region": &c.Region, "instance_id": &c.InstanceID,
		"access_key": &c.AccessKey, "secret": &c.Secret, "instance_role": &c.UseInstanceRole,
		"allow_instance_store_loss": &c.AllowInstanceStoreLoss,

		"url": &c.URL, "ca_file": &trust.CAFile, "cert_sha256": &trust.CertSHA256,
	})
	if !ec2RegionPattern.MatchString(c.Region) {
		errs.Add("region: the value must be the name of an AWS region, such as eu-west-1")
	}
	needsInstance := purpose == ForFencing || c.InstanceID != ""
	if needsInstance && !ec2InstancePattern.MatchString(c.InstanceID) {
		errs.Add("instance_id: the value must be an instance ID, such as i-0123456789abcdef0")
	}
	if c.URL != "" && !isEC2EndpointValid(c.URL) {
		errs.Add("url: the URL must have the form https://host[:port]")
	}
	c.checkCredentials(&errs, trust)
	c.TLS = trust.TLSConfig(&errs, errEC2PinMismatch)
	if err := errs.Err(); err != nil {
		return nil, err
	}
	c.URL = cmp.Or(c.URL, "https://ec2."+c.Region+"."+ec2Domain(c.Region))
	c.Name = cmp.Or(c.Name, strings.TrimSuffix(c.Region+"/"+c.InstanceID, "/"))
	return &c, nil
}

// checkCredentials requires either an access key or the instance role. The role's credentials
// belong to the witness, so a user who edits devices must not be able to send them to a server
// other than AWS.
func (c *EC2Config) checkCredentials(errs *options.Errors, trust options.TLSOptions) {
	if !c.UseInstanceRole {
		if c.AccessKey == "" || c.Secret == "" {
			errs.Add("credentials are required. Set `access_key` and `secret`, or set `instance_role` to true")
		}
		return
	}
	if c.AccessKey != "" || c.Secret != "" {
		errs.Add("instance_role: this setting cannot be combined with `access_key` or `secret`. " +
			"Choose one kind of credentials")
	}
	if c.URL != "" || trust != (options.TLSOptions{}) {
		errs.Add("instance_role: this setting cannot be combined with `url`, `ca_file` or `cert_sha256`. They could " +
			"send the role's credentials to a server other than AWS. Remove them, or use an access key")
	}
}

func isEC2EndpointValid(endpoint string) bool {
	u, err := url.Parse(endpoint)
	return err == nil && u.Host != "" && strings.TrimSuffix(endpoint, "/") == "https://"+u.Host
}

// ec2Domain returns the DNS domain of the AWS partition that contains a region.
func ec2Domain(region string) string {
	switch {
	case strings.HasPrefix(region, "cn-"):
		return "amazonaws.com.cn"
	case strings.HasPrefix(region, "eusc-"):
		return "amazonaws.eu"
	}
	return "amazonaws.com"
}

// DeviceName implements [Config].
func (c *EC2Config) DeviceName() string { return c.Name }

// Addresses implements [Config].
func (c *EC2Config) Addresses() []string { return []string{c.URL} }

// Timing implements [Config]. A stop can take minutes, so a power-off may need several operations.
// The intervals are long because all clients of an AWS account share the API's rate limits, and
// each reading of a stopped instance includes a stop request.
func (c *EC2Config) Timing() fencing.Timing {
	return fencing.Timing{
		OffAttemptTimeout: 10 * time.Minute,
		ContactTimeout:    10 * time.Second,
		FastPollInterval:  2 * time.Second,
		SlowPollInterval:  3 * time.Second,
		ConfirmDelay:      time.Second,
		ResendInterval:    15 * time.Second,
		RetryInterval:     time.Second,
	}
}
