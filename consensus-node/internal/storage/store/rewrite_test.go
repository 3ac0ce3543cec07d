package store

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// history writes to a Store as apply does, one revision per entry.
type history struct {
	t        *testing.T
	store    *Store
	index    uint64
	revision int64
	latest   map[string]mvcc.Revision
	old      []mvcc.Drop
}

func newHistory(t *testing.T, opts Options) *history {
	t.Helper()
	h := &history{t: t, store: open(t, filepath.Join(t.TempDir(), "db"), opts), index: 1, revision: 1, latest: map[string]mvcc.Revision{}}
	allowCompression(t, h.store, h.index)
	return h
}

func (h *history) apply(b Batch) {
	h.t.Helper()
	h.index++
	b.Index, b.Term = h.index, 1
	require.NoError(h.t, h.store.Apply(b))
}

func (h *history) put(key, value string) {
	h.t.Helper()
	h.remove(key)
	h.revision++
	h.latest[key] = rev(h.revision, 0)
	h.apply(Batch{Writes: []mvcc.Write{putAt(h.latest[key], key, value)}})
}

// remove makes the next compaction drop the value of key.
func (h *history) remove(key string) {
	if last, ok := h.latest[key]; ok {
		h.old = append(h.old, mvcc.Drop{Rev: last})
		delete(h.latest, key)
	}
}

func (h *history) flush() {
	h.t.Helper()
	require.NoError(h.t, h.store.Flush(h.t.Context()))
}

// compact drops all but the latest value of each key.
func (h *history) compact() {
	h.t.Helper()
	h.flush()
	finished := ScheduledCompact(h.revision)
	finished.Key = []byte(schema.MetaFinishedCompact)
	h.apply(Batch{Drop: h.old, Rows: []Row{finished}})
	h.old = nil
	h.flush()
}

func (h *history) reopen(opts Options) {
	h.t.Helper()
	require.NoError(h.t, h.store.Close(h.t.Context()))
	h.store = open(h.t, h.store.path, opts)
}

func (h *history) content() map[string]string {
	h.t.Helper()
	r := reader(h.t, h.store)
	defer r.Close()
	return content(h.t, r)
}

// imported closes the Store and returns one with an import of its database.
func (h *history) imported() *Store {
	h.t.Helper()
	require.NoError(h.t, h.store.Close(h.t.Context()))
	source, err := OpenForeign(h.store.path)
	require.NoError(h.t, err)
	defer source.Close()
	path := filepath.Join(h.t.TempDir(), "db")
	_, err = source.Import(h.t.Context(), path, Import{
		Row: func(_ string, _, value []byte) ([]byte, bool, error) { return value, true, nil },
		End: func() []Row { return nil },
	})
	require.NoError(h.t, err)
	return open(h.t, path, compressing())
}

// rewrites holds the ways of encoding all values again. Each returns the Store with the result.
var rewrites = map[string]func(*history) *Store{
	"import": (*history).imported,
	"defragmentation": func(h *history) *Store {
		require.NoError(h.t, h.store.Defragment(h.t.Context()))
		return h.store
	},
}

// hardToRewrite holds histories that compress well only because of rows that a compaction drops, or that the
// encoder skipped.
var hardToRewrite = map[string]func(h *history, rng *rand.Rand){
	"certificates after tokens": func(h *history, rng *rand.Rand) {
		put := func(key, value string) {
			h.put("heartbeat", strings.Repeat("alive ", 50))
			h.put(key, value)
		}
		for i := range 150 {
			put(fmt.Sprint("token/", i), randomText(rng, 1000))
		}
		for i := range 40 {
			certificate := randomText(rng, 10_000)
			for j := range 6 {
				put(fmt.Sprint("certificate/", i, "/", j), certificate)
			}
		}
	},
	"copies between keys that were skipped": func(h *history, rng *rand.Rand) {
		shared := randomText(rng, 10_000)
		h.put("a", shared)
		for i := range 3000 {
			h.put(fmt.Sprintf("b/%04d", i), randomText(rng, 100))
		}
		for i := range 1000 {
			h.put(fmt.Sprintf("b/%04d/copy", i*3%40), shared)
		}
		for i := range 200 {
			h.put(fmt.Sprintf("b/%04d/copy", 40+i), shared)
		}
	},
	"parts of a compacted value": func(h *history, rng *rand.Rand) {
		parts := []string{randomText(rng, 5000), randomText(rng, 5000), randomText(rng, 5000)}
		h.put("a", strings.Join(parts, ""))
		for i := range 300 {
			h.put(fmt.Sprintf("b/%04d", i), parts[i%len(parts)])
		}
		h.remove("a")
	},
}

func TestRewritingDoesNotEnlargeCompressedData(t *testing.T) {
	for name, write := range hardToRewrite {
		for how, rewrite := range rewrites {
			t.Run(name+"/"+how, func(t *testing.T) {
				h := newHistory(t, compressing())
				write(h, newRand(t))
				h.compact()
				before, want := h.store.SizeInUse(), h.content()
				s := rewrite(h)
				require.Less(t, s.SizeInUse(), before+before/10+32<<10)
				require.Equal(t, want, content(t, reader(t, s)))
				requireAccounts(t, s)
			})
		}
	}
}
