// Package backup writes and reads backups of a witness cluster.
//
// A backup is a tar archive of three files that need none of our programs:
//
//	manifest.json   what it is a backup of, readable by everybody
//	signature.json  Ed25519 signature of manifest.json, by the witness that made it
//	content.age     age (https://age-encryption.org/v1) around a gzipped tar archive
//
// The manifest has the SHA-256 of content.age, so that the signature covers all.
// Inside are the state as its snapshot has it, with the configuration and the
// kept events once more for people, and the data keys of the secrets: a new
// cluster has new witnesses, to which nothing is sealed.
//
// Start at [Write] and [Backup.Decrypt]; [Maker] collects what goes in, and [Schedule] keeps copies. Nothing is
// restored here: that is `witnessd restore`.
package backup
