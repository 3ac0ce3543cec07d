package dev

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMembersAdvertiseAnAddressThatTheirClientsReach(t *testing.T) {
	routed := func() (string, error) { return "192.0.2.7", nil }
	unrouted := func() (string, error) { return "", errors.New("no default route") }
	for _, c := range []struct {
		listen      string
		defaultHost func() (string, error)
		want        string
	}{
		{"0.0.0.0", routed, "http://192.0.2.7:2479"},
		{"0.0.0.0", unrouted, "http://127.0.0.1:2479"},
		{loopback, routed, "http://127.0.0.1:2479"},
	} {
		dev := &cluster{ports: ports{ip: c.listen}, defaultHost: c.defaultHost}
		require.Contains(t, dev.flags(member{Client: 2479}), "--advertise-client-urls="+c.want)
	}
	require.NoError(t, checkMemberFlags([]string{"--advertise-client-urls=http://published:2379"}))
}
