// Command retryable posts an order with HashiCorp's retrying client, as it comes, and prints the last answer.
// Its arguments are those of ../retry.py.
package main

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"log"
	"net/http"
	"os"
	"time"

	"github.com/hashicorp/go-retryablehttp"
)

func main() {
	url, order, key := os.Args[1], os.Args[2], os.Args[3]
	ca, err := os.ReadFile(os.Getenv("CA"))
	check(err)
	trust := &tls.Config{RootCAs: x509.NewCertPool()}
	trust.RootCAs.AppendCertsFromPEM(ca)
	client := retryablehttp.NewClient()
	client.HTTPClient.Transport.(*http.Transport).TLSClientConfig = trust
	client.HTTPClient.Timeout = 10 * time.Second
	client.ErrorHandler = retryablehttp.PassthroughErrorHandler // or the last answer is thrown away
	req, err := retryablehttp.NewRequest("POST", url, []byte(order))
	check(err)
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("Authorization", "Bearer "+os.Getenv("TOKEN"))
	if key != "" {
		req.Header.Set("Idempotency-Key", key)
	}
	res, err := client.Do(req)
	if res == nil {
		check(err)
	}
	_, err = io.Copy(os.Stdout, res.Body)
	check(err)
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
