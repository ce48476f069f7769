//go:build integration

package adoption

import (
	"regexp"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
)

// TestNewRedisPairOnStockPackages follows docs/guides/redis.md, in the variant without BMCs.
func TestNewRedisPairOnStockPackages(t *testing.T) {
	s := newSite(t)
	example := func(name string) string { return product(lab.ReadExample(t, "redis/"+name)) }
	bmcs := regexp.MustCompile(`(?m)^devices:\n([- ].*\n)*|^  fence: .*\n`)
	s.write("w1", "root/cache.yaml", bmcs.ReplaceAllString(example("quorate.yaml"), "")+"  fencing: self\n")
	for _, line := range lab.DocCommands(t, redisGuide, "### 3. Configure the cluster") {
		if strings.HasPrefix(line, "witnessctl ") { // The test copies the files itself, because the hosts have no SFTP.
			s.run("w1", line)
		}
	}

	for i, name := range databases {
		member := string(rune('a' + i))
		for _, file := range []string{"ca.pem", "cache-" + member + ".pem", "cache-" + member + ".key"} {
			s.write(name, "etc/quorate/"+file, s.run("w1", "cat "+file))
		}
		s.run(name, "chmod 600 /etc/quorate/*.key")

		s.installRedis(name)
		s.run(name, product("systemctl enable --now redis-server")) // The package does this.
		s.write(name, "root/options", example("redis.conf"))
		s.run(name, product("cat options >>/etc/redis/redis.conf"))
		s.write(name, product("etc/systemd/system/redis-server.service.d/quorate.conf"), example("systemd-drop-in.conf"))
		s.run(name, "set -e\n"+product(lab.DocCodeBlock(t, redisGuide, "### 2. Make Redis start as a replica", "sh")))

		forMember := strings.NewReplacer("cache-a.", "cache-"+member+".", "member: a", "member: "+member)
		// The hosts are containers, which the agent cannot reset with sysrq.
		s.write(name, "etc/quorate/agent.yaml", forMember.Replace(example("agent.yaml"))+"reset: none\n")
		s.run(name, "systemctl enable --now witness-agent")
	}
	s.await("w1", "witnessctl cluster list", `cache *\| [ab] .*\| protected `)
	if !regexp.MustCompile(`cache *\| a `).MatchString(s.run("w1", "witnessctl cluster list")) {
		s.run("w1", "witnessctl switchover cache --yes --reason test")
		s.await("w1", "witnessctl cluster list", `cache *\| a .*\| protected `)
	}
	s.requireRedisFailover("b", "SECRET", s.startAdding("SECRET").finish(t))
}
