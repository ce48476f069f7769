package fakepatroni

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"
)

// watchedValue returns the value of one of the cluster's keys as the watch last reported it, or ""
// if the key does not exist.
func (m *Member) watchedValue(name string) string {
	value, _ := m.watched.Load(m.encodeKey(name))
	text, _ := value.(string)
	return text
}

// maintainSettings makes a primary with a Partner write the keys /config and /sync if they are out
// of date.
func (m *Member) maintainSettings() error {
	if m.Partner == "" {
		return nil
	}
	isSynchronous := m.Synchronous.Load()
	config := fmt.Sprintf(`{"ttl":%d,"loop_wait":%d,"synchronous_mode":%t}`,
		m.TTL/time.Second, m.LoopWait/time.Second, isSynchronous)
	if err := m.putIfDifferent("config", config); err != nil || !isSynchronous {
		return err
	}
	return m.putIfDifferent("sync", fmt.Sprintf(`{"leader":%q,"sync_standby":%q}`, m.Name, m.Partner))
}

// putIfDifferent writes a key unless it has the value already. It ignores the space that the
// witnesses append to /config to wake the primary.
func (m *Member) putIfDifferent(name, value string) error {
	if strings.TrimSpace(m.watchedValue(name)) == value {
		return nil
	}
	_, err := m.callConn.callJSON("kv/put", `{"key":%q,"value":%q}`, m.encodeKey(name), encodeBase64(value))
	return err
}

// switchoverTarget returns the member that the /failover key asks for, or "".
func (m *Member) switchoverTarget() string {
	var request struct{ Member string }
	if value := m.watchedValue("failover"); value != "" {
		_ = json.Unmarshal([]byte(value), &request) // An invalid value requests nothing.
	}
	return request.Member
}

// releaseLeaderKey deletes the leader key if it names this member.
func (m *Member) releaseLeaderKey() error {
	_, err := m.callConn.callJSON("kv/txn", `{"compare":[{"key":%[1]q,"target":"VALUE","value":%q}],`+
		`"success":[{"request_delete_range":{"key":%[1]q}}]}`, m.encodeKey("leader"), encodeBase64(m.Name))
	return err
}

// withWatchdogTag adds the tag that shows a required watchdog to the JSON document of a member key.
func withWatchdogTag(member string) string {
	return strings.TrimSuffix(member, "}") + `,"tags":{"quorate_watchdog":{"mode":"required"}}}`
}
