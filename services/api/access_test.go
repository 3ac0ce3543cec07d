package api_test

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"

	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/testutil"
)

func contains(r api.Range, key string) bool {
	if r.End == "" {
		return key == r.Key
	}
	return key >= r.Key && (r.End == "\x00" || key < r.End)
}

// Compares Ranges with a key-by-key check. keys has a member in every gap between two bounds.
func TestRangesAgreeWithTheirKeys(t *testing.T) {
	bounds := []string{"\x00", "a", "a\x00", "ab", "b", "c", "d"}
	var keys []string
	for _, bound := range bounds {
		keys = append(keys, bound, bound+"\x00")
	}
	slices.Sort(keys)
	random := rand.New(rand.NewPCG(testutil.Seed(t), 2))
	draw := func() api.Range {
		return api.Range{Key: bounds[random.IntN(len(bounds))], End: append(bounds, "")[random.IntN(len(bounds)+1)]}
	}
	for range 20_000 {
		grants := make([]api.Range, random.IntN(5))
		for i := range grants {
			grants[i] = draw()
		}
		denied := func(key string) bool {
			return !slices.ContainsFunc(grants, func(r api.Range) bool { return contains(r, key) })
		}
		merged, asked := api.MergeRanges(grants), draw()
		want := !denied(asked.Key) && !slices.ContainsFunc(keys, func(key string) bool { return contains(asked, key) && denied(key) })
		require.Equal(t, want, merged.Covers(asked.Key, asked.End), "%q in %q", asked, grants)

		some := slices.DeleteFunc(slices.Clone(keys), func(string) bool { return random.IntN(5) > 0 })
		calls := 0
		require.Equal(t, !slices.ContainsFunc(some, denied), merged.CoversKeys(func(from string) (string, bool) {
			calls++
			if i, _ := slices.BinarySearch(some, from); i < len(some) {
				return some[i], true
			}
			return "", false
		}), "%q in %q", some, grants)
		require.LessOrEqual(t, calls, len(merged)+1)
	}
}

func TestCredentials(t *testing.T) {
	of := func(commonName []byte, pairs ...string) (token string, name []byte) {
		c := api.Credentials(metadata.NewIncomingContext(t.Context(), metadata.Pairs(pairs...)), commonName)
		require.False(t, c.GetInternal())
		require.Nil(t, c.GetSession())
		return string(c.GetToken()), c.GetCommonName()
	}
	for want, pairs := range map[string][]string{
		"first":  {"token", "first", "authorization", "second"},
		"second": {"authorization", "Bearer second"},
		"":       {"internal", "true", "user", "root", "common_name", "root"},
	} {
		token, name := of(nil, pairs...)
		require.Equal(t, want, token)
		require.Nil(t, name)
	}
	for _, bad := range []string{"", "Bearer ", strings.Repeat("x", 1<<20)} {
		token, name := of([]byte("root"), "token", bad)
		require.Len(t, token, 1, "a token that no node accepts")
		require.Nil(t, name, "a bad token must not fall back to the certificate")
	}
	_, name := of([]byte("alice"))
	require.Equal(t, "alice", string(name))
}

func TestOnlyAVerifiedCertificateHasAName(t *testing.T) {
	chain := []*x509.Certificate{{Subject: pkix.Name{CommonName: "root"}}}
	require.Nil(t, api.CommonName(nil))
	require.Nil(t, api.CommonName(credentials.TLSInfo{State: tls.ConnectionState{PeerCertificates: chain}}))
	verified := credentials.TLSInfo{State: tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{chain}}}
	require.Equal(t, "root", string(api.CommonName(verified)))
	chain[0].Subject.CommonName = ""
	require.NotNil(t, api.CommonName(verified))
}

// etcd refuses such a grant, but a restored snapshot could contain one.
func TestAnEmptyKeyGrantsNothing(t *testing.T) {
	require.Empty(t, api.MergeRanges([]api.Range{{}}))
}
