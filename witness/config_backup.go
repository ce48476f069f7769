package witness

import (
	"fmt"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

// BackupSpec configures the backups of the witnesses' state: who can decrypt them, and how often
// each witness writes one to its own disk.
type BackupSpec struct {
	// Recipients are the age public keys for which the backups are encrypted.
	Recipients []string `json:"recipients" yaml:"recipients"`
	// Interval is the time between two backups. The default is 24 hours.
	Interval entry.Duration `json:"interval,omitempty" yaml:"interval,omitempty"`
	// Keep is the number of backups that each witness keeps. The default is 7.
	Keep int `json:"keep,omitempty" yaml:"keep,omitempty"`
	// MaxAge is how long a backup is kept. By default, there is no limit.
	MaxAge entry.Duration `json:"max_age,omitempty" yaml:"max_age,omitempty"`
	// AlertAfter is the time without a successful backup after which an alert is raised. The
	// default is three times the interval.
	AlertAfter entry.Duration `json:"alert_after,omitempty" yaml:"alert_after,omitempty"`
}

// These are the defaults and limits of a BackupSpec.
const (
	defaultBackupInterval = 24 * time.Hour
	defaultBackupKeep     = 7
	minBackupInterval     = time.Minute // An SD card survives only a limited number of writes.
)

// isConfigured reports whether any backup setting is present.
func (b *BackupSpec) isConfigured() bool {
	hasSchedule := b.Interval != 0 || b.AlertAfter != 0
	hasRetention := b.Keep != 0 || b.MaxAge != 0
	return len(b.Recipients) > 0 || hasSchedule || hasRetention
}

// EffectiveInterval returns how often a backup is written.
func (b *BackupSpec) EffectiveInterval() time.Duration {
	if b.Interval > 0 {
		return time.Duration(b.Interval)
	}
	return defaultBackupInterval
}

// EffectiveKeep returns how many backups each witness keeps.
func (b *BackupSpec) EffectiveKeep() int {
	if b.Keep > 0 {
		return b.Keep
	}
	return defaultBackupKeep
}

// EffectiveAlertAfter returns how old the newest backup may become before an alert is raised.
func (b *BackupSpec) EffectiveAlertAfter() time.Duration {
	if b.AlertAfter > 0 {
		return time.Duration(b.AlertAfter)
	}
	return 3 * b.EffectiveInterval()
}

// validateBackup adds the errors in the backup settings to v. Backups are optional, so empty
// settings are valid.
func validateBackup(v *host.Validator, b *BackupSpec) {
	if !b.isConfigured() {
		return
	}
	if len(b.Recipients) == 0 {
		v.Add("backup.recipients",
			"backups are encrypted, so `recipients` must list at least one public key. "+
				"Create a key with `witnessctl backup key create`")
	}
	for i, r := range b.Recipients {
		if !isValidAgeRecipient(r) {
			v.Add(fmt.Sprintf("backup.recipients[%d]", i),
				"%q is not a valid age public key. Check for typos: a key starts with age1 and has 62 characters", r)
		}
	}
	switch {
	case b.Interval != 0 && time.Duration(b.Interval) < minBackupInterval:
		v.Add("backup", "the backup `interval` must be at least %s", minBackupInterval)
	case b.Keep < 0 || b.Keep > 1000:
		v.Add("backup", "`keep`, the number of backups to keep, must be at most 1000 and must not be negative")
	case b.MaxAge < 0:
		v.Add("backup", "`max_age` of the backups must not be negative")
	case b.AlertAfter < 0:
		v.Add("backup", "`alert_after` of the backups must not be negative")
	}
}

const bech32Alphabet = "qpzry9x8gf2tvdw0s3jn54khce6mua7l"

// isValidAgeRecipient reports whether text has the form and the checksum of an age public key. Such
// a key is encoded in Bech32 (BIP 173) with the prefix "age".
func isValidAgeRecipient(text string) bool {
	data, ok := strings.CutPrefix(text, "age1")
	if !ok || len(text) != 62 {
		return false
	}
	sum := uint32(1)
	// step adds one 5-bit value to the checksum, like bech32_polymod in BIP 173.
	step := func(v uint32) {
		top := sum >> 25
		sum = sum&0x1ffffff<<5 ^ v
		for i, g := range [5]uint32{0x3b6a57b2, 0x26508e6d, 0x1ea119fa, 0x3d4233dd, 0x2a1462b3} {
			if top>>i&1 == 1 {
				sum ^= g
			}
		}
	}
	for _, c := range "age" {
		step(uint32(c) >> 5)
	}
	step(0)
	for _, c := range "age" {
		step(uint32(c) & 31)
	}
	for _, c := range data {
		i := strings.IndexRune(bech32Alphabet, c)
		if i < 0 {
			return false
		}
		step(uint32(i))
	}
	return sum == 1
}
