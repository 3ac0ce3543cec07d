package ctl

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/config"
)

func TestEndpoints(t *testing.T) {
	of := func(env string, args ...string) []string {
		return endpoints(config.Source{Args: args, Env: []string{env}})
	}
	require.Equal(t, []string{"127.0.0.1:2379"}, of("", "get", "k"))
	require.Equal(t, []string{"a:1", "b:1"}, of("", "get", "--prefix", "--endpoints=a:1,b:1", "k"))
	require.Equal(t, []string{"a:1"}, of("ETCDCTL_ENDPOINTS=a:1", "put", "--", "k", "--endpoints=b:1"))
}
