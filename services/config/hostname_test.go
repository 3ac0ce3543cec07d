package config

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWithHostName(t *testing.T) {
	name, err := HostName("--name")
	require.NoError(t, err)
	for address, want := range map[string]string{
		"[::]:2379": name + ":2379", "0.0.0.0:1": name + ":1", "10.0.0.1:2379": "10.0.0.1:2379", "/run/a": "/run/a",
	} {
		require.Equal(t, want, WithHostName(address))
	}
}
