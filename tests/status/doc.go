// Package status tests, with real processes, that failures are visible: in logs, /health, etcd's
// Status call and `holdfast status`.
package status
