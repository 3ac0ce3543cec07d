package standalone

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/base/failure"
)

func TestBadBusUsersFile(t *testing.T) {
	for text, want := range map[string]string{
		"":                         "is empty",
		"a:s3cret >\nb:s3c":        "line 2: no subjects",
		"a:s3cret # >\n":           "line 1: no subjects",
		"# comment\n\ns3cret >\n":  "line 3: expected NAME:PASSWORD",
		"s3cret: >\n":              "line 1: expected NAME:PASSWORD",
		"a:s3cret\n":               "line 1: no subjects",
		"a:s3cret x s3cret..end\n": "line 1: subject 2 is malformed",
	} {
		path := filepath.Join(t.TempDir(), "users")
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		_, err := newProcessBus(busSettings{listen: "127.0.0.1:0", usersFile: path}, nil, nil, slog.New(slog.DiscardHandler))
		require.ErrorContains(t, err, want)
		require.ErrorContains(t, err, path)
		require.NotContains(t, err.Error(), "s3c")
		require.True(t, failure.Is(err, failure.Config), "%v", err)
	}
}

func TestBusUsersFileAsPeopleSaveIt(t *testing.T) {
	for _, text := range []string{"a:s3#cret x", "\ufeffa:s3#cret x\r\n", "# users\na:s3#cret x # formerly > too\n"} {
		users, err := parseBusUsers([][]byte{[]byte(text)})
		require.NoError(t, err, "%q", text)
		want := passwordUser("a", "s3#cret")
		want.subjects = []string{"x"}
		require.Equal(t, []busUser{want}, users, "%q", text)
	}
}

func TestIncompleteBusTLS(t *testing.T) {
	require.ErrorContains(t, (&busSettings{certFile: "crt"}).validate(), "--bus-key-file")
	require.ErrorContains(t, (&busSettings{caFile: "ca"}).validate(), "--bus-trusted-ca-file needs TLS")
}
