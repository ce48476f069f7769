// Package backup writes and reads backups of a witness cluster.
//
// A backup is a tar archive of three files, which standard tools can read:
//
//	manifest.json   unencrypted description of the backup
//	signature.json  Ed25519 signature of manifest.json, by the witness that created it
//	content.age     gzipped tar archive, encrypted with age (https://age-encryption.org/v1)
//
// The manifest contains the SHA-256 hash of content.age, so the signature covers the whole backup.
// The content is a snapshot of the replicated state, which includes the configuration and the
// stored events, and the data keys that decrypt its secrets. The data keys are needed because a
// restored cluster has new witnesses, for which no key was encrypted.
//
// Start reading at [Write] and [Backup.Decrypt]. [Creator] collects the content, and [Scheduler]
// keeps backups on disk. The command `witnessd restore` restores a backup.
package backup
