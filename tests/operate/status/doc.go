// Package status tests that failures are visible: in logs, /health, etcd's
// Status call and `holdfast status`. The tests run in simulated time, unless they need a released build.
package status
