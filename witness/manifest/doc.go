// Package manifest reads the configuration files that operators write. It turns YAML or JSON into a
// [witness.Config], and reports all errors at once, each with its file and line. It also renders a
// configuration in canonical form, and describes how two configurations differ.
//
// The package does no I/O. Callers pass the bytes and a file name for error messages. Start reading
// at [Read], which records the position of every value, and continue with [Manifest.Validate].
package manifest
