//go:build integration

package adoption

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
)

// TestNewRedisPairOnStockPackages follows docs/valkey.md, in the variant without BMCs.
func TestNewRedisPairOnStockPackages(t *testing.T) {
	s := newSite(t)
	block := func(heading, language string) string {
		return product(strings.ReplaceAll(lab.PageBlock(t, "valkey.md", heading, language), "valkey", "redis"))
	}
	bmcs := regexp.MustCompile(`(?m)^devices:\n|^- \{name: bmc-.*\n|, fence: \[.*\]`)
	s.write("w1", "root/cache.yaml", bmcs.ReplaceAllString(block("## The lease", "yaml"), "")+"  fencing: self\n")
	s.run("w1", "witnessctl apply -f cache.yaml --reason 'the cache'")

	credentials, _, _ := strings.Cut(lab.PageBlock(t, "agent.md", "## A service", "yaml"), "watchdog:")
	for i, name := range databases {
		member := string(rune('a' + i))
		s.run("w1", fmt.Sprintf("witnessctl cert issue %s && "+
			"witnessctl access grant %[1]s cluster:cache --member %[1]s --reason 'its agent'", member))
		for _, file := range []string{"ca.pem", member + ".pem", member + ".key"} {
			s.write(name, "etc/quorate/"+file, s.run("w1", "cat "+file))
		}
		s.run(name, "chmod 600 /etc/quorate/*.key")

		s.installRedis(name)
		s.run(name, product("systemctl enable --now redis-server")) // The package does this.
		s.write(name, "root/options", block("## The server", "text"))
		s.run(name, product("cat options >>/etc/redis/redis.conf"))
		s.write(name, product("etc/systemd/system/redis-server.service.d/quorate.conf"), block("## The server", "ini"))
		s.run(name, "set -e\n"+block("## The server", "sh"))

		forMember := strings.NewReplacer("/a.", "/"+member+".", "member: a", "member: "+member)
		// The hosts are containers, which the agent cannot reset with sysrq.
		s.write(name, "etc/quorate/agent.yaml", forMember.Replace(credentials+block("## The agent", "yaml"))+"reset: none\n")
		s.run(name, "systemctl enable --now witness-agent")
	}
	s.await("w1", "witnessctl cluster list", `cache *\| [ab] .*\| protected `)
	if !regexp.MustCompile(`cache *\| a `).MatchString(s.run("w1", "witnessctl cluster list")) {
		s.run("w1", "witnessctl switchover cache --yes --reason test")
		s.await("w1", "witnessctl cluster list", `cache *\| a .*\| protected `)
	}
	s.requireRedisFailover("b", "SECRET", s.startAdding("SECRET").finish(t))
}
