//go:build vmclients

package ec2

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/vm"
)

const (
	dialTimeout     = 3 * time.Second
	responseTimeout = 10 * time.Second
	// maxResponseBytes is large enough for a full page of search results.
	maxResponseBytes = 8 << 20

	credentialsPath = "/latest/meta-data/iam/security-credentials/"
	metadataTimeout = 2 * time.Second
	// credentialsLifetime is how long the credentials of a role are reused. EC2 provides new ones at
	// least five minutes before the old ones expire.
	credentialsLifetime = time.Minute
)

// httpClient follows no redirects, and limits the size of responses.
type httpClient struct{ transport http.RoundTripper }

func newHTTPClient(config *vm.EC2Config) *httpClient {
	return &httpClient{transport: fencing.NewTransport(config.TLS, dialTimeout, responseTimeout)}
}

// Do implements the SDK's interface HTTPClient.
func (c *httpClient) Do(request *http.Request) (*http.Response, error) {
	response, err := c.transport.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	response.Body = http.MaxBytesReader(nil, response.Body, maxResponseBytes)
	return response, nil
}

// CloseIdleConnections closes all connections that carry no request.
func (c *httpClient) CloseIdleConnections() {
	(&http.Client{Transport: c.transport}).CloseIdleConnections()
}

// instanceRole gets the credentials of the witness's own IAM role from the instance metadata
// service, with version 2 of its protocol (IMDSv2).
type instanceRole struct {
	http        *httpClient
	credentials aws.Credentials
	retrievedAt time.Time
}

// newInstanceRole does not use [fencing.NewDialer], which refuses metadata addresses. That is safe
// because no setting affects the address or the paths of these requests.
func newInstanceRole() *instanceRole {
	dialer := &net.Dialer{Timeout: metadataTimeout} // The transport keeps dialing after a request has ended.
	transport := &http.Transport{DialContext: dialer.DialContext, DisableKeepAlives: true}
	return &instanceRole{http: &httpClient{transport: transport}}
}

func (r *instanceRole) retrieveCredentials(ctx context.Context) (aws.Credentials, error) {
	if time.Since(r.retrievedAt) < credentialsLifetime {
		return r.credentials, nil
	}
	ctx, cancel := context.WithTimeout(ctx, metadataTimeout)
	defer cancel()
	token, err := r.requestMetadata(ctx, http.MethodPut, "/latest/api/token",
		http.Header{"X-Aws-Ec2-Metadata-Token-Ttl-Seconds": {"60"}})
	if err != nil {
		return aws.Credentials{}, err
	}
	header := http.Header{"X-Aws-Ec2-Metadata-Token": {token}}
	role, err := r.requestMetadata(ctx, http.MethodGet, credentialsPath, header)
	if err != nil {
		return aws.Credentials{}, err
	}
	document, err := r.requestMetadata(ctx, http.MethodGet, credentialsPath+role, header)
	if err != nil {
		return aws.Credentials{}, err
	}
	var fields struct{ AccessKeyID, SecretAccessKey, Token string }
	if json.Unmarshal([]byte(document), &fields) != nil || fields.SecretAccessKey == "" {
		return aws.Credentials{}, newPermanentError("the instance role of this witness provides no credentials. " +
			"Check that the trust policy of the role allows ec2.amazonaws.com")
	}
	r.credentials = aws.Credentials{
		AccessKeyID: fields.AccessKeyID, SecretAccessKey: fields.SecretAccessKey, SessionToken: fields.Token,
	}
	r.retrievedAt = time.Now()
	return r.credentials, nil
}

// requestMetadata returns the body of a response. Its errors never contain that body.
func (r *instanceRole) requestMetadata(ctx context.Context, method, path string, header http.Header) (string, error) {
	request, err := http.NewRequestWithContext(ctx, method, "http://169.254.169.254"+path, nil)
	if err != nil {
		return "", err
	}
	request.Header = header
	response, err := r.http.Do(request)
	if err != nil {
		return "", metadataError{err}
	}
	defer response.Body.Close()
	if response.StatusCode == http.StatusNotFound {
		return "", newPermanentError("this witness has no instance role. " +
			"Attach an IAM role to the instance of the witness, or use `access_key` and `secret`")
	}
	if response.StatusCode != http.StatusOK {
		return "", metadataError{fmt.Errorf("HTTP status %d", response.StatusCode)}
	}
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return "", metadataError{err}
	}
	return strings.TrimSpace(string(body)), nil
}

// metadataError is a failure of the instance metadata service that may be temporary.
type metadataError struct{ cause error }

func (e metadataError) Error() string {
	return "this witness cannot get the credentials of its instance role. The witness must run on EC2 with the " +
		"metadata service enabled. If the witness runs in a container, set the metadata hop limit of the instance " +
		"to 2.\n" + e.cause.Error()
}
