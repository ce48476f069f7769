package witness

import (
	"fmt"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

// BackupSpec declares who can open the backups of the witnesses, and when each of
// them writes one to its own disk.
type BackupSpec struct {
	Recipients []string       `json:"recipients" yaml:"recipients"`                       // public keys of age
	Interval   entry.Duration `json:"interval,omitempty" yaml:"interval,omitempty"`       // default 24h
	Keep       int            `json:"keep,omitempty" yaml:"keep,omitempty"`               // newest copies on each witness; default 7
	MaxAge     entry.Duration `json:"max_age,omitempty" yaml:"max_age,omitempty"`         // of a copy; default: none is too old
	AlertAfter entry.Duration `json:"alert_after,omitempty" yaml:"alert_after,omitempty"` // without a success; default: three times every
}

// Defaults of a BackupSpec.
const (
	defaultBackupEvery = 24 * time.Hour
	defaultBackupKeep  = 7
	minBackupEvery     = time.Minute // an SD card takes a limited number of writes
)

func (b *BackupSpec) declared() bool {
	return len(b.Recipients) > 0 || b.Interval != 0 || b.Keep != 0 || b.MaxAge != 0 || b.AlertAfter != 0
}

// EffectiveInterval returns how often a backup is written.
func (b *BackupSpec) EffectiveInterval() time.Duration {
	if b.Interval > 0 {
		return time.Duration(b.Interval)
	}
	return defaultBackupEvery
}

// EffectiveKeep returns how many backups each witness keeps.
func (b *BackupSpec) EffectiveKeep() int {
	if b.Keep > 0 {
		return b.Keep
	}
	return defaultBackupKeep
}

// EffectiveAlertAfter returns how old the newest backup may get before that is an alarm.
func (b *BackupSpec) EffectiveAlertAfter() time.Duration {
	if b.AlertAfter > 0 {
		return time.Duration(b.AlertAfter)
	}
	return 3 * b.EffectiveInterval()
}

func validateBackup(v *host.Validator, b *BackupSpec) {
	if !b.declared() {
		return
	}
	if len(b.Recipients) == 0 {
		v.Add("backup.recipients",
			"backups are encrypted, so `recipients` must list at least one public key. Create a key with `witnessctl backup key create`")
	}
	for i, r := range b.Recipients {
		if !ageRecipient(r) {
			v.Add(fmt.Sprintf("backup.recipients[%d]", i),
				"%q is not a valid age public key. Check for typos: a key starts with age1 and has 62 characters", r)
		}
	}
	switch {
	case b.Interval != 0 && time.Duration(b.Interval) < minBackupEvery:
		v.Add("backup", "the backup `interval` must be at least %s", minBackupEvery)
	case b.Keep < 0 || b.Keep > 1000:
		v.Add("backup", "`keep`, the number of backups to keep, must be at most 1000 and must not be negative")
	case b.MaxAge < 0:
		v.Add("backup", "`max_age` of the backups must not be negative")
	case b.AlertAfter < 0:
		v.Add("backup", "`alert_after` of the backups must not be negative")
	}
}

const bech32 = "qpzry9x8gf2tvdw0s3jn54khce6mua7l"

// ageRecipient checks the form and the checksum of a public key of age, which is
// written in Bech32 (BIP 173) with the prefix "age".
func ageRecipient(text string) bool {
	data, ok := strings.CutPrefix(text, "age1")
	if !ok || len(text) != 62 {
		return false
	}
	sum := uint32(1)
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
		i := strings.IndexRune(bech32, c)
		if i < 0 {
			return false
		}
		step(uint32(i))
	}
	return sum == 1
}
