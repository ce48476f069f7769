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
	example := func(name string) string { return adaptToValkey(lab.ReadExample(t, "redis/"+name)) }
	bmcs := regexp.MustCompile(`(?m)^devices:\n([- ].*\n)*|^  fence: .*\n`)
	s.writeFile("w1", "root/cache.yaml", bmcs.ReplaceAllString(example("quorate.yaml"), "")+"  fencing: self\n")
	for _, line := range lab.DocCommands(t, redisGuide, "### 3. Configure the cluster") {
		if strings.HasPrefix(line, "witnessctl ") { // The test copies the files itself, because the hosts have no SFTP.
			s.runShell("w1", line)
		}
	}

	for i, name := range databaseHosts {
		member := string(rune('a' + i))
		for _, file := range []string{"ca.pem", "cache-" + member + ".pem", "cache-" + member + ".key"} {
			s.writeFile(name, "etc/quorate/"+file, s.runShell("w1", "cat "+file))
		}
		s.runShell(name, "chmod 600 /etc/quorate/*.key")

		s.installRedis(name)
		s.runShell(name, adaptToValkey("systemctl enable --now redis-server")) // The package does this.
		s.writeFile(name, "root/options", example("redis.conf"))
		s.runShell(name, adaptToValkey("cat options >>/etc/redis/redis.conf"))
		s.writeFile(name, adaptToValkey("etc/systemd/system/redis-server.service.d/quorate.conf"),
			example("systemd-drop-in.conf"))
		s.runShell(name,
			"set -e\n"+adaptToValkey(lab.DocCodeBlock(t, redisGuide, "### 2. Make Redis start as a replica", "sh")))

		forMember := strings.NewReplacer("cache-a.", "cache-"+member+".", "member: a", "member: "+member)
		// The hosts are containers, which the agent cannot reset with sysrq.
		s.writeFile(name, "etc/quorate/agent.yaml", forMember.Replace(example("agent.yaml"))+"reset: none\n")
		s.runShell(name, "systemctl enable --now witness-agent")
	}
	s.waitOutput("w1", "witnessctl cluster list", `cache *\| [ab] .*\| protected `)
	if !regexp.MustCompile(`cache *\| a `).MatchString(s.runShell("w1", "witnessctl cluster list")) {
		s.runShell("w1", "witnessctl switchover cache --yes --reason test")
		s.waitOutput("w1", "witnessctl cluster list", `cache *\| a .*\| protected `)
	}
	s.requireRedisFailover("b", "SECRET", s.startRedisWriter("SECRET").stopAndCount(t))
}
