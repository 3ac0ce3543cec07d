// Package backup tests `holdfast backup` against Holdfast and etcd, on a directory and on an S3 server that the
// tests start on loopback. The scenarios of timelines and takeovers run in simulated time, unless they need etcd or S3.
//
// The property test can run for longer:
//
//	go test ./tests/data/backup -run Property -duration 10m -timeout 0
package backup
