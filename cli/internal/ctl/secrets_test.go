package ctl

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEndpointsLoseTheirCredentialsAlsoInThePlaceOfAValue(t *testing.T) {
	t.Parallel()
	args := strings.Fields("get --sort-by --endpoints=http://u:p@a:1 --endpoints http://u:p@b:1 -- --endpoints=u@c")
	require.NoError(t, dropCredentials(args))
	const want = "get --sort-by --endpoints=http://a:1 --endpoints http://b:1 -- --endpoints=u@c"
	require.Equal(t, want, strings.Join(args, " "))
	require.ErrorContains(t, dropCredentials([]string{"--endpoints=u:p@a:1"}), "invalid endpoints")
}
