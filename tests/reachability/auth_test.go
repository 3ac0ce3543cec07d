package reachability

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/framework"
	"github.com/holdfastdb/holdfast/tests/relay"
	"github.com/holdfastdb/holdfast/tests/workload"
)

// A proxy that reaches no node still gets events, so the news that auth is on must come with them.
func TestEnablingAuthEndsWatchesBehindACutLink(t *testing.T) {
	t.Parallel()
	for name, cut := range map[string][]string{"proxy": {"proxy1"}, "proxy and hubs": {"proxy1", "hub1", "hub2"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := startRig(t, framework.Split)
			writer := r.ClientAt(t, r.ClientURL(r.writer))
			anonymous := r.outcomes(t.Context(), t, r.put(t, writer, "public"))
			require.Equal(t, "public", nextBy(time.Now().Add(timeout), anonymous))

			for _, process := range cut {
				r.cut(relay.Refused, process, r.leader, r.follower, r.other)
			}
			user := workload.User{Name: "writer", Password: "secret", Key: "k"}
			require.NoError(t, workload.EnableAuth(bounded(t), writer.ActiveConnection(), user))
			login, err := writer.Authenticate(bounded(t), user.Name, user.Password)
			require.NoError(t, err)
			r.token = login.Token
			r.put(t, writer, "private")
			require.Contains(t, nextBy(time.Now().Add(3*timeout), anonymous), "no consensus node confirmed the permissions")
		})
	}
}
