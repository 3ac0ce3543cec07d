package authorize_test

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/authorize"
	"github.com/holdfastdb/holdfast/services/testutil"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func write(tb testing.TB, contents []byte) string {
	tb.Helper()
	path := filepath.Join(tb.TempDir(), "key")
	require.NoError(tb, os.WriteFile(path, contents, 0o600))
	return path
}

func privatePEM(key crypto.Signer) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(key))})
}

func publicPEM(key crypto.Signer) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: must(x509.MarshalPKIXPublicKey(key.Public()))})
}

func newEC() crypto.Signer { return must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)) }

func open(text string) (*authorize.JWTProvider, error) {
	options, err := authorize.ParseJWTOptions(text)
	if err != nil {
		return nil, err
	}
	return authorize.NewJWTProvider(options, slog.New(slog.DiscardHandler))
}

func TestEverySigningMethod(t *testing.T) {
	rsaKey := must(rsa.GenerateKey(rand.Reader, 2048))
	for method, key := range map[string]crypto.Signer{
		"RS256": rsaKey, "PS384": rsaKey, "ES256": newEC(), "EdDSA": ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)),
	} {
		private, public := ",priv-key="+write(t, privatePEM(key)), ",pub-key="+write(t, publicPEM(key))
		token := must(must(open("sign-method="+method+private+public)).Issue("alice", 7, 0))
		for _, keys := range []string{private, public} {
			claims, err := must(open("sign-method=" + method + keys)).Verify([]byte(token))
			require.NoError(t, err, method)
			require.Equal(t, []any{"alice", uint64(7)}, []any{claims.User, claims.Revision})
		}
		verifier := must(open("sign-method=" + method + public))
		_, err := verifier.Issue("alice", 7, 0)
		require.ErrorContains(t, err, "verify-only")

		claims := jwt.MapClaims{"username": "root", "revision": 7}
		for _, forged := range []string{
			must(jwt.NewWithClaims(jwt.SigningMethodHS256, claims).SignedString(publicPEM(key))),
			must(jwt.NewWithClaims(jwt.SigningMethodNone, claims).SignedString(jwt.UnsafeAllowNoneSignatureType)),
		} {
			_, err = verifier.Verify([]byte(forged))
			require.Equal(t, rpctypes.ErrGRPCInvalidAuthToken, err, method)
		}
	}
}

func TestBadSettings(t *testing.T) {
	private, other := write(t, privatePEM(newEC())), write(t, publicPEM(newEC()))
	empty := write(t, nil)
	for text, want := range map[string][]string{
		"":                                      {"sign-method is missing"},
		"sign-method=ML-DSA-44":                 {"not supported"},
		"sign-method=none":                      {"not supported"},
		"sign-method=RS256":                     {"priv-key or pub-key"},
		"sign-method=HS256,pub-key=" + other:    {"needs priv-key"},
		"ttl=1m,ttl=2m":                         {"appear once"},
		"ttl=-1m":                               {"positive duration"},
		"sign-method=ES256,priv-key=/no/file":   {"/no/file", "no such file"},
		"sign-method=HS256,priv-key=" + empty:   {empty, "empty"},
		"sign-method=RS256,priv-key=" + private: {private, "not a private key for RS256"},
		"sign-method=ES512,priv-key=" + private: {private, "cannot sign with ES512"},
		"sign-method=ES256,priv-key=" + private + ",pub-key=" + other: {other, "does not match"},
	} {
		_, err := open(text)
		for _, part := range want {
			require.ErrorContains(t, err, part, text)
		}
	}
}

func TestARememberedTokenExpires(t *testing.T) {
	secret := write(t, []byte("secret"))
	testutil.Simulate(t, func(t *testing.T) {
		p := must(open("sign-method=HS256,ttl=10s,priv-key=" + secret))
		token := []byte(must(p.Issue("alice", 1, 0)))
		time.Sleep(9 * time.Second)
		require.Equal(t, "alice", must(p.Verify(token)).User)
		time.Sleep(time.Second)
		_, err := p.Verify(token)
		require.Equal(t, rpctypes.ErrGRPCInvalidAuthToken, err)
	})
}

func TestKeysReload(t *testing.T) {
	path, next := write(t, privatePEM(newEC())), privatePEM(newEC())
	testutil.Simulate(t, func(t *testing.T) {
		p := must(open("sign-method=ES256,priv-key=" + path))
		old := []byte(must(p.Issue("alice", 1, 0)))
		require.NoError(t, os.WriteFile(path, next[:len(next)/2], 0o600))
		time.Sleep(2 * time.Second)
		require.Equal(t, "alice", must(p.Verify(old)).User, "a half-written file leaves the old key in force")

		require.NoError(t, os.WriteFile(path, next, 0o600))
		time.Sleep(2 * time.Second)
		_, err := p.Verify(old)
		require.Equal(t, rpctypes.ErrGRPCInvalidAuthToken, err)
		require.Equal(t, "bob", must(p.Verify([]byte(must(p.Issue("bob", 1, 0))))).User)
	})
}

// FuzzVerify presents each input as a token, and as the claims of a correctly signed token. The first is
// never valid. The second is valid only with a user and a revision.
func FuzzVerify(f *testing.F) {
	secret := []byte("secret")
	p := must(open("sign-method=HS256,priv-key=" + write(f, secret)))
	for _, seed := range []string{
		"", "..", "a.b.c", "eyJhbGciOiJub25lIn0.e30.", `{}`, `null`, `{"username":"u"}`, `{"revision":1}`, `{"username":1,"revision":"1"}`,
		`{"username":"u","revision":1}`, `{"username":"u","revision":-1}`, `{"username":"u","revision":1e300}`,
		`{"username":"u","revision":1,"exp":"soon"}`, `{"username":"u","revision":1,"exp":1}`,
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, input []byte) {
		_, err := p.Verify(input)
		require.Equal(t, rpctypes.ErrGRPCInvalidAuthToken, err)

		var encoder jwt.Token
		text := encoder.EncodeSegment([]byte(`{"alg":"HS256"}`)) + "." + encoder.EncodeSegment(input)
		claims, err := p.Verify([]byte(text + "." + encoder.EncodeSegment(must(jwt.SigningMethodHS256.Sign(text, secret)))))
		if err != nil {
			require.Equal(t, rpctypes.ErrGRPCInvalidAuthToken, err)
			return
		}
		require.NotEmpty(t, claims.User)
		require.LessOrEqual(t, claims.Revision, uint64(1<<53))
	})
}
