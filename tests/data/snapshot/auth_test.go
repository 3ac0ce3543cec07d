package snapshot

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// ctl runs an etcdctl command as user:password, or anonymously if user is empty.
func ctl(t *testing.T, c *framework.Cluster, user, command string) result {
	t.Helper()
	return run(t, t.TempDir(), "etcdctl", append([]string{"--endpoints", c.Endpoints()[0], "--user", user}, strings.Fields(command)...)...)
}

// asRoot runs commands that must succeed, and returns their output.
func asRoot(t *testing.T, c *framework.Cluster, commands ...string) (output string) {
	t.Helper()
	for _, command := range commands {
		r := ctl(t, c, "root:secret", command)
		require.Zero(t, r.code, "%s: %s", command, r.stderr)
		output += r.stdout
	}
	return output
}

// Each system adds a user and saves a snapshot, and the next one must enforce the same permissions.
func TestAuthFromEtcdAndBack(t *testing.T) {
	t.Parallel()
	flags := []string{"--bcrypt-cost=4"}
	extra := map[string][]string{"s1": flags, "n1": flags, "n2": flags, "n3": flags}
	describe := []string{"auth status", "user list", "role list", "role get reader", "user get root", "user get machine"}
	c := framework.Etcd(t, framework.Options{Extra: extra})
	asRoot(t, c, "user add root:secret", "user grant-role root root", "user add machine --no-password", "role add reader",
		"role grant-permission reader read /app/ --prefix", "put /app/key value", "auth enable")
	var users []string
	for _, next := range []struct {
		user, program string
		start         func(testing.TB, framework.Options) *framework.Cluster
	}{
		{"from-etcd", "holdfast", framework.Standalone},
		{"from-standalone", "consensus-node", framework.Split},
		{"from-split", "etcdutl", framework.Etcd},
	} {
		file := filepath.Join(t.TempDir(), "saved.db")
		asRoot(t, c, "user add "+next.user+":password", "user grant-role "+next.user+" reader", "snapshot save "+file)
		users = append(users, next.user)
		want := asRoot(t, c, describe...)
		require.Contains(t, want, "Authentication Status: true")
		c.Stop(t)

		c = next.start(t, framework.Options{Extra: extra, Before: from(next.program, file)})
		require.Equal(t, want, asRoot(t, c, describe...))
		require.Contains(t, ctl(t, c, "", "get /app/key").stderr, "user name is empty")
		require.Contains(t, ctl(t, c, next.user+":wrong", "get /app/key").stderr, "authentication failed")
		require.Contains(t, ctl(t, c, next.user+":password", "put /app/key other").stderr, "permission denied")
		for _, user := range users {
			require.Equal(t, "/app/key\nvalue\n", ctl(t, c, user+":password", "get /app/key").stdout)
		}
	}
}

// Users that were kept while auth was disabled must not enable it.
func TestDisabledAuthStaysDisabled(t *testing.T) {
	t.Parallel()
	source := framework.Etcd(t, framework.Options{Args: []string{"--bcrypt-cost=4"}})
	asRoot(t, source, "user add root:secret", "user grant-role root root", "auth enable", "auth disable")
	c := framework.Standalone(t, framework.Options{Before: from("holdfast", save(t, source.Endpoints()[0]))})
	require.Equal(t, "root\n", ctl(t, c, "", "user list").stdout)
	require.Equal(t, ctl(t, source, "", "auth status").stdout, ctl(t, c, "", "auth status").stdout)
}
