// Package config reads a service's settings the way etcd does: from flags, environment variables or
// a configuration file, using etcd's names for settings that etcd has.
//
// A service declares its flags in groups on a Set. Every Set also has --config-file, --version and
// --help. Parse takes each value from the flag, then the environment variable, then the default.
// The variable's name is the flag's name in upper case with underscores, prefixed with ETCD_ if
// etcd 3.7 has the flag and with HOLDFAST_ otherwise. As in etcd, --config-file (or
// ETCD_CONFIG_FILE) makes the file the only source: variables are ignored, and flags are ignored
// with a warning.
//
// No etcd setting is reinterpreted or silently dropped. An old name maps to its successor, with a
// warning. A flag, variable or file key that etcd has or had, and that the Set does not declare, is
// accepted with a warning that says why it has no effect, unless ignoring it would be unsafe. Every
// error is of kind failure.Config, with a one-line message that states each problem and its fix.
// Parse prints nothing.
//
// The package also provides the value types of etcd's flags (URL lists, the initial cluster,
// choices and log levels), its TLS flags and etcd's checks across flags.
package config
