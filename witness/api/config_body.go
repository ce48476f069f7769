package api

import "time"

// ConfigOutcomeTimeout is how long a witness tries to learn whether a configuration change that it
// proposed to the Raft log was committed.
const ConfigOutcomeTimeout = 30 * time.Second

// SecretsBody reports how the stored secrets, such as fence device passwords, are encrypted.
type SecretsBody struct {
	Meta
	Version             uint64   `json:"version" doc:"the version of the newest data key (the key that encrypts the stored secrets); 0 if there is none"`
	Witnesses           []string `json:"witnesses" doc:"the witnesses that can decrypt the newest data key"`
	Encrypted           int      `json:"encrypted" doc:"the number of secrets that are encrypted with the newest data key"`
	EncryptedWithOldKey int      `json:"encrypted_with_old_key" doc:"the number of secrets that are encrypted with an older data key"`
	Unencrypted         int      `json:"unencrypted" doc:"the number of unencrypted secrets; it is 0 except briefly after an upgrade"`
}
