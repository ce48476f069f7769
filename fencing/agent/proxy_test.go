//go:build linux

package agent

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/httpclient"
	"github.com/quorate/quorate/test/must"
)

func TestOnlyCloudAgentsUseTheProxy(t *testing.T) {
	httpclient.SetProxy(httpclient.Proxy{URL: "http://proxy:3128"}, nil, nil)
	defer httpclient.SetProxy(httpclient.Proxy{}, nil, nil)
	for agent, want := range map[string]bool{"fence_aws": true, "fence_redfish": false, "fence_vmware_rest": false} {
		_, output, err := runProgram(t.Context(), "/usr/bin/env", "", proxyEnvironment(agent)...)
		must.NoError(t, err)
		must.Equal(t, strings.Contains(output, "https_proxy=http://proxy:3128"), want, agent)
	}
}
