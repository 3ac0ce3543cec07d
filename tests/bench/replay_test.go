package main

import (
	"bytes"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRecordingIsTheOutputOfEtcdctl(t *testing.T) {
	changes, err := decodeRecording(strings.NewReader(`
{"Header":{"revision":7},"Events":[{"type":1,"kv":{"key":"b2xk"}},{"kv":{"key":"YQ==","value":"MQ==","lease":7587883221}}],"Created":false}
{"Header":{"revision":8},"Events":[]}
{"Events":[{"kv":{"key":"Yg==","value":"Mg=="}},{"type":1,"kv":{"key":"YQ=="}}]}`))
	require.NoError(t, err)
	require.Equal(t, []change{
		{key: []byte("a"), value: []byte("1"), leased: true}, {key: []byte("b"), value: []byte("2")}, {key: []byte("a"), deleted: true},
	}, withoutUnknownDeletes(changes))
	require.Equal(t, map[string][]byte{"b": []byte("2")}, finalValues(changes))
}

func TestBadRecording(t *testing.T) {
	for text, want := range map[string]string{
		"": "it has no events", "{}\nkey": "line 2: invalid character", `{"Events":[null]}`: "line 1: an event has no key",
		`{"Events":[{"kv":`: "line 1: unexpected EOF",
	} {
		_, err := decodeRecording(strings.NewReader(text))
		require.ErrorContains(t, err, want)
	}
}

func TestRowWithoutRecording(t *testing.T) {
	var out bytes.Buffer
	s := settings{recording: filepath.Join(t.TempDir(), "missing"), runs: 1, systems: systemNames(), out: filepath.Join(t.TempDir(), "results")}
	require.NoError(t, compare(t.Context(), s, replayRows()[:1], &out, &out))
	require.Regexp(t, `^replay-highest +skipped: .*missing.*run make recording`, out.String())
}

func TestAPartOfARecordingComesFromItsMiddle(t *testing.T) {
	changes := []change{{key: []byte("a")}, {key: []byte("b")}, {key: []byte("a"), deleted: true}, {key: []byte("c")}, {key: []byte("d")}}
	require.Equal(t, []change{changes[1], changes[3]}, replayPlan{changesMax: 3}.choose(changes))
	require.Equal(t, changes, replayPlan{changesMax: 6}.choose(changes))
}

func TestEtcdRunsACompressedRowOnlyWithoutItsBase(t *testing.T) {
	twins := chooseRows(regexp.MustCompile("^replay-highest"))
	require.Len(t, trials(twins[1:], []string{etcd}, 1), 1)
	var results []result
	for _, trial := range trials(twins, []string{etcd, split}, 1) {
		results = append(results, result{
			Row: trial.row.name, Base: trial.row.base, sameOnEtcd: trial.row.sameOnEtcd, System: trial.system,
			CPUUsPerOp: float64(1 + len(results)),
		})
	}
	require.Len(t, results, 3)
	var out bytes.Buffer
	writeTable(&out, results)
	require.Regexp(t, `replay-highest-compressed +split.*\n  to etcd +3\.00x`, out.String())
}

func TestCopiesHaveTheirOwnKeysAndIDs(t *testing.T) {
	const key, uid = "/registry/pods/shop/web", "3f2a9c1e-7b4d-4e60-a85f-0123456789ab"
	changes := []change{{key: []byte("/once"), value: []byte("x")}}
	for _, phase := range []string{"Pending", "Running", "Failed"} {
		changes = append(changes, change{key: []byte(key), value: []byte(uid + " " + phase)})
	}
	batches, err := batchesOf(append(changes, change{key: []byte(key), deleted: true}))
	require.NoError(t, err)
	require.Len(t, batches, 1)
	require.Equal(t, [][]byte{[]byte(key)}, batches[0].keys)
	seen := map[string]bool{}
	for n := range 100 {
		txns := batches[0].copied(n)
		older, newer := txns[0].GetSuccess()[0].GetRequestPut(), txns[1].GetSuccess()[0].GetRequestPut()
		id := string(older.GetValue()[:len(uid)])
		require.Equal(t, fmt.Sprintf("/registry/pods/%d-shop/web", n), string(newer.GetKey()))
		require.Equal(t, []string{id + " Running", id + " Failed"}, []string{string(older.GetValue()), string(newer.GetValue())})
		seen[id] = true
	}
	require.Len(t, seen, 100)

	_, err = batchesOf(changes[:2])
	require.ErrorContains(t, err, "no key twice")
}
