package framework

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/holdfastdb/holdfast/services/network/peerauth"
)

// secret is the cluster secret of the split systems, and of members with SecretFlag.
const secret = "the secret of a cluster under test"

func secretFile(tb testing.TB) string {
	tb.Helper()
	path := filepath.Join(tb.TempDir(), "secret")
	if err := os.WriteFile(path, []byte(secret), 0o600); err != nil {
		tb.Fatal(err)
	}
	return path
}

// SecretFlag returns the flag that gives a standalone member the cluster secret.
func SecretFlag(tb testing.TB) string {
	tb.Helper()
	return "--cluster-secret-file=" + secretFile(tb)
}

// DialPeer is like Dial for the peer port of a process that has the cluster secret.
func DialPeer(tb testing.TB, hostPort string) *grpc.ClientConn {
	tb.Helper()
	guard := peerauth.New()
	if err := guard.LoadSecret(secretFile(tb), false, slog.New(slog.DiscardHandler)); err != nil {
		tb.Fatal(err)
	}
	return connect(tb, hostPort, insecure.NewCredentials(), guard.DialOption())
}
