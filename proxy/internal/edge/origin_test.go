package edge

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestForwardedFor(t *testing.T) {
	trusted, err := ParseForwarders("10.0.0.0/8, ::1, ::ffff:192.0.2.9")
	require.NoError(t, err)
	for _, c := range []struct {
		peer    string
		headers []string
		want    string
	}{
		{"10.0.0.2:7", nil, "10.0.0.2:7"},
		{"10.0.0.2:7", []string{"192.0.2.1"}, "192.0.2.1"},
		{"[::1]:7", []string{"192.0.2.1, 10.0.0.3"}, "192.0.2.1"},
		{"10.0.0.2:7", []string{"192.0.2.66", "192.0.2.1"}, "192.0.2.1"},
		{"192.0.2.1:7", []string{"192.0.2.66"}, "192.0.2.1:7"},
		{"10.0.0.2:7", []string{"<script>"}, "10.0.0.2:7"},
		{"192.0.2.9:7", []string{"192.0.2.66"}, "192.0.2.66"},
		{"@", []string{"192.0.2.66"}, "@"},
	} {
		require.Equal(t, c.want, forwardedFor(c.peer, c.headers, trusted), "%+v", c)
	}
	_, err = ParseForwarders("10.0.0.0/8,balancer")
	require.ErrorContains(t, err, "balancer")
}
