package history

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

func TestCanFollow(t *testing.T) {
	key := func(created, modified, version int64, value string, lease int64) Version {
		return VersionOf(&mvccpb.KeyValue{
			CreateRevision: created, ModRevision: modified, Version: version, Value: []byte(value), Lease: lease,
		})
	}
	const thenAt = 10
	absent := VersionOf(nil)
	old := key(3, 7, 2, "a", 1)
	for name, c := range map[string]struct {
		then, now Version
		nowAt     int64
		want      bool
	}{
		"never existed":                    {absent, absent, 10, true},
		"unchanged":                        {old, old, 20, true},
		"updated":                          {old, key(3, 11, 3, "b", 0), 20, true},
		"deleted":                          {old, absent, 11, true},
		"created":                          {absent, key(11, 11, 1, "b", 0), 20, true},
		"deleted and created again":        {old, key(12, 12, 1, "b", 0), 20, true},
		"missing at the same revision":     {old, absent, 10, false},
		"another value":                    {old, key(3, 7, 2, "b", 1), 20, false},
		"another lease":                    {old, key(3, 7, 2, "a", 2), 20, false},
		"another version":                  {old, key(3, 7, 3, "a", 1), 20, false},
		"updated in the known revisions":   {old, key(3, 10, 3, "b", 1), 20, false},
		"created in the known revisions":   {absent, key(10, 15, 2, "b", 0), 20, false},
		"updated without a higher version": {old, key(3, 15, 2, "b", 1), 20, false},
		"another create revision":          {old, key(4, 15, 3, "b", 1), 20, false},
	} {
		assert.Equal(t, c.want, CanFollow(c.then, thenAt, c.now, c.nowAt), name)
	}
}
