package vm

import (
	"maps"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

func ec2SettingsWith(changes map[string]string) map[string]string {
	settings := map[string]string{"region": "eu-west-1", "instance_id": "i-0123456789abcdef0", "instance_role": "true"}
	maps.Copy(settings, changes)
	return settings
}

func TestEC2EndpointFollowsTheRegion(t *testing.T) {
	for region, want := range map[string]string{
		"eu-west-1":      "https://ec2.eu-west-1.amazonaws.com",
		"us-gov-west-1":  "https://ec2.us-gov-west-1.amazonaws.com",
		"cn-north-1":     "https://ec2.cn-north-1.amazonaws.com.cn",
		"eusc-de-east-1": "https://ec2.eusc-de-east-1.amazonaws.eu",
	} {
		config := must.Get(ParseEC2(ec2SettingsWith(map[string]string{"region": region}), ForFencing))(t)
		must.Equal(t, config.Addresses()[0], want)
	}
}

func TestEC2InstanceRoleCannotBeSentToAnotherServer(t *testing.T) {
	for _, test := range []struct{ key, value, want string }{
		{"url", "https://example.org", "to a server other than AWS"},
		{"ca_file", "/dev/null", "to a server other than AWS"},
		{"cert_sha256", strings.Repeat("ab", 32), "to a server other than AWS"},
		{"insecure", "true", "no such setting"},
		{"region", "example.org/eu-west-1", "region: the value must be"},
		{"region", "eu-west-1.example.org#", "region: the value must be"},
		{"region", "s3-us-west-2", "region: the value must be"}, // The host would be an S3 bucket named ec2.
	} {
		_, err := ParseEC2(ec2SettingsWith(map[string]string{test.key: test.value}), ForFencing)
		if err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: %s: got %v, want %q", test.key, test.value, err, test.want)
		}
	}
}

func TestEC2ReportsAllInvalidSettings(t *testing.T) {
	_, err := ParseEC2(map[string]string{
		"instance_id": "db1", "url": "https://user:s3cret@example.org", "secret": "s3cret", "zone": "a",
	}, ForFencing)
	if err == nil || strings.Contains(err.Error(), "s3cret") {
		t.Fatalf("want an error without the secret, got %v", err)
	}
	must.Contain(t, err.Error(), "region: the value must", "instance_id: the value must",
		"url: the URL must", "credentials are required",
		"zone: no such setting")
}

func TestEC2RequiresAnInstanceOnlyForFencing(t *testing.T) {
	settings := ec2SettingsWith(map[string]string{"instance_id": ""})
	must.Get(ParseEC2(settings, ForSearch))(t)
	if _, err := ParseEC2(settings, ForFencing); err == nil {
		t.Error("settings without an instance were accepted for fencing")
	}
}
