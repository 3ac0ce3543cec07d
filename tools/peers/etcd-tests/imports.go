//go:build tools

// Package etcdtests pins etcd's test suites for `make test-upstream`. These imports make `go mod tidy`
// keep what their tests need.
package etcdtests

import (
	_ "go.etcd.io/etcd/tests/v3/common"
	_ "go.etcd.io/etcd/tests/v3/e2e"
)
