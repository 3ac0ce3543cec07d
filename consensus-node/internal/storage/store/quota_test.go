package store

import (
	"fmt"
	"os"
	"regexp"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

// expandable returns a compressed history. Each of its plain rows is just over half a page, and takes a whole one.
func expandable(t *testing.T) *history {
	t.Helper()
	h, shared := newHistory(t, compressing()), randomText(newRand(t), 2100)
	for i := range 1000 {
		h.put(fmt.Sprint("key", i), shared)
	}
	return h
}

func withQuota(bytes int64) Options {
	opts := testOptions()
	opts.ExpandedBytesMax = bytes
	return opts
}

func TestARefusedDefragmentationGivesTheQuotaThatItNeeds(t *testing.T) {
	h := expandable(t)
	h.reopen(withQuota(3_500_000))
	before, want := h.store.SizeInUse(), h.content()
	err := h.store.Defragment(t.Context())
	require.ErrorIs(t, err, ErrExpands)
	require.Equal(t, before, h.store.SizeInUse())
	require.Equal(t, want, h.content())
	_, statErr := os.Stat(h.store.path + copySuffix)
	require.ErrorIs(t, statErr, os.ErrNotExist)

	needed, err := strconv.ParseInt(regexp.MustCompile(`needs (\d+) bytes`).FindStringSubmatch(err.Error())[1], 10, 64)
	require.NoError(t, err)
	h.reopen(withQuota(needed))
	h.put("written by the restart", randomText(newRand(t), 5000))
	require.NoError(t, h.store.Defragment(t.Context()))
	require.Less(t, h.store.SizeInUse(), needed)
	require.InEpsilon(t, needed, h.store.SizeInUse(), 0.02)
}

func TestCopySizeCountsThePagesOfExpandedValues(t *testing.T) {
	h := expandable(t)
	h.reopen(testOptions())
	estimate := h.store.CopySize()
	require.NoError(t, h.store.Defragment(t.Context()))
	require.InEpsilon(t, h.store.SizeInUse(), estimate, 0.05)
}

// A member that is above its quota may still need to free disk space.
func TestDefragmentationAboveTheQuotaIsRefusedOnlyIfItExpands(t *testing.T) {
	h := expandable(t)
	h.reopen(withQuota(1000))
	require.ErrorIs(t, h.store.Defragment(t.Context()), ErrExpands)
	opts := withQuota(1000)
	opts.Compress = true
	h.reopen(opts)
	require.NoError(t, h.store.Defragment(t.Context()))
}
