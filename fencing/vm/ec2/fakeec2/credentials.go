package fakeec2

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"
	"strings"
	"sync"
)

const (
	roleAccessKey = "ASIAFAKEEC2EXAMPLE00"
	roleSecret    = "s3cret-role-key"
	roleToken     = "s3cret-role-token"
	metadataToken = "s3cret-metadata-token"
)

// NewMetadataHandler returns the metadata service of an instance that requires IMDSv2. If role is
// empty, the instance has no IAM role.
func NewMetadataHandler(role string) http.Handler {
	const rolesPath = "/latest/meta-data/iam/security-credentials/"
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requestsToken := r.Method == http.MethodPut && r.URL.Path == "/latest/api/token"
		switch {
		case requestsToken && r.Header.Get("X-aws-ec2-metadata-token-ttl-seconds") != "":
			fmt.Fprint(w, metadataToken)
		case r.Header.Get("X-aws-ec2-metadata-token") != metadataToken:
			w.WriteHeader(http.StatusUnauthorized)
		case role != "" && r.URL.Path == rolesPath:
			fmt.Fprint(w, role)
		case role != "" && r.URL.Path == rolesPath+role:
			fmt.Fprintf(w, `{"Code": "Success", "AccessKeyId": %q, "SecretAccessKey": %q, "Token": %q}`,
				roleAccessKey, roleSecret, roleToken)
		default:
			w.WriteHeader(http.StatusNotFound)
		}
	})
}

// isSignatureValid verifies the AWS Signature Version 4 of a request, including its region.
func isSignatureValid(r *http.Request, body []byte) bool {
	const algorithm = "AWS4-HMAC-SHA256"
	fields := map[string]string{}
	for field := range strings.SplitSeq(strings.TrimPrefix(r.Header.Get("Authorization"), algorithm), ",") {
		name, value, _ := strings.Cut(strings.TrimSpace(field), "=")
		fields[name] = value
	}
	accessKey, secret := AccessKey, Secret
	if r.Header.Get("X-Amz-Security-Token") == roleToken {
		accessKey, secret = roleAccessKey, roleSecret
	}
	timestamp := r.Header.Get("X-Amz-Date")
	date, _, _ := strings.Cut(timestamp, "T")
	scope := date + "/" + Region + "/ec2/aws4_request"

	canonical := []string{r.Method, r.URL.EscapedPath(), r.URL.RawQuery}
	for name := range strings.SplitSeq(fields["SignedHeaders"], ";") {
		value := r.Header.Get(name)
		if name == "host" {
			value = r.Host
		}
		canonical = append(canonical, name+":"+value)
	}
	canonical = append(canonical, "", fields["SignedHeaders"], fmt.Sprintf("%x", sha256.Sum256(body)))
	digest := sha256.Sum256([]byte(strings.Join(canonical, "\n")))
	textToSign := fmt.Sprintf("%s\n%s\n%s\n%x", algorithm, timestamp, scope, digest)
	signature := computeHMAC(deriveSigningKey(secret, scope), textToSign)
	return fields["Credential"] == accessKey+"/"+scope && fields["Signature"] == hex.EncodeToString(signature)
}

// signingKeys caches the results of deriveSigningKey, which change only once a day.
var signingKeys sync.Map

// deriveSigningKey returns the key that signs all requests with the given scope.
func deriveSigningKey(secret, scope string) []byte {
	id := [2]string{secret, scope}
	if key, found := signingKeys.Load(id); found {
		return key.([]byte)
	}
	key := []byte("AWS4" + secret)
	for part := range strings.SplitSeq(scope, "/") {
		key = computeHMAC(key, part)
	}
	signingKeys.Store(id, key)
	return key
}

func computeHMAC(key []byte, text string) []byte {
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte(text))
	return mac.Sum(nil)
}
