// Package fake generates names, IDs and texts for Kubernetes objects.
package fake

import (
	"encoding/hex"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"strings"
)

var words = strings.Fields(`account alert analytics archive asset audit auth basket batch billing booking broker
	bucket cache campaign cart catalog channel checkout client collector comment config consumer content coupon crawler
	customer dashboard delivery device digest dispatch document edge email engine event export feature feed filter fleet
	forecast fraud gateway geo graph history identity image import index ingest inventory invoice journal label ledger
	limit loader locale loyalty mailer market media member message metric mobile model monitor notify offer order partner
	payment planner policy pool portal preview pricing profile queue quota ranking rating refund region render replica
	report review risk router rule scanner schema search session shard shipment signal socket stock storage stream
	summary supplier survey sync tax tenant ticket timeout token tracker upload vault video wallet webhook worker`)

// Source is a stream of random values. It is not safe for concurrent use.
type Source struct{ *rand.Rand }

// New returns a Source whose values depend only on the seed and the topic.
func New(seed uint64, topic ...any) Source {
	sum := fnv.New64a()
	_, _ = fmt.Fprintln(sum, topic...) // a hash never fails
	return Source{rand.New(rand.NewPCG(seed, sum.Sum64()))}
}

// Pick returns one of the choices.
func Pick[T any](s Source, choices ...T) T { return choices[s.IntN(len(choices))] }

// Between returns a number from least to most.
func (s Source) Between(least, most int) int { return least + s.IntN(most-least+1) }

// Chance returns true in the given percentage of calls.
func (s Source) Chance(percent int) bool { return s.IntN(100) < percent }

// Words joins n words with a separator.
func (s Source) Words(n int, separator string) string {
	parts := make([]string, n)
	for i := range parts {
		parts[i] = Pick(s, words...)
	}
	return strings.Join(parts, separator)
}

// Bytes returns n incompressible bytes.
func (s Source) Bytes(n int) []byte {
	data := make([]byte, n)
	for i := range data {
		data[i] = byte(s.Uint32())
	}
	return data
}

// Hex returns an even number of hexadecimal digits.
func (s Source) Hex(digits int) string { return hex.EncodeToString(s.Bytes(digits / 2)) }

// UUID returns an ID in the usual five groups.
func (s Source) UUID() string {
	return strings.Join([]string{s.Hex(8), s.Hex(4), s.Hex(4), s.Hex(4), s.Hex(12)}, "-")
}

// Version returns a semantic version.
func (s Source) Version() string { return fmt.Sprintf("%d.%d.%d", s.IntN(9), s.IntN(40), s.IntN(20)) }

// Image returns the name of a container image, without a tag.
func (s Source) Image() string {
	return Pick(s, "registry.example.com/", "images.example.org/prod/", "123456789012.registry.eu-west-1.example/") + s.Words(2, "/")
}

// Setting returns the value of an option: a number, a switch, a duration, a URL, an ID or a list.
func (s Source) Setting() string {
	return Pick(s, fmt.Sprint(s.IntN(10000)), fmt.Sprint(s.Chance(50)), fmt.Sprint(s.Between(1, 300), "s"), s.Words(1, ""), s.UUID(),
		fmt.Sprintf("https://%s.example.com/%s", s.Words(2, "."), s.Words(2, "/")), s.Words(s.Between(2, 5), ","),
		fmt.Sprintf("%s.%s.svc.cluster.local:%d", s.Words(2, "-"), s.Words(1, ""), s.Between(1024, 9999)))
}
